// What systemd knows about a service, and whether the service can run under dqlite-run. Pure.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "codec/base/status.h"
#include "extension/programs/ctl/setup/setup_options.h"
#include "extension/programs/ctl/setup/unit_syntax.h"

namespace dqlite::ctl {

inline constexpr const char* kCommandSettings[] = {
    "ExecCondition", "ExecStartPre", "ExecStart", "ExecStartPost", "ExecReload", "ExecStop", "ExecStopPost"};

struct Service {
  std::string name;
  std::map<std::string, std::string> properties{};  // as `systemctl show` prints them
  UnitSettings settings{};  // of [Service] in all its files, except the setup's drop-in
  std::map<std::string, std::vector<UnitCommand>> commands{};  // for each of kCommandSettings
  std::vector<std::string> companions{};  // the active units that trigger the service, or stop with it
  std::string overriding_file{};          // a drop-in that follows the setup's, and sets a command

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
Status check_service(const Service& service, const RunOptions& options);

}  // namespace dqlite::ctl
