// The command line of dqlite-ctl: its options, its help texts, and the messages about a wrong one.
//
// packaging/completion.bash reads the subcommands, the usage line and the options from the help texts.
#pragma once

#include <string>
#include <vector>

#include "extension/programs/ctl/subcommand.h"

namespace dqlite::ctl {

Result<launcher::CommandLine> read_arguments(const std::vector<std::string>& arguments);
Result<const Subcommand*> find_subcommand(const std::string& typed);
// Fails if the subcommand does not take the given options, or this number of `arguments`.
Status check_usage(const Subcommand& subcommand, const launcher::CommandLine& line,
                   const std::vector<std::string>& arguments);

std::string general_help();
std::string help_of(const Subcommand& subcommand);

}  // namespace dqlite::ctl
