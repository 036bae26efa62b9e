// Finds the name that a mistyped one was meant to be, for every "did you mean". Pure functions; any thread.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>
#include <vector>

namespace dqlite::codec {

// Returns how many letters must be inserted, removed, replaced, or swapped with a neighbour.
size_t edit_distance(std::string_view a, std::string_view b);

// Returns the one of `names` that `typed` was most likely meant to be, or an empty text if none is similar.
std::string nearest_name(const std::string& typed, const std::vector<std::string>& names);
// As nearest_name(), for a name in lower case in a URI or a variable. Such a name may be the application's own, so the declaration
// of each parameter limits the number of typos.
std::string nearest_parameter(std::string_view name);

// Returns `name` without the "amp;" that it has if the URI was copied from an XML or HTML file.
std::string_view without_entity(std::string_view name);

}  // namespace dqlite::codec
