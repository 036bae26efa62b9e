// Reads whole numbers with units, such as `500ms`. Inline, because dqlite-ctl uses it without linking this module. Any
// thread.
#pragma once

#include <algorithm>
#include <charconv>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>

#include "codec/options/settings.h"

namespace dqlite::codec {

struct Unit {
  std::string_view name;  // in lower case; empty for a number without a unit
  int64_t factor;
};

// In milliseconds.
inline constexpr Unit kTimeUnits[] = {{"", 1},      {"ms", 1},      {"s", 1000},    {"sec", 1000},
                                      {"m", 60000}, {"min", 60000}, {"h", 3600000}, {"d", 86400000}};
// In MiB.
inline constexpr Unit kMegabytes[] = {{"", 1},       {"m", 1},       {"mb", 1},
                                      {"mib", 1},    {"g", 1024},    {"gb", 1024},
                                      {"gib", 1024}, {"t", 1 << 20}, {"tb", 1 << 20}};

// Returns the number times its unit's factor. Unset if the unit is unknown or the result is out of range.
inline std::optional<int> amount_of(const std::string& typed, int lowest, int highest,
                                    std::span<const Unit> units) {
  const char* const typed_end = typed.data() + typed.size();
  int64_t value = 0;
  const auto [end, error] = std::from_chars(typed.data(), typed_end, value);
  const std::string name = lower_case(std::string(trimmed({end, typed_end})));
  const auto unit = std::ranges::find(units, name, &Unit::name);
  if (error != std::errc() || unit == units.end() || value < 0 || value > highest) return std::nullopt;
  value *= unit->factor;
  if (value < lowest || value > highest) return std::nullopt;
  return static_cast<int>(value);
}

}  // namespace dqlite::codec
