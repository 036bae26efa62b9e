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
  struct Line {
    std::string text;  // with its line feed
    // True if the line began to arrive before its prompt, so it cannot be a reaction to earlier output.
    bool was_waiting = false;
  };

  static std::unique_ptr<LineInput> open();
  // Restores the terminal.
  virtual ~LineInput() = default;

  // kBusy: a stop signal has arrived. kNotFound: the input has ended. kInvalid: the line is unusable, and was discarded.
  virtual Result<Line> read(const std::string& prompt) = 0;
};

}  // namespace dqlite::ctl
