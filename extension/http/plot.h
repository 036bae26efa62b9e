// Draws a series of the last minutes as a figure of HTML with an SVG in it. A pure function.
#pragma once

#include <optional>
#include <string>
#include <vector>

namespace dqlite::extension::http {

// `title` and `unit` are HTML. `values` ends with the present, and has at most `capacity` of them; an empty one is
// a gap.
std::string plot(const char* title, const char* unit, const std::vector<std::optional<double>>& values,
                 size_t capacity);

}  // namespace dqlite::extension::http
