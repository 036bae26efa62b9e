// The log for operators, which `log=` and DQLITE_LOG turn on for the whole process: one line an event.
//
//   2026-12-25T03:00:00.125Z info "a leader was elected" leader=10.0.0.2:9001 term=7 node=/var/lib/app pid=4711
//
// A thread, `dqlite-events`, writes the lines, and runs only while there are some. So no caller waits for a
// disk or a pipe. A line that comes again within a minute is counted, and written once more with `repeated=`.
// Any thread; no call throws.
#pragma once

#include <atomic>
#include <cstdint>
#include <initializer_list>
#include <string>
#include <string_view>

#include "codec/base/clock.h"

namespace dqlite::base {

enum class Level : uint8_t { kInfo, kWarning, kError };

// A field with an empty value is left out.
struct Field {
  Field(std::string_view name, std::string_view text) : key(name), value(text) {}
  Field(std::string_view name, uint64_t number) : key(name), value(std::to_string(number)) {}

  std::string_view key;
  std::string value;
};

// "stderr", "syslog" or an absolute path; null while the log is off. A forked child inherits it.
inline std::atomic<const std::string*> event_destination{nullptr};

// True if events are wanted. Whoever has to do work for one asks first.
inline bool is_logging() {
  return event_destination.load(std::memory_order_relaxed) != nullptr;
}

// An empty `destination` turns the log off.
void set_event_destination(const std::string& destination);
void log_event(Level level, std::string_view words, std::initializer_list<Field> fields = {}) noexcept;
// Waits until the lines so far are written. `with_counts`: also the counts of repeated ones, as at the end of
// the process.
void flush_events(Deadline deadline, bool with_counts = false) noexcept;
// Writes an error to standard error unless the event log goes there, even while that log is off. Waits until `deadline`
// at most. Only for a loss that the application can no longer ask about.
void print_error(const std::string& text, Deadline deadline) noexcept;
// Returns why the last lines could not be written, or an empty text.
std::string event_log_trouble();

}  // namespace dqlite::base
