#include "extension/sql/ending_signals.h"

#include <unistd.h>

#include <atomic>
#include <cerrno>
#include <csignal>

#include "codec/base/fork.h"
#include "codec/base/mutex.h"

namespace dqlite::extension {
namespace {

constexpr int kEndingSignals[] = {SIGINT, SIGTERM};

std::atomic<unsigned> signal_count{0};
std::atomic<pid_t> watching_process{0};  // a forked child inherits the handler, but no watcher
base::ProcessLocal<Mutex> signal_mutex;  // serializes changes of the signal actions
int signal_watchers DQLITE_GUARDED_BY(signal_mutex.get()) = 0;
struct sigaction program_actions[NSIG];  // constant while `note_signal` is the handler

void note_signal(int number) {
  const int error = errno;
  const bool has_handler = program_actions[number].sa_handler != SIG_DFL;
  ::sigaction(number, &program_actions[number], nullptr);
  if (has_handler || ::getpid() != watching_process) ::raise(number);  // arrives when this handler returns
  signal_count++;
  errno = error;
}

struct sigaction present_action(int number) {
  struct sigaction action {};
  ::sigaction(number, nullptr, &action);
  return action;
}

}  // namespace

EndingSignals::EndingSignals() : count_before_(signal_count) {
  const MutexLock lock(signal_mutex.get());
  if (watching_process.exchange(::getpid()) != ::getpid()) signal_watchers = 0;
  signal_watchers++;
  for (const int number : kEndingSignals) {
    const struct sigaction present = present_action(number);
    if (present.sa_handler == SIG_IGN || present.sa_handler == note_signal) continue;
    program_actions[number] = present;
    struct sigaction action {};
    action.sa_handler = note_signal;
    // SA_ONSTACK: Go's threads have small stacks.
    action.sa_flags =
        SA_ONSTACK | (present.sa_handler == SIG_DFL ? SA_RESTART : present.sa_flags & SA_RESTART);
    ::sigaction(number, &action, nullptr);
  }
}

EndingSignals::~EndingSignals() {
  const MutexLock lock(signal_mutex.get());
  if (--signal_watchers != 0) return;
  for (const int number : kEndingSignals) {
    if (present_action(number).sa_handler == note_signal)
      ::sigaction(number, &program_actions[number], nullptr);
  }
}

bool EndingSignals::has_arrived() const {
  return signal_count != count_before_;
}

}  // namespace dqlite::extension
