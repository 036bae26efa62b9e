// Queries and controls the systemd of this machine, through systemctl. Calls block.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "extension/programs/ctl/setup/record/service.h"

namespace dqlite::ctl {

// Fails unless this process may manage units. Then excludes other setups until the process exits.
Status begin_managing_units();

// Returns the output, which is the message of a failure. Ctrl-C does not reach the command.
Result<std::string> output_of_command(const std::vector<std::string>& command);
Result<std::string> systemctl(std::vector<std::string> arguments, const std::vector<std::string>& units = {});
// Returns what `systemctl show` prints, which is nothing after a failure.
std::map<std::string, std::string> unit_properties(const std::string& unit);
// Returns the type of each unit's job, such as "stop" or "restart".
std::map<std::string, std::string> queued_jobs();
// True if the unit is running, or is waiting to become ready.
bool is_unit_started(const std::string& unit);
// Returns the unit's last lines in the journal, as further lines of an error message.
std::string journal_lines(const std::string& unit);
// Returns each line of `output` as a further line of an error message.
std::string as_error_lines(const std::string& output);

// `name` may be an alias.
Result<Service> load_service(const std::string& name);
// Both include the service's companions. The start does not wait, and leaves a job to its timer.
Status stop_service(const Service& service);
Status start_service(const Service& service);

}  // namespace dqlite::ctl
