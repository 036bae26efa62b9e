// Writes and reads the parts of JSON that the product needs. Pure.
//
// A reader takes one level apart, and returns the inner values as JSON. So it needs no recursion, and checks only what its caller reads.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace dqlite::base {

// Returns `text` in quotes. JSON must be UTF-8, so each other byte becomes U+FFFD.
std::string json_string(std::string_view text);
// Returns the fewest digits that read back as `value`, with a point or an exponent so that they stay a real number.
// Infinity is 9e999, as in SQLite's JSON functions. SQLite has no NaN.
std::string json_real(double value);

// These return nothing if `json` is malformed or of another type. Their views point into `json`.
std::optional<std::vector<std::string_view>> read_json_array(std::string_view json);
std::optional<std::map<std::string, std::string_view>> read_json_object(std::string_view json);
// An escape of a character outside of ASCII is read as U+FFFD. `json_string` writes no such escape.
std::optional<std::string> read_json_string(std::string_view json);

}  // namespace dqlite::base
