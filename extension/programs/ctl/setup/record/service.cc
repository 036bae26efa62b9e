#include "extension/programs/ctl/setup/record/service.h"

#include <algorithm>
#include <csignal>

#include "codec/options/settings.h"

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
        return formatted("dqlite-run cannot keep the prefix {} in {}=; remove it with 'systemctl edit'",
                         command.prefixes, setting);
      if (command.is_launcher())
        return "its " + setting +
               "= has dqlite-run without '--' and a program; if the unit only runs a node, name the application's unit, and otherwise correct that command";
    }
  }
  return "";
}

bool allows_unix_sockets(const Service& service) {
  // Without the setting, systemd prints an empty list of denied families.
  const std::string families = service.property("RestrictAddressFamilies");
  if (!service.properties.contains("RestrictAddressFamilies") || families.starts_with('[')) return true;
  return (families.contains("AF_UNIX")) != families.starts_with('~');
}

std::string obstacle_in_settings(const Service& service) {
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

bool is_set_to_number(const Service& service, std::string_view setting) {
  return service.setting(setting).find_first_of("123456789") != std::string::npos;
}

std::string obstacle_to_role(const Service& service, bool is_main) {
  // Such a unit only groups others, as postfix.service does with its instances.
  const std::string parts = service.property("ConsistsOf");
  if (is_main && service.is_job() && !parts.empty())
    return "it has Type=oneshot; name the service that keeps running instead, among: " + parts;
  if (is_main && service.is_job())
    return "it has Type=oneshot; name the service that keeps running first, and this unit after it";

  const bool has_own_lock = service.launcher_options.value_or("").find("--single") != std::string::npos;
  if (!is_main && has_own_lock) return "it has a lock of its own, and works as it is; do not name it";
  return "";
}

// The launcher is the main process, and on all machines but one there is no program.
std::string obstacle_to_single(const Service& service) {
  const std::string edit = " with 'systemctl edit " + service.name + "'";
  const std::string type = service.type();
  if (type != "simple" && type != "exec" && type != "idle" && type != "notify" && type != "forking")
    return "--single does not support Type=" + type + "; set Type=simple" + edit;
  if (is_set_to_number(service, "WatchdogSec"))
    return "--single does not support WatchdogSec=; set it to 0" + edit;
  if (!service.shares_privileges("ExecStartPost"))
    return "under --single, ExecStartPost= must have the privileges of ExecStart=; remove the prefix + or !, or PermissionsStartOnly=," +
           edit;

  for (const std::string& trigger : service.triggers()) {
    if (trigger.ends_with(".socket"))
      return "--single cannot pass the socket of " + trigger +
             " on; disable it, and let the program listen itself";
  }

  if (service.kill_signal() == 0)
    return "--single does not support its KillSignal=; set that to SIGTERM" + edit;
  const std::string restart_signal = service.setting("RestartKillSignal");
  const int number = restart_signal.empty() ? SIGTERM : signal_number(restart_signal);
  if (number == SIGTERM || number == SIGINT || number == SIGQUIT) return "";
  return "a waiting launcher does not stop on its RestartKillSignal=; set that to SIGTERM, SIGINT or SIGQUIT" +
         edit;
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

std::string Service::setting(std::string_view key) const {
  std::string value;
  for (const UnitSetting& each : settings) {
    if (each.name == key) value = each.value;
  }
  return value;
}

bool Service::is_enabled_setting(std::string_view key) const {
  return codec::means_on(codec::lower_case(setting(key)));
}

std::string Service::type() const {
  if (std::string named = setting("Type"); !named.empty()) return named;
  return setting("BusName").empty() ? "simple" : "dbus";
}

bool Service::needs_launcher() const {
  const std::string own = type();
  return !is_job() || (own != "oneshot" && own != "simple" && own != "exec" && own != "idle");
}

std::optional<std::chrono::seconds> Service::stop_timeout() const {
  std::string span;
  for (const UnitSetting& each : settings) {
    if (each.name == "TimeoutSec" || each.name == "TimeoutStopSec") span = each.value;
  }
  if (span.empty()) span = property("DefaultTimeoutStopUSec");
  return span.find_first_of("123456789") == std::string::npos ? std::nullopt : parse_time_span(span);
}

int Service::kill_signal() const {
  const std::string named = setting("KillSignal");
  return named.empty() ? SIGTERM : signal_number(named);
}

bool Service::shares_privileges(const std::string& command_setting) const {
  const std::string own = commands.at("ExecStart").front().privileges();
  const bool is_start_only = is_enabled_setting("PermissionsStartOnly") && !setting("User").empty();
  return std::ranges::all_of(commands.at(command_setting), [&](const UnitCommand& command) {
    return (is_start_only ? "+" : command.privileges()) == own;
  });
}

void read_commands(Service& service) {
  for (const std::string setting : kCommandSettings) {
    for (UnitCommand& command : service.commands[setting] = commands_of(service.settings, setting)) {
      const auto parts = command.split_launcher();
      if (!parts) continue;

      if (setting == "ExecStart") service.launcher_options = parts->first;
      command = parts->second;
    }
  }
}

std::string ineffective_setting(const Service& service, const RunOptions& options) {
  if (!options.has("single") || !service.needs_launcher()) return "";

  const std::string edit = " with 'systemctl edit " + service.name + "'";
  if (service.setting("ExitType") == "cgroup" && service.type() != "forking")
    return "--single does not support ExitType=cgroup; remove it, or set Type=forking," + edit;
  if (is_set_to_number(service, "FileDescriptorStoreMax"))
    return "--single does not support FileDescriptorStoreMax=; set it to 0" + edit;
  return "";
}

Status check_service(const Service& service, const RunOptions& options, bool is_main) {
  std::string obstacle = obstacle_in_commands(service);
  if (obstacle.empty()) obstacle = obstacle_to_role(service, is_main);
  if (obstacle.empty()) obstacle = obstacle_in_settings(service);
  if (obstacle.empty() && options.has("single") && service.needs_launcher())
    obstacle = obstacle_to_single(service);
  if (obstacle.empty() && options.is_on("forward") && is_main) obstacle = obstacle_to_forward(service);

  if (obstacle.empty()) return Status::ok();
  return {Code::kRefused, "cannot set up " + service.name + ": " + obstacle};
}

}  // namespace dqlite::ctl
