// Waits for the standard streams in such a way that a stop signal always ends the wait. Main thread.
//
// A blocking read() or write() would miss a signal that arrives just before it, or in another thread. These functions
// therefore wait in poll(), and check for a signal at short intervals. Do not use std::cin.
#pragma once

#include <chrono>
#include <cstddef>
#include <string>
#include <string_view>

#include "codec/base/status.h"

namespace dqlite::ctl {

// Waits for one interval at most, and returns up to `max_bytes` of standard input, or none.
// kBusy: a stop signal has arrived. kNotFound: the input has ended. kInvalid: it cannot be read.
Result<std::string> poll_input(size_t max_bytes);

// True if standard input has bytes, or has ended, within `limit`. Nothing is read, and a signal may end the wait early.
bool wait_for_input(std::chrono::milliseconds limit);

// Returns a line of standard input, with its line feed unless the input ends before one. Fails with kBusy or kInvalid.
Result<std::string> read_input_line();

// Waits until `descriptor` accepts PIPE_BUF bytes. Returns false after a stop signal.
bool wait_until_writable(int descriptor);
// Writes the result of a statement to standard output. Fails with kIo, or with kBusy after a stop signal.
Status write_rows(std::string_view text);

}  // namespace dqlite::ctl
