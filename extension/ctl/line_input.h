// Reads lines from the terminal on standard input, and prompts on standard error. Main thread.
//
// The lines are edited with libedit, which is loaded at run time so that dqlite-ctl needs only the C library. Without it, the
// terminal's own line input is used. The history is never written to a file, because statements may contain secrets.
#pragma once

#include <memory>
#include <string>

#include "codec/base/status.h"

namespace dqlite::ctl {

class LineInput {
 public:
  static std::unique_ptr<LineInput> open();
  // Restores the terminal.
  virtual ~LineInput() = default;

  // Returns a line with its line feed. kBusy: a stop signal has arrived. kNotFound: the input has ended.
  // kInvalid: the line is unusable, and was discarded together with the waiting input.
  virtual Result<std::string> read(const std::string& prompt) = 0;
};

}  // namespace dqlite::ctl
