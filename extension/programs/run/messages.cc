#include "extension/programs/run/messages.h"

#include <poll.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>
#include <iostream>

#include "codec/base/text/utf8.h"

namespace dqlite::launcher {
namespace {

constexpr int kFullStreamWaitMs = 20;

bool prints_warnings = true;
bool may_block = true;
bool prints_progress = true;

bool is_stream_full() {
  pollfd stream{.fd = STDERR_FILENO, .events = POLLOUT, .revents = 0};
  return ::poll(&stream, 1, kFullStreamWaitMs) == 0;
}

}  // namespace

// Uses one write, because the program shares standard error.
void print_problem(int priority, const std::string& message) {
  if (!may_block && is_stream_full()) return;
  std::cerr << std::string(journal_prefix(priority)) + "dqlite-run: " + base::one_line(message) + "\n";
}

void print_warning(const std::string& message) {
  print_problem(LOG_WARNING, "warning: " + message);
}

void exit_with_failure(const Status& failure) {
  print_problem(LOG_ERR, failure.message());
  ::_exit(1);
}

void print_progress(const std::string& message) {
  if (prints_progress) std::cerr << "dqlite-run: " + base::one_line(message) + "\n";
}

void omit_progress() {
  prints_progress = false;
}

void drop_messages_that_would_block() {
  may_block = false;
}

void silence_node_warnings() {
  prints_warnings = false;
}

Status cannot_supervise() {
  return {Code::kFull, std::string("cannot start a second process: ") + std::strerror(errno)};
}

Status program_not_started() {
  return {Code::kRefused, "the program was not started because the node failed to start"};
}

Status node_not_restarted() {
  return {Code::kRefused, "ending the program: its node cannot be restarted; see the errors above"};
}

}  // namespace dqlite::launcher

// The extension looks this up by name (vfs/os/launcher.h). In a program, dqlite-preload.so defines it.
extern "C" [[gnu::visibility("default")]] void dqlite_run_report(const char* message) {
  if (dqlite::launcher::prints_warnings) dqlite::launcher::print_warning(message);
}
