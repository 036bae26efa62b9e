// The parameters of a database as options of dqlite-run and `dqlite-ctl setup`. Pure functions.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "codec/base/status.h"

namespace dqlite::launcher {

// Appends the names of all parameters to those of a command's options.
void add_parameter_names(std::vector<std::string_view>& options);
// Returns kInvalid, with the cause and the remedy, unless `typed` is valid for the option. `name` has underscores. Any value is
// valid for a name that is no parameter.
Status check_parameter_option(const std::string& name, const std::string& typed);
// Returns the table in --help, with the name, the values and the default of each parameter. The test of the reference reads it.
std::string parameters_help();

}  // namespace dqlite::launcher
