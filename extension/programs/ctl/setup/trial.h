// Tries a setup in temporary units before anything is changed.
//
// Only systemd can tell what a unit's hardening allows. So a unit with the service's own settings runs dqlite-run on a scratch
// database in the directory of the real node. The service's programs are examined, but not started.
#pragma once

#include "extension/programs/common/health_check.h"
#include "extension/programs/ctl/setup/service_data.h"

namespace dqlite::ctl {

// What the node will find in its directory. With kWithOtherArchive it finds its former data too, but the setup changes its archive.
enum class NodeStart : uint8_t { kWithOwnData, kEmpty, kAsBefore, kWithOtherArchive };

// Returns the warnings about --files. `has_new_files` is false if the machine replicates the same files already. A path that cannot be
// stored is then only a warning, because the setup does not cause that problem, and must stay repeatable for an upgrade.
// Returns kRefused, with the output of the trial, if the node or the service would not work.
Result<std::vector<std::string>> run_trials(const Setup& setup, std::vector<Service> services,
                                            const Machine& machine, NodeStart start, bool has_new_files);

// Returns the databases beside the selected one that the service could write, and whose changes the library would refuse.
Result<std::vector<std::string>> find_refused_databases(const Setup& setup, const Service& service,
                                                        const Machine& machine);

// Tries --health-check on the service as it runs now, for a few seconds. Checks nothing if the value is invalid.
launcher::HealthResult try_health_check(const RunOptions& options);

// What a command of a service gets from systemd.
struct ExpandedCommand {
  std::string directory;
  std::vector<std::string> arguments;
  std::vector<std::string> environment;
};

// `arguments` are written as in a unit.
Result<ExpandedCommand> expand_as_service(const Service& service, const std::string& arguments);

}  // namespace dqlite::ctl
