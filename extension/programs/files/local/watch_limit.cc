#include "extension/programs/files/local/watch_limit.h"

#include <sys/inotify.h>

#include <cerrno>
#include <cstring>

#include "codec/base/io/small_file.h"
#include "codec/base/system/proc_files.h"

namespace dqlite::launcher::files {

Result<Descriptor> open_inotify() {
  Descriptor instance(::inotify_init1(IN_NONBLOCK | IN_CLOEXEC));
  if (instance.is_open()) return instance;

  return Status(Code::kFull, std::string("cannot watch the files with inotify: ") + std::strerror(errno) +
                                 "; raise the sysctl fs.inotify.max_user_instances");
}

// A user namespace may have a lower limit than the machine.
uint64_t watch_limit() {
  uint64_t lowest = 0;
  for (const char* path : {"/proc/sys/fs/inotify/max_user_watches", "/proc/sys/user/max_inotify_watches"}) {
    const uint64_t limit = base::number_after(base::read_text_file(path).value_or(""), "").value_or(0);
    if (limit != 0 && (lowest == 0 || limit < lowest)) lowest = limit;
  }
  return lowest;
}

Status watch_limit_reached() {
  const uint64_t limit = watch_limit();
  const std::string number =
      limit == 0 ? "" : ", " + std::to_string(limit) + " for all processes of this user,";
  return {Code::kFull,
          "cannot watch all directories and files with several hard links: the limit of inotify" + number +
              " is reached; raise the sysctl fs.inotify.max_user_watches on every machine"};
}

}  // namespace dqlite::launcher::files
