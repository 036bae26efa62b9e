#include "codec/options/amounts.h"

#include <algorithm>
#include <array>
#include <charconv>
#include <span>

#include "codec/options/settings.h"

namespace dqlite::codec {
namespace {

struct Unit {
  int64_t factor;
  std::string_view symbol;
  std::array<std::string_view, 4> other_names{};  // in lower case
};

// Both tables are in ascending order, on which amount_text() relies.
constexpr Unit kTimeUnits[] = {{1, "ms"},
                               {1000, "s", {"sec", "secs", "second", "seconds"}},
                               {60'000, "min", {"m", "mins", "minute", "minutes"}},
                               {3'600'000, "h", {"hour", "hours"}},
                               {86'400'000, "d", {"day", "days"}},
                               {604'800'000, "w", {"week", "weeks"}}};
constexpr Unit kSizeUnits[] = {{1, "B"},
                               {int64_t{1} << 10, "KB", {"k", "kib"}},
                               {int64_t{1} << 20, "MB", {"m", "mib"}},
                               {int64_t{1} << 30, "GB", {"g", "gib"}},
                               {int64_t{1} << 40, "TB", {"t", "tib"}}};

struct Scale {
  std::span<const Unit> units{};
  int64_t own_factor = 1;  // of the unit in which the amount is counted
};

Scale scale_of(Measure measure) {
  switch (measure) {
    case Measure::kMilliseconds:
      return {kTimeUnits, 1};
    case Measure::kSeconds:
      return {kTimeUnits, 1000};
    case Measure::kBytes:
      return {kSizeUnits, 1};
    case Measure::kMegabytes:
      return {kSizeUnits, int64_t{1} << 20};
    case Measure::kCount:
      break;
  }
  return {};
}

std::optional<int64_t> factor_of(const std::string& name, const Scale& scale) {
  if (name.empty()) return scale.own_factor;

  for (const Unit& unit : scale.units) {
    const bool is_symbol = name == lower_case(std::string(unit.symbol));
    if (is_symbol || std::ranges::contains(unit.other_names, name)) return unit.factor;
  }
  return std::nullopt;
}

}  // namespace

std::optional<int> amount_of(std::string_view typed, int lowest, int highest, Measure measure) {
  int64_t number = 0;
  const bool has_number =
      std::from_chars(typed.data(), typed.data() + typed.size(), number).ec == std::errc();
  const Scale scale = scale_of(measure);
  const std::optional<int64_t> factor = factor_of(unit_of(typed), scale);
  if (!has_number || !factor || number < 0) return std::nullopt;

  // The upper limit is checked first, because the product could overflow.
  if (number > highest * scale.own_factor / *factor) return std::nullopt;

  const int64_t product = number * *factor;
  if (product % scale.own_factor != 0 || product / scale.own_factor < lowest) return std::nullopt;
  return static_cast<int>(product / scale.own_factor);
}

std::optional<int> amount_with_unit(std::string_view typed, int lowest, int highest, Measure measure) {
  if (unit_of(typed).empty()) return std::nullopt;
  return amount_of(typed, lowest, highest, measure);
}

std::string unit_of(std::string_view typed) {
  const size_t digits = std::min(typed.find_first_not_of("0123456789"), typed.size());
  return lower_case(std::string(trimmed(typed.substr(digits))));
}

std::string amount_text(int amount, Measure measure) {
  const Scale scale = scale_of(measure);
  const int64_t product = amount * scale.own_factor;
  std::string text = std::to_string(amount);
  for (const Unit& unit : scale.units) {
    const bool is_whole = product >= unit.factor && product % unit.factor == 0;
    if (is_whole) text = std::to_string(product / unit.factor).append(unit.symbol);
  }
  return text;
}

}  // namespace dqlite::codec
