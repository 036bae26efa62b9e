#include "extension/programs/files/local/state_file.h"

#include <fcntl.h>
#include <unistd.h>

#include <cerrno>

#include "codec/base/io/node_files.h"
#include "codec/base/io/small_file.h"
#include "codec/file_store.h"

namespace dqlite::launcher::files {

Status replace_state_file(const std::string& node_directory, const std::string& lock, const char* ending,
                          const Bytes& content) {
  // A link of the node's user must not lead root's writes elsewhere.
  DQLITE_TRY_VALUE(const Directory directory, Directory::open(node_directory + base::kFilesStateDirectory));

  const std::string path = codec::files_state_path(node_directory, lock, ending);
  const std::string name = lock + ending;
  const std::string temporary = name + "-new";
  ::unlinkat(directory.descriptor(), temporary.c_str(), 0);
  const Descriptor file(base::create_node_file_at(directory.descriptor(), temporary, O_WRONLY));
  if (!file.is_open()) return failed_to("create", path + "-new");

  const int write_error = base::write_durably(file.get(), content);
  errno = base::rename_or_discard(write_error, directory.descriptor(), temporary, name);
  if (errno != 0) return failed_to("write", path);

  return ::fsync(directory.descriptor()) == 0 ? Status::ok() : failed_to("sync", directory.path());
}

}  // namespace dqlite::launcher::files
