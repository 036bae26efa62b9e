#include "extension/programs/ctl/terminal/standard_streams.h"

#include <fcntl.h>
#include <poll.h>
#include <termios.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <iostream>

#include "codec/base/io/descriptor_table.h"
#include "extension/programs/ctl/terminal/terminal.h"

namespace dqlite::ctl {
namespace {

constexpr int kSignalCheckMs = 100;

// Ctrl-C discards input that poll() has already reported, so a read of the controlling terminal must not block. The
// terminal is opened again for that, because other processes share the flags of standard input.
int open_input() {
  if (::tcgetsid(STDIN_FILENO) != ::getsid(0)) return STDIN_FILENO;

  const int terminal =
      base::open_descriptor([] { return ::open("/dev/tty", O_RDONLY | O_NONBLOCK | O_CLOEXEC); });
  return terminal >= 0 ? terminal : STDIN_FILENO;
}

}  // namespace

Result<std::string> poll_input(size_t max_bytes) {
  static const int descriptor = open_input();

  pollfd input{descriptor, POLLIN, 0};
  const int ready = ::poll(&input, 1, kSignalCheckMs);
  if (stop_signal() != 0) return Status::unexplained(Code::kBusy);
  if (ready <= 0) return std::string();

  std::string bytes(max_bytes, '\0');
  const ssize_t count = ::read(descriptor, bytes.data(), bytes.size());
  if (count == 0) return Status::unexplained(Code::kNotFound);
  if (count < 0 && errno != EINTR && errno != EAGAIN)
    return Status(Code::kInvalid, std::string("cannot read standard input: ") + std::strerror(errno));

  bytes.resize(count > 0 ? static_cast<size_t>(count) : 0);
  return bytes;
}

bool wait_for_input(std::chrono::milliseconds limit) {
  pollfd input{STDIN_FILENO, POLLIN, 0};
  return ::poll(&input, 1, static_cast<int>(limit.count())) > 0;
}

// Reads single bytes, so that the next line stays for the next question.
Result<std::string> read_input_line() {
  std::string line;
  while (!line.ends_with('\n')) {
    const Result<std::string> byte = poll_input(1);
    if (byte.status().code() == Code::kNotFound) break;
    DQLITE_TRY(byte);
    line += *byte;
  }
  return line;
}

bool wait_until_writable(int descriptor) {
  while (stop_signal() == 0) {
    pollfd output{descriptor, POLLOUT, 0};
    if (::poll(&output, 1, kSignalCheckMs) > 0) return true;
  }
  return false;
}

// Writes in small parts, so that Ctrl-C ends a long output.
Status write_rows(std::string_view text) {
  constexpr size_t kPartBytes = 4096;
  while (!text.empty()) {
    const ssize_t count = ::write(STDOUT_FILENO, text.data(), std::min(text.size(), kPartBytes));
    if (count < 0 && errno != EINTR)
      return {Code::kIo, "the statement has succeeded, but its rows cannot be written to standard output"};

    if (count > 0) text.remove_prefix(static_cast<size_t>(count));
    if (!text.empty() && !wait_until_writable(STDOUT_FILENO)) {
      std::cerr << "\n";
      return {Code::kBusy, "interrupted; the statement has succeeded, but not all of its rows were printed"};
    }
  }
  return Status::ok();
}

}  // namespace dqlite::ctl
