#include "extension/programs/ctl/setup/drop_in.h"

#include <algorithm>
#include <csignal>
#include <cstdlib>
#include <filesystem>

#include "codec/base/text/lists.h"
#include "extension/programs/common/unit_restart.h"

namespace dqlite::ctl {
namespace {

constexpr const char* kMigrationLock = "pre-start";
// Besides the commands, the files of a setup depend on these settings.
constexpr std::string_view kAccountSettings[] = {"User", "Group", "SupplementaryGroups", "UMask",
                                                 "SyslogIdentifier"};
constexpr std::string_view kLifeCycleOfRun[] = {
    "Type",        "PIDFile",    "KillMode",       "KillSignal",
    "SendSIGKILL", "TimeoutSec", "TimeoutStopSec", "PermissionsStartOnly"};

std::string written_command(const UnitCommand& command) {
  return command.prefixes + quote_unit_word(command.program) + command.arguments;
}

std::vector<std::string> written_commands(const std::vector<UnitCommand>& commands) {
  std::vector<std::string> texts;
  std::ranges::transform(commands, std::back_inserter(texts), written_command);
  return texts;
}

// A move gives each step of a stop as much time as systemd does.
std::optional<std::chrono::seconds> stop_timeout_of(const Service& service, size_t steps) {
  constexpr std::chrono::seconds kMinTimeout{1};
  constexpr std::chrono::seconds kMaxTimeout = std::chrono::hours(24);
  const std::optional<std::chrono::seconds> timeout = service.stop_timeout();
  if (!timeout || service.property("SendSIGKILL") == "no") return std::nullopt;
  return std::clamp(*timeout * static_cast<int64_t>(steps), kMinTimeout, kMaxTimeout);
}

// The path keeps its specifiers.
std::string pid_file_of(const Service& service) {
  const std::string path = service.setting("PIDFile");
  const bool is_absolute = path.starts_with('/') || path.starts_with("%t") || path.starts_with("%S");
  return path.empty() || is_absolute ? path : "/run/" + path;
}

// Returns a value of LimitNOFILE= with a higher hard limit, or an empty text if that is high enough. The forwarder uses the hard limit.
// The soft limit stays, because select() fails with a descriptor above 1023.
std::string raised_descriptor_limit(const Service& service) {
  constexpr uint64_t kWantedLimit = 524288;  // systemd's own default
  std::string limits = service.setting("LimitNOFILE");
  if (limits.empty())
    limits = service.property("DefaultLimitNOFILESoft") + ":" + service.property("DefaultLimitNOFILE");

  // A single value is both limits. "infinity" is no number.
  const std::string soft = limits.substr(0, limits.find(':'));
  const std::string hard = limits.substr(limits.find(':') + 1);
  const uint64_t hard_limit = std::strtoull(hard.c_str(), nullptr, 10);
  if (hard_limit == 0 || hard_limit >= kWantedLimit) return "";
  return soft + ":" + std::to_string(kWantedLimit);
}

// Returns the values of a setting that takes a list. An empty assignment resets it.
std::vector<std::string> list_setting(const Service& service, std::string_view name) {
  std::vector<std::string> values;
  for (const UnitSetting& setting : service.settings) {
    if (setting.name != name) continue;

    values.push_back(setting.value);
    if (setting.value.empty()) values.clear();
  }
  return values;
}

// True if SetCredential= provides a value for a credential whose file is missing.
bool has_default_credential(const Service& service, const std::string& id) {
  return std::ranges::any_of(service.settings, [&id](const UnitSetting& setting) {
    return setting.name.starts_with("SetCredential") && setting.value.starts_with(id + ":");
  });
}

// Returns the files that systemd reads when it starts the unit, with their specifiers and wildcards. `-` precedes an optional one.
std::vector<std::string> inputs_of(const Service& service) {
  std::vector<std::string> paths = list_setting(service, "EnvironmentFile");
  for (const char* name : {"LoadCredential", "LoadCredentialEncrypted"}) {
    for (const std::string& value : list_setting(service, name)) {
      const size_t colon = value.find(':');
      const std::string path = colon == std::string::npos ? "" : value.substr(colon + 1);
      if (!path.starts_with('/') && !path.starts_with('%')) continue;

      paths.push_back((has_default_credential(service, value.substr(0, colon)) ? "-" : "") + path);
    }
  }

  constexpr std::string_view kFile = "file:";
  if (const std::string input = service.setting("StandardInput"); input.starts_with(kFile))
    paths.push_back(input.substr(kFile.size()));
  return paths;
}

// systemd counts a restart that the launcher has asked for like one after a crash, so the limit gets room for all that can occur.
UnitSettings raised_start_limit(const Service& service) {
  std::string interval = service.property("DefaultStartLimitIntervalUSec");
  std::string burst = service.property("DefaultStartLimitBurst");
  for (const UnitSetting& setting : service.settings) {
    if (setting.name.starts_with("StartLimitInterval")) interval = setting.value;
    if (setting.name == "StartLimitBurst") burst = setting.value;
  }

  const int64_t starts = std::strtoll(burst.c_str(), nullptr, 10);
  const std::optional<std::chrono::seconds> span = parse_time_span(interval);
  if (starts <= 0) return {};
  if (!span) return {{"StartLimitIntervalSec", "0"}};

  const int64_t restarts = *span / launcher::kUnitRestartInterval + 1;
  return {{"StartLimitBurst", std::to_string(starts + restarts)}};
}

// Returns how the setup treats a unit, if its type does not say so.
std::string role_of(const Service& service) {
  if (service.precedes_service) return "pre-start";
  return service.is_job() && service.type() != "oneshot" ? "job" : "";
}

class DropIn {
 public:
  DropIn(const Setup& setup, const Service& service, const Machine& machine)
      : setup_(setup), service_(service), machine_(machine) {}

