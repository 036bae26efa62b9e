// Reads and writes whole numbers with units, such as `500ms` and `2GB`. Pure functions; any thread.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace dqlite::codec {

// The unit in which an amount is counted. A number that is typed without a unit has this one.
enum class Measure : uint8_t { kCount, kMilliseconds, kSeconds, kBytes, kMegabytes };

// Returns the amount, counted in `measure`. Unset if the unit is not one of that kind, or if the amount is out of range or not whole.
std::optional<int> amount_of(std::string_view typed, int lowest, int highest, Measure measure);
// As amount_of(), but a number without a unit is refused too.
std::optional<int> amount_with_unit(std::string_view typed, int lowest, int highest, Measure measure);
// Returns the text after the number, in lower case.
std::string unit_of(std::string_view typed);
// Returns the amount with the largest unit in which it is whole: "10s" for 10000 milliseconds.
std::string amount_text(int amount, Measure measure);

}  // namespace dqlite::codec
