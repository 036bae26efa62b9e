#include "extension/server/process/signal_watch.h"

#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <cerrno>
#include <csignal>

#include "codec/base/fork.h"
#include "codec/base/threads/mutex.h"

namespace dqlite::extension {
namespace {

std::atomic<unsigned> signal_counts[NSIG];
std::atomic<pid_t> watching_process{0};  // a forked child inherits the handler, but no watcher
base::ProcessLocal<Mutex> signal_mutex;  // serializes changes of the signal actions
int signal_watchers[NSIG] DQLITE_GUARDED_BY(signal_mutex.get());
struct sigaction program_actions[NSIG];  // constant while `note_signal` is the handler

void note_signal(int number) {
  const int error = errno;
  const bool has_handler = program_actions[number].sa_handler != SIG_DFL;
  ::sigaction(number, &program_actions[number], nullptr);
  if (has_handler || ::getpid() != watching_process) ::raise(number);  // arrives when this handler returns
  signal_counts[number]++;
  errno = error;
}

struct sigaction present_action(int number) {
  struct sigaction action {};
  ::sigaction(number, nullptr, &action);
  return action;
}

}  // namespace

SignalWatch::SignalWatch(int number) : number_(number), count_before_(signal_counts[number]) {
  const MutexLock lock(signal_mutex.get());
  if (watching_process.exchange(::getpid()) != ::getpid()) std::ranges::fill(signal_watchers, 0);
  signal_watchers[number]++;

  const struct sigaction present = present_action(number);
  if (present.sa_handler == SIG_IGN || present.sa_handler == note_signal) return;
  program_actions[number] = present;

  struct sigaction action {};
  action.sa_handler = note_signal;
  // SA_ONSTACK: Go's threads have small stacks.
  action.sa_flags = SA_ONSTACK | (present.sa_handler == SIG_DFL ? SA_RESTART : present.sa_flags & SA_RESTART);
  ::sigaction(number, &action, nullptr);
}

SignalWatch::~SignalWatch() {
  const MutexLock lock(signal_mutex.get());
  if (--signal_watchers[number_] == 0 && present_action(number_).sa_handler == note_signal)
    ::sigaction(number_, &program_actions[number_], nullptr);
}

bool SignalWatch::has_default_action(int number) {
  return present_action(number).sa_handler == SIG_DFL;
}

bool SignalWatch::has_arrived() const {
  return signal_counts[number_] != count_before_;
}

}  // namespace dqlite::extension
