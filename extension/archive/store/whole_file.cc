#include "extension/archive/store/whole_file.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>

#include "codec/base/io/descriptor_table.h"
#include "codec/base/io/file_error.h"
#include "codec/base/io/posix_io.h"
#include "vfs/link/held_descriptor.h"

namespace dqlite::extension::archive {
namespace {

std::string remedy_for_denied_access() {
  const uid_t user = ::geteuid();
  if (user == 0)
    return "run as the application's user (sudo -u USER), because root has no privileges on NFS with root_squash";
  return "give access to uid " + std::to_string(user) + ", or run as a user who has it (sudo -u USER)";
}

}  // namespace

Status file_failure(const char* action, const std::string& path, int error) {
  std::string message =
      std::string("cannot ") + action + " " + path + ": " + base::file_error_text(error, path);
  if (error == EACCES) message += "; " + remedy_for_denied_access();
  return {base::code_of(error), message};
}

// O_NONBLOCK: the open of a named pipe would wait for a writer.
Result<Bytes> read_regular_file(const std::string& path, size_t most_bytes) {
  const int descriptor = base::open_descriptor(
      [&] { return ::open(path.c_str(), O_RDONLY | O_NONBLOCK | O_NOCTTY | O_CLOEXEC); });
  if (descriptor < 0) return file_failure("read", path, errno);
  const vfs::HeldDescriptor file(descriptor);
  struct stat found {};
  if (::fstat(descriptor, &found) != 0) return file_failure("read", path, errno);
  if (!S_ISREG(found.st_mode) || static_cast<uint64_t>(found.st_size) > most_bytes)
    return Status(Code::kCorrupt, "cannot read " + path + ": it is too large, or not a regular file");
  Bytes bytes(static_cast<size_t>(found.st_size));
  const base::Transferred read = base::read_at(descriptor, 0, bytes);
  if (read.error != 0) return file_failure("read", path, read.error);
  bytes.resize(read.bytes);
  return bytes;
}

}  // namespace dqlite::extension::archive
