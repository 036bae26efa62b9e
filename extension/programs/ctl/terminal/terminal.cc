#include "extension/programs/ctl/terminal/terminal.h"

#include <unistd.h>

#include <atomic>
#include <csignal>
#include <iostream>
#include <utility>

#include "codec/base/clock.h"
#include "codec/base/text/utf8.h"

namespace dqlite::ctl {
namespace {

constexpr std::chrono::milliseconds kProgressInterval{100};
constexpr const char* kClearLine = "\r\x1b[K";

std::atomic<int> received_signal{0};

}  // namespace

// Without SA_RESTART, so that the signal also ends a write that is blocked.
void catch_stop_signals() {
  for (const int signal : {SIGINT, SIGTERM, SIGHUP}) {
    struct sigaction action {};
    if (::sigaction(signal, nullptr, &action) != 0 || action.sa_handler == SIG_IGN) continue;
    // The shell forgets a SIGINT, which therefore must not replace another signal.
    action.sa_handler = [](int number) {
      int none = 0;
      if (!received_signal.compare_exchange_strong(none, number) && number != SIGINT)
        received_signal = number;
    };
    action.sa_flags = 0;
    ::sigaction(signal, &action, nullptr);
  }
}

int stop_signal() {
  return received_signal;
}

void forget_interrupt() {
  int interrupt = SIGINT;
  received_signal.compare_exchange_strong(interrupt, 0);
}

int stopped_status() {
  constexpr int kSignalBase = 128;  // shells add the number of the signal that ended a command
  return kSignalBase + stop_signal();
}

void exit_interrupted() {
  std::cerr << (::isatty(STDERR_FILENO) == 1 ? kClearLine : "") +
                   ("dqlite-ctl: " + check_not_stopped().message() + "\n");
  ::_exit(stopped_status());
}

Status check_not_stopped() {
  return stop_signal() == 0 ? Status::ok() : Status(Code::kRefused, "interrupted; nothing was changed");
}

bool can_ask() {
  return ::isatty(STDIN_FILENO) == 1;
}

void print_note(const std::string& text) {
  std::cerr << "note: " + text + "\n";
}

Progress::Progress(std::string activity, std::function<void()> cancel, std::function<std::string()> detail,
                   std::string hint, Output output)
    : activity_(std::move(activity)),
      cancel_(std::move(cancel)),
      detail_(std::move(detail)),
      hint_(std::move(hint)),
      output_(output),
      thread_([this] { run(); }) {}

Progress::~Progress() {
  {
    const MutexLock lock(mutex_);
    is_finished_ = true;
    finished_.notify_all();
  }
  thread_.join();
}

bool Progress::continues() {
  const MutexLock lock(mutex_);
  if (!is_finished_) finished_.wait_until(mutex_, Clock::now() + kProgressInterval);
  return !is_finished_;
}

void Progress::run() {
  constexpr int kHintDelaySeconds = 5;
  constexpr std::chrono::seconds kLogInterval{5};
  const bool has_terminal = ::isatty(STDERR_FILENO) == 1;
  const Clock::time_point begin = Clock::now();
  Deadline next_log = begin + kLogInterval;
  std::string logged;
  std::string shown;
  while (continues()) {
    if (stop_signal() != 0 && cancel_) cancel_();
    const auto seconds = std::chrono::duration_cast<std::chrono::seconds>(Clock::now() - begin).count();
    if (!hint_.empty() && seconds >= kHintDelaySeconds)
      std::cerr << std::string(has_terminal ? kClearLine : "") + std::exchange(hint_, "") + "\n";

    if (!has_terminal && output_ == Output::kAlsoLogs && Clock::now() >= next_log) {
      next_log = Clock::now() + kLogInterval;
      const std::string detail = detail_();
      if (!detail.empty() && std::exchange(logged, detail) != detail)
        std::cerr << base::one_line(activity_ + ": " + detail) + "\n";
    }

    if (!has_terminal || seconds == 0 || activity_.empty()) continue;
    const std::string detail = detail_ ? detail_() : "";
    const std::string line = activity_ + (detail.empty() ? "" : ": " + detail) + " (" +
                             std::to_string(seconds) + " s)" +
                             (stop_signal() != 0 ? ", stopping if possible" : "");
    if (std::exchange(shown, line) != line) std::cerr << kClearLine + base::one_line(line);
  }
  if (!shown.empty()) std::cerr << kClearLine;
}

}  // namespace dqlite::ctl
