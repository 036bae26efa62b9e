// Finds the service for `dqlite-ctl run`: in this machine's setups, among its processes, or by a database. Calls block on the disk.
#pragma once

#include <optional>
#include <string>

#include "extension/programs/common/command_line.h"
#include "extension/programs/common/users.h"
#include "extension/programs/ctl/setup/record/setup_options.h"

namespace dqlite::ctl {

struct ToolService {
  RunOptions options{};                   // of dqlite-run, with absolute paths
  std::string directory{};                // of the node
  launcher::Credentials user{};           // of the program
  launcher::Credentials launcher_user{};  // may be root although `user` is not
  std::optional<mode_t> umask{};
  std::string node_unit{};  // empty without a setup
};

// Reads --service, --database, --node-directory, and the variables of the last two. Returns kInvalid if they leave no service or several.
Result<ToolService> find_tool_service(const launcher::CommandLine& line);

}  // namespace dqlite::ctl