  [[nodiscard]] UnitSettings unit_settings() const;
  [[nodiscard]] UnitSettings service_settings() const;
  [[nodiscard]] UnitSettings record() const;

 private:
  [[nodiscard]] bool is_single() const { return setup_.options.has("single"); }
  // True if a launcher is the unit's main process, and runs the program only at times.
  [[nodiscard]] bool has_launcher() const { return is_single() && service_.needs_launcher(); }
  // True if --files may replace a file that systemd has read while the launcher waits.
  [[nodiscard]] bool follows_inputs() const {
    return has_launcher() && !service_.is_job() && setup_.options.is_on("files");
  }
  [[nodiscard]] bool has_inputs() const { return follows_inputs() && !inputs_of(service_).empty(); }
  [[nodiscard]] bool is_run_by_launcher(const std::string& setting) const {
    return has_launcher() && (setting == "ExecStartPost" || setting == "ExecStop") &&
           service_.shares_privileges(setting);
  }
  [[nodiscard]] bool needs_lock(const std::string& setting) const;
  // Returns the number of the launcher's stop commands, plus one for the signal.
  [[nodiscard]] size_t stop_steps() const {
    return 1 + (is_run_by_launcher("ExecStop") ? service_.commands.at("ExecStop").size() : 0);
  }

  // Returns an empty text if the unit's own limit stays.
  [[nodiscard]] std::string descriptor_limit() const {
    const bool has_forwarder =
        has_launcher() && service_.name == setup_.service && setup_.options.is_on("forward");
    return has_forwarder ? raised_descriptor_limit(service_) : "";
  }

  [[nodiscard]] std::vector<std::string> wrapper(const RunOptions& extra) const;
  [[nodiscard]] std::vector<std::string> commands(const std::string& setting) const;
  [[nodiscard]] RunOptions launcher_options() const;
  [[nodiscard]] std::string input_words() const;
  [[nodiscard]] std::string launcher_command() const;
  [[nodiscard]] UnitSettings launcher_settings() const;

