// The words of dqlite-ctl's messages: suggestions for a mistyped name, and commands in place of SQL. Pure functions.
#pragma once

#include <string>
#include <string_view>
#include <vector>

namespace dqlite::ctl {

// As codec::nearest_name(), for a name that a command may destroy. Returns only a name from which `typed` differs by a slip of the
// fingers, because "n2" is no misspelling of "n1" but another thing, which may be lost.
std::string mistyped_name(const std::string& typed, const std::vector<std::string>& names);
// Returns "did you mean 'NAME'?" for the nearest name, and otherwise "expected A, B or C".
std::string suggestion(const std::string& typed, const std::vector<std::string>& names);
// Returns "A, B and C", with the given last conjunction. A long list is cut off.
std::string listed(const std::vector<std::string>& names, std::string_view conjunction);

// Rewords only what a message of the library says about the settings of this process. For the errors of the operator's SQL.
std::string with_command_settings(std::string text);
// Rewords a message of the library, which speaks of SQL functions and URI parameters. `options` choose the node, and are
// appended to each command that has arguments.
std::string in_command_words(std::string text, const std::string& options);

}  // namespace dqlite::ctl
