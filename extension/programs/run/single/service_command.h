// Keeps a command that is meant to run once, as with `docker compose run`, from waiting for the lock of a service. It would hang, and then
// replace the service at a later move. Also records the options that `dqlite-ctl run` needs. Runs on the supervisor's thread.
//
// Only this machine's launchers are compared, because the machines of a rolling upgrade have different commands.
#pragma once

#include <string>
#include <vector>

#include "codec/base/status.h"
#include "extension/programs/common/launcher_record.h"
#include "extension/programs/run/run_options.h"

namespace dqlite::launcher {

// False for a named lock of jobs, under which different commands take turns.
bool is_service_launcher(const Options& options);
// Returns the words from `dqlite-ctl run` on, if a container's entry point has made them the end of a service's command.
std::vector<std::string> tool_command_in(const Options& options);
// Returns the part of `command` that begins with `dqlite-ctl run`, which is empty if there is none.
std::vector<std::string> ctl_run_in(const std::vector<std::string>& command);

class ServiceCommand {
 public:
  // The settings must have been exported.
  ServiceCommand(const Options& options, bool is_paged);

  // Fails if the command is not the service's. Must be repeated, because the node's directory may not exist yet.
  Status announce();
  // Called when the launcher begins to exit, so that a new release can start beside it.
  void withdraw();

 private:
  [[nodiscard]] Status refusal(const std::string& cause, const std::string& remedy) const;

  const Options& options_;
  const std::string directory_;
  const bool is_container_;
  const LauncherRecord record_;
  bool is_due_;
  Descriptor announcement_;
};

}  // namespace dqlite::launcher
