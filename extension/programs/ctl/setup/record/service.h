// What systemd knows about a service, and whether the service can run under dqlite-run. Pure.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "codec/base/status.h"
#include "extension/programs/ctl/setup/record/setup_options.h"
#include "extension/programs/ctl/setup/record/unit_syntax.h"

namespace dqlite::ctl {

inline constexpr const char* kCommandSettings[] = {
    "ExecCondition", "ExecStartPre", "ExecStart", "ExecStartPost", "ExecReload", "ExecStop", "ExecStopPost"};

struct Service {
  std::string name;
  std::map<std::string, std::string>
      properties{};  // as `systemctl show` prints them, and some of systemd's defaults
  // Those of [Service] in all its files, except the setup's drop-in, and the start limit from [Unit].
  UnitSettings settings{};
  std::map<std::string, std::vector<UnitCommand>> commands{};  // for each of kCommandSettings
  std::vector<std::string> companions{};  // the active units that trigger the service, or stop with it
  std::string overriding_file{};          // a drop-in that follows the setup's, and sets a command
  // Set if the unit's own ExecStart= begins with dqlite-run: its options, as written. `commands` are without dqlite-run.
  std::optional<std::string> launcher_options{};
  // Only `load_unit` sets these two, and only for a further unit.
  bool has_timer = false;
  bool precedes_service = false;  // true for a job that the service waits for, such as a migration

  // Returns the last value in the unit's own files, which unlike a property does not depend on the setup's drop-in.
  [[nodiscard]] std::string setting(std::string_view key) const;
  [[nodiscard]] bool is_enabled_setting(std::string_view key) const;
  [[nodiscard]] std::string type() const;
  // True if the unit is a job, such as that of a timer, rather than a server.
  [[nodiscard]] bool is_job() const { return has_timer || type() == "oneshot"; }
  // True if a launcher runs the unit's commands under --single. A job needs one only if systemd would wait for its start.
  [[nodiscard]] bool needs_launcher() const;
  // Returns nothing without a limit.
  [[nodiscard]] std::optional<std::chrono::seconds> stop_timeout() const;
  // Returns 0 for an unusual signal.
  [[nodiscard]] int kill_signal() const;
  // True if the commands of this setting have the privileges of ExecStart=, so that the launcher can run them.
  [[nodiscard]] bool shares_privileges(const std::string& command_setting) const;
  // Returns an empty text if systemd has no such property.
  [[nodiscard]] std::string property(const std::string& key) const {
    const auto found = properties.find(key);
    return found == properties.end() ? "" : found->second;
  }
  // True if the service is neither running nor waiting to start, and has not failed.
  [[nodiscard]] bool is_stopped() const {
    return property("ActiveState") == "inactive" && property("Job").empty();
  }
  // Returns the sockets, timers and paths that start this service.
  [[nodiscard]] std::vector<std::string> triggers() const {
    return split_unit_words(property("TriggeredBy"));
  }
};

// Returns kRefused, with the cause and the remedy, if one of the unit's settings would stop working.
// `is_main` is false for a further unit of the setup.
Status check_service(const Service& service, const RunOptions& options, bool is_main);
// Returns a setting that would have no effect, with the remedy, or an empty text.
std::string ineffective_setting(const Service& service, const RunOptions& options);
// Fills `commands` and `launcher_options` from `settings`.
void read_commands(Service& service);

}  // namespace dqlite::ctl
