// `dqlite-ctl run`: finds the service, and becomes dqlite-run with its options and its user (run/tool/README.md). Called before any
// thread exists.
#pragma once

#include <string>
#include <vector>

#include "codec/base/status.h"

namespace dqlite::ctl {

// Takes the words after "run". Returns only after --help or a failure.
Status run_tool_command(const std::vector<std::string>& arguments);

}  // namespace dqlite::ctl
