// Starts threads of a node in the application's process.
//
// They block every signal, so that no application handler runs on them and SIGPIPE cannot kill the process. A
// thread inherits the mask of the one that starts it: if it set the mask itself, a signal could slip in
// before.
#pragma once

#include <pthread.h>
#include <sys/prctl.h>

#include <cerrno>
#include <csignal>
#include <thread>
#include <utility>

namespace dqlite::base {

// Blocks every signal for the calling thread, and for threads that it starts, as long as this object lives.
class BlockedSignals {
 public:
  BlockedSignals() {
    sigset_t all;
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &before_);
  }
  ~BlockedSignals() { pthread_sigmask(SIG_SETMASK, &before_, nullptr); }
  BlockedSignals(const BlockedSignals&) = delete;
  BlockedSignals& operator=(const BlockedSignals&) = delete;

 private:
  sigset_t before_{};
};

// `name`: a literal of at most 15 characters. `function` must let no exception out. Throws std::system_error
// if no thread can be created.
template <typename Function>
std::thread start_thread(const char* name, Function&& function) {
  const BlockedSignals blocked;
  return std::thread([name, run = std::forward<Function>(function)]() mutable {
    pthread_setname_np(pthread_self(), name);
    run();
  });
}

// Tells whether optional system calls are safe to make.
//
// A seccomp filter may kill the process at a call that it forbids, as systemd's SystemCallFilter= does, and a
// process cannot read its filter. So calls that stock SQLite does not make, and that a node can do without,
// are skipped under any filter.

// True if the calling thread may be under a seccomp filter. Not cached: a program can install one at any time.
inline bool has_syscall_filter() {
  const int mode = ::prctl(PR_GET_SECCOMP, 0, 0, 0, 0);
  return mode > 0 || (mode < 0 && errno != EINVAL);  // EINVAL: the kernel has no seccomp
}

}  // namespace dqlite::base
