// Times in the archive, and their texts. Any thread.
#pragma once

#include <chrono>
#include <optional>
#include <string>
#include <string_view>

namespace dqlite::extension::archive {

using UtcTime = std::chrono::sys_time<std::chrono::milliseconds>;

UtcTime utc_now();
// The wall clock may be set back, and no timer must stand still then.
inline std::chrono::milliseconds time_between(UtcTime a, UtcTime b) {
  return std::chrono::abs(a - b);
}
// Returns a text such as "2026-12-26 14:02:11.37", rounded down.
std::string time_text(UtcTime time);
// Accepts "YYYY-MM-DD", then optionally a space or T with "HH:MM", ":SS" and a fraction, then optionally Z, UTC or an
// offset such as +02, +0200 or +02:00.
std::optional<UtcTime> parse_time(std::string_view text);
// Accepts whole numbers with units from seconds to weeks, such as "10m", "1h30m", "2 hours" or "3 days ago". Takes
// lower case.
std::optional<std::chrono::seconds> parse_age(std::string_view text);

}  // namespace dqlite::extension::archive
