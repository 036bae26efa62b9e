// Tells whether optional system calls are safe to make.
//
// A seccomp filter may kill the process at a call that it forbids, as systemd's SystemCallFilter= does, and a
// process cannot read its filter. So calls that stock SQLite does not make, and that a node can do without,
// are skipped under any filter.
#pragma once

#include <sys/prctl.h>

#include <cerrno>

namespace dqlite::base {

// True if the calling thread may be under a seccomp filter. Not cached: a program can install one at any time.
inline bool has_syscall_filter() {
  const int mode = ::prctl(PR_GET_SECCOMP, 0, 0, 0, 0);
  return mode > 0 || (mode < 0 && errno != EINVAL);  // EINVAL: the kernel has no seccomp
}

}  // namespace dqlite::base
