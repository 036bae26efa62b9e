// Recognizes misspelt names of parameters and variables. Pure functions.
#pragma once

#include <cstddef>
#include <string_view>

namespace dqlite::vfs {

// Returns how many letters must be inserted, removed, replaced, or swapped with a neighbour.
size_t edit_distance(std::string_view a, std::string_view b);

// Returns the parameter that `name`, in lower case, was probably meant to be; empty if none is similar.
std::string_view nearest_parameter(std::string_view name);

// Returns `name` without the "amp;" that it has if the URI was copied from an XML or HTML file.
std::string_view without_entity(std::string_view name);

}  // namespace dqlite::vfs
