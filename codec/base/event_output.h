// Writes lines of the event log to standard error, to the system's log, or to a file.
//
// A file is opened for each call, so any number of processes may share it, and another program may move it
// away. At kRotationBytes it becomes `<name>.1`, which becomes `<name>.2`; the one before that is deleted.
// Blocks. Any thread.
#pragma once

#include <chrono>
#include <span>
#include <string>

#include "codec/base/event_log.h"
#include "codec/base/status.h"

namespace dqlite::base {

constexpr uint64_t kRotationBytes = 10 << 20;

struct EventLine {
  std::chrono::system_clock::time_point time;
  Level level = Level::kInfo;
  std::string text;  // words and fields
};

Status write_events(const std::string& destination, std::span<const EventLine> lines);

}  // namespace dqlite::base
