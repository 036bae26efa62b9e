// Warnings for valid options that are probably mistakes. dqlite-run prints them once, when it starts a node.
#pragma once

#include <string>

#include "vfs/options/open_request.h"

namespace dqlite::extension {

// Returns an empty text unless `timeout` comes from a variable, and looks like a number of seconds.
std::string short_timeout_warning(const std::string& directory, const vfs::OpenParameters& parameters);

}  // namespace dqlite::extension
