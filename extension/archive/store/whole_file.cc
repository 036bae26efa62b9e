#include "extension/archive/store/whole_file.h"

#include <unistd.h>

#include <cerrno>
#include <utility>

#include "codec/base/io/file_error.h"
#include "codec/base/io/small_file.h"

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
  return base::file_failure(action, path, error, error == EACCES ? remedy_for_denied_access() : "");
}

Result<Bytes> load_file(const std::string& path, size_t most_bytes) {
  base::FileContent content =
      base::read_small_file(path, {.most_bytes = most_bytes, .must_be_regular = true});
  if (content.error == EFBIG)
    return Status(Code::kCorrupt, "cannot read " + path + ": it is too large, or not a regular file");
  if (content.error != 0) return file_failure("read", path, content.error);
  return std::move(content.bytes);
}

}  // namespace dqlite::extension::archive
