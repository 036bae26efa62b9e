// Starts threads of a node in the application's process.
//
// They block every signal, so that no application handler runs on them and SIGPIPE cannot kill the process. A
// thread inherits the mask of the one that starts it: if it set the mask itself, a signal could slip in
// before.
#pragma once

#include <pthread.h>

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

}  // namespace dqlite::base
