// Finds in /proc what runs under dqlite-run in this PID namespace, which is all that `docker exec` can know of an entry point. Calls block.
#pragma once

#include <string>
#include <vector>

#include "extension/programs/common/users.h"
#include "extension/programs/ctl/setup/record/setup_options.h"

namespace dqlite::ctl {

struct RunningLauncher {
  RunOptions options{};  // from its arguments and variables; those that locate the database are absolute
  bool has_program = true;
  bool is_supervisor = true;  // false if dqlite-run has become its program
  bool is_personal = false;   // true if another person has started it from a login, and not as root
  // Those of the launcher, of its program, and then of that program's descendants.
  std::vector<launcher::Credentials> users{};

  // An entry point may give up root before dqlite-run or after it, and a server may do so only in its workers.
  [[nodiscard]] launcher::Credentials user_of_program(const launcher::Credentials& owner_of_data) const;
};

// Returns the directory without symbolic links. `database` is absolute.
std::string directory_of_database(const std::string& database);
// Returns one launcher for each directory of databases, preferring one with a program. Omits tools and the launchers of units.
std::vector<RunningLauncher> running_launchers();

}  // namespace dqlite::ctl
