// Builds a message from a format string, so that its text is in one piece and can be searched for. Pure.
//
//   return {Code::kInvalid, formatted("cannot open {}: it has {} links", path, count)};
//
// The compiler checks the format string against the arguments. A direct call of std::format would instantiate
// the whole formatter in each translation unit, which takes seconds.
#pragma once

#include <format>
#include <string>
#include <string_view>

namespace dqlite {

// Returns the result of std::vformat. Use `formatted`, which checks the arguments.
std::string formatted_unchecked(std::string_view format, std::format_args arguments);

template <typename... Arguments>
std::string formatted(std::format_string<const Arguments&...> format, const Arguments&... arguments) {
  return formatted_unchecked(format.get(), std::make_format_args(arguments...));
}

}  // namespace dqlite
