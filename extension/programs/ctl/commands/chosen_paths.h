// `files choose PATH...`: shows this machine's changes of those paths, orders its launcher to publish them, and reports the outcome.
#pragma once

#include <string>

#include "extension/programs/ctl/subcommand.h"

namespace dqlite::ctl {

// The target must be local. Neither its node nor its launcher needs to run.
Status choose_paths(const Invocation& invocation, const std::string& lock);

}  // namespace dqlite::ctl