  const Setup& setup_;
  const Service& service_;
  const Machine& machine_;
};

// systemd kills whatever the other commands of a server leave running.
bool DropIn::needs_lock(const std::string& setting) const {
  // No run is active before the service has started, so such a job would always be skipped.
  if (service_.precedes_service) return false;

  const bool surrounds_run =
      setting == "ExecCondition" || setting == "ExecStartPre" || setting == "ExecStopPost";
  return is_single() && (service_.is_job() || !surrounds_run);
}

// The service never runs the node, because its sandbox may cut the node off from the other machines.
std::vector<std::string> DropIn::wrapper(const RunOptions& extra) const {
  RunOptions options = setup_.options.for_connections().with(extra);
  options.add("may_host", "0");
  std::vector<std::string> words = launcher_words(machine_, options);
  words.emplace_back("--");
  return words;
}

std::vector<std::string> DropIn::commands(const std::string& setting) const {
  if (setting == "ExecStart" && has_launcher()) return {launcher_command()};
  if (is_run_by_launcher(setting)) return {};

  // These commands use a database that is stored page by page as the plain file that it is.
  const bool is_paged = setup_.options.has("paged");
  if (is_paged && !needs_lock(setting)) return written_commands(service_.commands.at(setting));

  RunOptions options;
  if (is_paged) options.add("paged");
  if (needs_lock(setting)) {
    options.add("if_active", setup_.options.lock_name());
  } else if (setting == "ExecStartPre" || (setting == "ExecStart" && service_.precedes_service)) {
    options.add("single", kMigrationLock);
  } else if (is_single()) {
    options.add("accept_loss", machine_.directory);
  } else {
    options = options.with(setup_.options.for_commands_without_lock());
  }

  std::vector<std::string> values;
  for (const UnitCommand& command : service_.commands.at(setting))
    values.push_back(command.wrapped_in(wrapper(options)));
  return values;
}

RunOptions DropIn::launcher_options() const {
  RunOptions options;
  if (service_.name == setup_.service) {
    options = setup_.options.for_single();
    const std::optional<std::chrono::seconds> timeout = stop_timeout_of(service_, stop_steps());
    if (timeout && !options.has("stop_timeout"))
      options.add("stop_timeout", std::to_string(timeout->count()) + "s");
  } else {
    options.add(service_.is_job() ? "if_active" : "while_active", setup_.options.lock_name());
    if (setup_.options.has("paged")) options.add("paged");
  }
  options.add("unit");
  return options;
}

// Only the launcher can tell which inputs are replicated, because of specifiers, wildcards and links.
std::string DropIn::input_words() const {
  std::vector<std::string> words;
  for (const std::string& directory : setup_.options.file_directories())
    words.push_back("Files=" + with_doubled(with_doubled(directory, '%'), '$'));
  for (const std::string& path : inputs_of(service_)) words.push_back("Input=" + with_doubled(path, '$'));
  return joined_unit_words(words);
}

// extension/programs/run/unit/unit_description.h reads these words.
std::string DropIn::launcher_command() const {
  std::vector<std::string> words = wrapper(launcher_options());
  const std::string type = service_.type();
  const std::string kill_mode = service_.setting("KillMode");
  const std::string notify_access = service_.setting("NotifyAccess");
  if (type == "forking" || type == "notify") words.push_back("Type=" + type);
  if (!kill_mode.empty() && kill_mode != "control-group") words.emplace_back("KillMode=mixed");
  if (type != "notify" && !notify_access.empty() && notify_access != "none")
    words.emplace_back("NotifyAccess=all");
  if (!list_setting(service_, "RuntimeDirectory").empty() &&
      service_.property("RuntimeDirectoryPreserve") == "no")
    words.emplace_back("RuntimeDirectoryPreserve=no");
  if (service_.kill_signal() != SIGTERM)
    words.push_back("KillSignal=" + std::to_string(service_.kill_signal()));

  const std::optional<std::chrono::seconds> timeout = stop_timeout_of(service_, 1);
  const bool has_own_timeout = service_.name == setup_.service && setup_.options.has("stop_timeout");
  if (timeout && (!has_own_timeout || stop_steps() > 1))
    words.push_back("TimeoutStopSec=" + std::to_string(timeout->count()));

  std::string value = service_.commands.at("ExecStart").front().prefixes;
  std::erase(value, ':');
  value += command_value(words);

  if (const std::string path = pid_file_of(service_); !path.empty())
    value += " " + quote_unit_word("PIDFile=" + with_doubled(path, '$'));

  if (has_inputs()) value += " " + input_words();

  for (const std::string setting : {"ExecStart", "ExecStartPost", "ExecStop"}) {
    if (setting != "ExecStart" && !is_run_by_launcher(setting)) continue;
    for (const UnitCommand& command : service_.commands.at(setting))
      value.append(" ")
          .append(setting)
          .append(command.has_prefix('-') ? "=-" : "=")
          .append(command.as_arguments());
  }
  return value;
}

// Only the launcher gets the stop signal. It releases the lock when the program's processes have exited.
UnitSettings DropIn::launcher_settings() const {
  UnitSettings settings{{"PIDFile", ""}, {"KillMode", "mixed"}, {"KillSignal", "SIGTERM"}};
  // A job that is skipped never reports that it is ready.
  if (service_.type() == "forking" || service_.is_job()) settings.push_back({"Type", "simple"});
  if (const std::string path = pid_file_of(service_); !path.empty())
    settings.push_back({"Environment", quote_unit_word("PIDFILE=" + path)});

  const std::optional<std::chrono::seconds> timeout = stop_timeout_of(service_, stop_steps());
  if (timeout && stop_steps() > 1) settings.push_back({"TimeoutStopSec", std::to_string(timeout->count())});
  if (const std::string limit = descriptor_limit(); !limit.empty())
    settings.push_back({"LimitNOFILE", limit});
  if (!has_inputs()) return settings;

  // With RemainAfterExit=, systemd restarts nothing after a success.
  const std::string status = std::to_string(launcher::kUnitRestartStatus);
  settings.insert(settings.end(), {{"RestartForceExitStatus", status}, {"SuccessExitStatus", status}});
  if (service_.is_enabled_setting("RemainAfterExit")) settings.push_back({"RemainAfterExit", "no"});
  return settings;
}

// Not Requires=, with which a restart of the node would also restart the service.
UnitSettings DropIn::unit_settings() const {
  UnitSettings settings{{"Wants", setup_.node_unit()}, {"After", setup_.node_unit()}};
  if (has_inputs()) std::ranges::copy(raised_start_limit(service_), std::back_inserter(settings));
  return settings;
}

UnitSettings DropIn::service_settings() const {
  UnitSettings settings;
  for (const std::string name : kCommandSettings) {
    // A command that the unit gets later must not run without the lock.
    if (!service_.commands.at(name).empty() || needs_lock(name)) settings.push_back({name, ""});
    // It has no more privileges than the service, whose variables it gets.
    if (name == "ExecCondition")
      settings.push_back(
          {name, "-" + command_value({machine_.ctl_path(), "setup", "--compare", setup_.service})});
    for (const std::string& value : commands(name)) settings.push_back({name, value});
  }

  // Otherwise the journal would name dqlite-run.
  const std::string program =
      std::filesystem::path(service_.commands.at("ExecStart").front().program).filename();
  if (service_.setting("SyslogIdentifier").empty()) settings.push_back({"SyslogIdentifier", program});

  // The library kills a program whose driver would hide a failed commit, and a script reports that with 137. A job must not be repeated, and
  // older versions of systemd refuse this setting with Type=oneshot.
  if (!service_.is_job()) settings.push_back({"RestartForceExitStatus", "SIGKILL 137"});

  std::ranges::copy(node_access_settings(setup_), std::back_inserter(settings));
  if (has_launcher()) std::ranges::copy(launcher_settings(), std::back_inserter(settings));
  return settings;
}

// Has the unit's own settings, with a line even for those that it lacks, unless they are commands.
UnitSettings DropIn::record() const {
  UnitSettings record;
  for (const std::string name : kCommandSettings) {
    for (const std::string& value : written_commands(service_.commands.at(name)))
      record.push_back({name, value});
  }

  std::vector<std::string_view> names(std::begin(kAccountSettings), std::end(kAccountSettings));
  if (is_single()) names.insert(names.end(), std::begin(kLifeCycleOfRun), std::end(kLifeCycleOfRun));
  if (!descriptor_limit().empty()) names.emplace_back("LimitNOFILE");
  if (has_launcher())
    names.insert(names.end(), {"NotifyAccess", "RuntimeDirectory", "RuntimeDirectoryPreserve"});
  if (has_inputs())
    names.insert(names.end(),
                 {"StartLimitBurst", "StartLimitInterval", "StartLimitIntervalSec", "RemainAfterExit"});
  std::string values;
  for (const std::string_view name : names)
    base::append_item(values, quote_unit_word(std::string(name) + "=" + service_.setting(name)), " ");
  record.push_back({"Settings", values});

  if (const std::string role = role_of(service_); !role.empty()) record.push_back({"Role", role});
  if (follows_inputs()) record.push_back({"Inputs", joined_unit_words(inputs_of(service_))});
  return record;
}

}  // namespace

std::string drop_in_text(const Setup& setup, const Service& service, const Machine& machine) {
  const DropIn drop_in(setup, service, machine);
  return formatted(
      "{}# Run that command again after the service's own commands have "
      "changed.\n[Unit]\n{}\n[Service]\n{}\n[{}]\n{}",
      file_heading(setup), settings_text(drop_in.unit_settings()), settings_text(drop_in.service_settings()),
      kRecordSection, settings_text(drop_in.record()));
}

bool has_record(const std::string& drop_in) {
  return !settings_of_section(drop_in, kRecordSection).empty();
}

std::string changed_setting(const std::string& drop_in, const Service& service) {
  const UnitSettings record = settings_of_section(drop_in, kRecordSection);
  for (const auto& [name, commands] : service.commands) {
    std::vector<std::string> recorded;
    for (const UnitSetting& setting : record) {
      if (setting.name == name) recorded.push_back(setting.value);
    }
    if (recorded != written_commands(commands)) return name;
  }

  const Service recorded{.name = service.name, .settings = record};
  for (const std::string& word : split_unit_words(recorded.setting("Settings"))) {
    std::string name = word.substr(0, word.find('='));
    if (word != name + "=" + service.setting(name)) return name;
  }

  const std::string role = recorded.setting("Role");
  if (role != role_of(service)) return role == "job" || role_of(service) == "job" ? "TriggeredBy" : "Before";

  const bool has_inputs = std::ranges::contains(record, "Inputs", &UnitSetting::name);
  if (has_inputs && recorded.setting("Inputs") != joined_unit_words(inputs_of(service)))
    return "EnvironmentFile= or LoadCredential";
  return "";
}

}  // namespace dqlite::ctl
