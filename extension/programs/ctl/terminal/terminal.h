// The operator's terminal: Ctrl-C, notes and the progress line.
//
// A signal never ends the program at once. It is recorded, and the subcommand stops where nothing is half done.
#pragma once

#include <functional>
#include <string>
#include <thread>
#include <utility>

#include "codec/base/status.h"
#include "codec/base/threads/mutex.h"

namespace dqlite::ctl {

// Records SIGINT, SIGTERM and SIGHUP from now on, unless they are ignored.
void catch_stop_signals();
// Returns the signal that has asked the program to stop, or 0.
int stop_signal();
// Forgets a recorded SIGINT, but no other signal.
void forget_interrupt();
// Returns the exit status after such a signal.
int stopped_status();
// Ends the process after such a signal, for a wait that cannot be cancelled and precedes every change. Any thread.
[[noreturn]] void exit_interrupted();
// Fails after such a signal. Called before a step that would change something.
Status check_not_stopped();

// True if standard input is a terminal, so that the operator can be asked.
bool can_ask();

// Prints a remark that is no error to standard error.
void print_note(const std::string& text);

// Accompanies long work with a thread of its own, as long as the object lives.
class Progress {
 public:
  // kAlsoLogs: without a terminal, a changed detail is printed as a line every few seconds.
  enum class Output : uint8_t { kTerminalOnly, kAlsoLogs };

  // After a second, shows `activity`, the result of `detail` and the elapsed time, if standard error is a terminal.
  // After a stop signal, calls `cancel` repeatedly. Both functions are optional, and run on the other thread.
  // An empty `activity` shows nothing. After five seconds, `hint` is printed once, also without a terminal.
  explicit Progress(std::string activity, std::function<void()> cancel = {},
                    std::function<std::string()> detail = {}, std::string hint = {},
                    Output output = Output::kTerminalOnly);
  ~Progress();
  Progress(const Progress&) = delete;
  Progress& operator=(const Progress&) = delete;

 private:
  void run();
  // Waits for one interval. Returns false when the work has finished.
  bool continues();

  const std::string activity_;
  const std::function<void()> cancel_;
  const std::function<std::string()> detail_;
  std::string hint_;  // emptied by the thread when it is printed
  const Output output_;
  Mutex mutex_;
  Condition finished_;
  bool is_finished_ DQLITE_GUARDED_BY(mutex_) = false;
  std::thread thread_;
};

// Returns the result of `work`, which a Progress accompanies.
template <typename Work>
auto with_progress(std::string activity, std::function<void()> cancel, const Work& work) {
  const Progress progress(std::move(activity), std::move(cancel));
  return work();
}

}  // namespace dqlite::ctl
