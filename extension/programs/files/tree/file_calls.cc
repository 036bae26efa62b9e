#include "extension/programs/files/tree/file_calls.h"

#include <linux/capability.h>
#include <unistd.h>

#include <cerrno>

#include "codec/base/io/acting_user.h"
#include "codec/base/io/file_error.h"
#include "extension/programs/common/users.h"

namespace dqlite::launcher::files {

Status failed_to(const char* action, const std::string& path) {
  const int error = errno;
  if (error == EPERM && ::geteuid() == 0 && !base::has_capability(CAP_FOWNER))
    return base::file_failure(
        action, path, error,
        "root needs CAP_FOWNER for the files of other users; in Docker, add --cap-add FOWNER");
  if (error != EACCES) return base::file_failure(action, path, error);

  if (::geteuid() == 0 && !base::has_capability(CAP_DAC_OVERRIDE))
    return base::file_failure(
        action, path, error,
        "root needs CAP_DAC_OVERRIDE for the files of other users; in Docker, add --cap-add DAC_OVERRIDE");

  const std::string remedy = "give the user " + user_name(::geteuid()) + " access to it and to its directory";
  return base::file_failure(action, path, error, remedy);
}

}  // namespace dqlite::launcher::files
