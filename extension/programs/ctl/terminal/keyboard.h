// Reads single keys from the terminal on standard input. Main thread.
//
// A key such as Ctrl-Left sends an escape sequence, and so may the terminal itself, as around pasted text. Each sequence is
// read as a whole, whether it is known or not, so that no part of it is taken for typed text.
#pragma once

#include <termios.h>

#include <string>

#include "codec/base/status.h"

namespace dqlite::ctl {

// Returns one byte, or an escape sequence. kBusy: a stop signal has arrived. kNotFound: the input has ended.
// If `mode` is given, it is applied again when another program has changed the terminal.
Result<std::string> read_key_bytes(const termios* mode = nullptr);

// True if `key` is an escape sequence.
bool is_escape_sequence(const std::string& key);

}  // namespace dqlite::ctl
