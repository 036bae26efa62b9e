#include "extension/programs/ctl/setup/service.h"

#include <algorithm>
#include <csignal>

namespace dqlite::ctl {
namespace {

// The functions for obstacles return the cause and the remedy, or an empty text.

std::string obstacle_in_commands(const Service& service) {
  if (service.commands.at("ExecStart").empty())
    return "it has no ExecStart=; name the service that runs the program";
  if (!service.overriding_file.empty())
    return service.overriding_file +
           " would override the drop-in; give that file a name that sorts before zz-";

  for (const auto& [setting, commands] : service.commands) {
    for (const UnitCommand& command : commands) {
      if (command.has_prefix('@') || command.has_prefix('|'))
        return "dqlite-run cannot keep the prefix " + command.prefixes + " in " + setting +
               "=; remove it with 'systemctl edit'";
      if (command.program.ends_with("dqlite-run"))
        return "its " + setting + "= uses dqlite-run already; remove dqlite-run from that command";
    }
  }
  return "";
}

bool allows_unix_sockets(const Service& service) {
  // Without the setting, systemd prints an empty list of denied families.
  const std::string families = service.property("RestrictAddressFamilies");
  if (!service.properties.contains("RestrictAddressFamilies") || families.starts_with('[')) return true;
  return (families.find("AF_UNIX") != std::string::npos) != families.starts_with('~');
}

std::string obstacle_in_settings(const Service& service) {
  if (service.property("Type") == "oneshot")
    return "it has Type=oneshot; set up the service that keeps running, and put dqlite-run before this unit's command";
  if (service.property("DynamicUser") == "yes")
    return "the node cannot share the user of DynamicUser=yes; give the service a fixed User=";
  if (!service.property("RootDirectory").empty() || !service.property("RootImage").empty())
    return "dqlite-run is not available below its RootDirectory= or RootImage=; remove that setting";
  if (!allows_unix_sockets(service))
    return "it reaches its node through a Unix socket; add AF_UNIX to its RestrictAddressFamilies= with 'systemctl edit'";

  for (const std::string& later : split_unit_words(service.property("Before"))) {
    const bool is_early = later == "sysinit.target" || later == "basic.target" ||
                          (later.starts_with("network") && later.ends_with(".target"));
    if (is_early) return "it starts before " + later + ", but its node needs the network; remove that order";
  }
  return "";
}

// The property is "infinity" for any service that has not started yet.
bool has_watchdog(const Service& service) {
  std::string time;
  for (const UnitSetting& setting : service.settings) {
    if (setting.name == "WatchdogSec") time = setting.value;
  }
  return time.find_first_of("123456789") != std::string::npos;
}

// The launcher is the main process, and on all machines but one there is no program.
std::string obstacle_to_single(const Service& service) {
  const std::string type = service.property("Type");
  if (type != "simple" && type != "exec" && type != "idle" && type != "notify")
    return "--single does not support Type=" + type + "; run the program in the foreground, with Type=simple";

  if (has_watchdog(service))
    return "--single does not support WatchdogSec=; set it to 0 with 'systemctl edit'";
  if (!service.commands.at("ExecStartPost").empty())
    return "under --single, its ExecStartPost= would run on machines without the program; remove it with 'systemctl edit'";

  for (const std::string& trigger : service.triggers()) {
    if (trigger.ends_with(".socket"))
      return "--single cannot pass the socket of " + trigger +
             " on; disable it, and let the program listen itself";
  }

  const std::string signal = service.property("KillSignal");
  for (const int number : {SIGTERM, SIGINT, SIGQUIT}) {
    if (signal == std::to_string(number)) return "";
  }
  return "a waiting launcher does not stop on its KillSignal=; set that to SIGTERM, SIGINT or SIGQUIT";
}

std::string obstacle_to_forward(const Service& service) {
  const std::string cause = "--forward must connect to the other machines, which its ";
  if (service.property("PrivateNetwork") == "yes")
    return cause + "PrivateNetwork= prevents; remove that setting";

  const bool denies_addresses = !service.property("IPAddressDeny").empty();
  if (denies_addresses)
    return cause + "IPAddressDeny= may prevent; remove that setting, or use a load balancer";
  return "";
}

}  // namespace

Status check_service(const Service& service, const RunOptions& options) {
  std::string obstacle = obstacle_in_commands(service);
  if (obstacle.empty()) obstacle = obstacle_in_settings(service);
  if (obstacle.empty() && options.has("single")) obstacle = obstacle_to_single(service);
  if (obstacle.empty() && options.has("forward")) obstacle = obstacle_to_forward(service);

  if (obstacle.empty()) return Status::ok();
  return {Code::kRefused, "cannot set up " + service.name + ": " + obstacle};
}

}  // namespace dqlite::ctl
