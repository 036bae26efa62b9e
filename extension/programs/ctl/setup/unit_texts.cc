#include "extension/programs/ctl/setup/unit_texts.h"

#include <algorithm>

#include "codec/file_store.h"

namespace dqlite::ctl {
namespace {

constexpr const char* kRecordSection = "X-Setup";  // systemd ignores sections that begin with X-
constexpr const char* kMigrationLock = "pre-start";

// Returns "wiki" for "wiki.service", and "app-blue" for "app@blue.service".
std::string short_name_of(const std::string& service) {
  std::string name = service.substr(0, service.rfind('.'));
  std::ranges::replace_if(
      name, [](char c) { return c == '@' || c == '\\'; }, '-');
  return name;
}

std::string file_heading(const Setup& setup) {
  return "# Written by 'dqlite-ctl setup " + setup.service +
         "', which replaces this file, or removes it with --undo.\n";
}

bool is_system_directory(const std::string& directory) {
  const std::string path = directory + "/";
  return path.starts_with("/etc/") || path.starts_with("/usr/") || path.starts_with("/boot/");
}

RunOptions node_options(const Setup& setup, const Machine& machine) {
  RunOptions options = setup.options.for_node();
  if (options.needs_key()) options.add("tls", setup.key_path());
  if (!options.has("log")) options.add("log", "stderr");

  if (setup.options.has("paged")) {
    // The node must not adopt the service's file.
    options = options.without({"database"});
    options.add("database", machine.directory + "/" + codec::file_store_name(setup.options.lock_name()));
    return options;
  }

  const bool selects_directory = options.value("database").ends_with('/') || options.has("subdirectories");
  if (selects_directory) options.add("import");
  return options;
}

// A move gives the program as much time to exit as systemd does.
RunOptions single_options(const Setup& setup, const Service& service) {
  constexpr std::chrono::seconds kMinTimeout{1};
  constexpr std::chrono::seconds kMaxTimeout = std::chrono::hours(24);
  RunOptions options = setup.options.for_single();
  const std::optional<std::chrono::seconds> timeout = parse_time_span(service.property("TimeoutStopUSec"));
  if (options.has("single") && !options.has("stop_timeout") && timeout)
    options.add("stop_timeout", std::to_string(std::clamp(*timeout, kMinTimeout, kMaxTimeout).count()) + "s");
  return options;
}

// The service never runs the node, because its sandbox may cut the node off from the other machines.
RunOptions command_options(const Setup& setup, const Service& service, const std::string& setting) {
  RunOptions options = setup.options.for_connections();
  options.add("may_host", "0");
  if (setting == "ExecStartPre") options.add("single", kMigrationLock);
  if (setting == "ExecStart") return options.with(single_options(setup, service));
  return options;
}

}  // namespace

std::string Setup::node_unit() const {
  return "dqlite-" + short_name_of(service) + ".service";
}

std::string Setup::node_unit_path() const {
  return std::string(kUnitDirectory) + "/" + node_unit();
}

std::string Setup::drop_in_path() const {
  return std::string(kUnitDirectory) + "/" + service + ".d/" + kDropInName;
}

std::string Setup::key_path() const {
  return "/etc/dqlite/" + short_name_of(service) + ".key";
}

UnitSettings node_settings(const Service& service, const Machine& machine) {
  UnitSettings settings{{"User", machine.account.user},
                        {"Group", machine.account.group},
                        {"SupplementaryGroups", service.property("SupplementaryGroups")},
                        {"UMask", service.property("UMask")},
                        {"NoNewPrivileges", "yes"},
                        {"ProtectControlGroups", "yes"},
                        {"ProtectSystem", is_system_directory(machine.directory) ? "" : "full"}};
  std::erase_if(settings, [](const UnitSetting& setting) { return setting.value.empty(); });
  if (machine.account.uid != 0) settings.push_back({"CapabilityBoundingSet", ""});
  return settings;
}

std::string node_unit_text(const Setup& setup, const Service& service, const Machine& machine) {
  std::string options;
  for (const std::string& word : setup.options.words())
    options += (options.empty() ? "" : " ") + quote_unit_word(word);

  std::string text = file_heading(setup) + "[Unit]\n";
  text += settings_text({{"Description", "Database node of " + setup.service},
                         {"Wants", "network-online.target"},
                         {"After", "network-online.target"},
                         {"RequiresMountsFor", quote_unit_word(with_doubled(machine.directory, '%'))},
                         {"StartLimitIntervalSec", "0"}});

  text += "\n[Service]\n# The unit has started when the node is ready, which may need the other machines.\n";
  text += settings_text({{"Type", "notify"},
                         {"TimeoutStartSec", "infinity"},
                         {"ExecStart", command_value(launcher_words(machine, node_options(setup, machine)))},
                         {"Restart", "always"},
                         {"RestartSec", "1"}});
  text += settings_text(node_settings(service, machine));

  text += "\n[Install]\nWantedBy=multi-user.target\n\n[" + std::string(kRecordSection) + "]\n";
  text += settings_text(
      {{"Service", setup.service}, {"Options", options}, {"FirstMachine", setup.first_machine}});
  if (!setup.kept_suffix.empty()) text += settings_text({{"KeptSuffix", setup.kept_suffix}});
  return text;
}

std::string drop_in_text(const Setup& setup, const Service& service, const Machine& machine) {
  UnitSettings settings;
  for (const char* name : kCommandSettings) {
    // The other commands use a database that is stored page by page as the plain file that it is.
    if (setup.options.has("paged") && std::string_view(name) != "ExecStart") continue;

    std::vector<std::string> wrapper = launcher_words(machine, command_options(setup, service, name));
    wrapper.emplace_back("--");

    const std::vector<UnitCommand>& commands = service.commands.at(name);
    if (!commands.empty()) settings.push_back({name, ""});
    for (const UnitCommand& command : commands) settings.push_back({name, command.wrapped_in(wrapper)});
  }

  // Only the launcher gets the stop signal. It releases the lock when the program's processes have exited.
  if (setup.options.has("single")) settings.push_back({"KillMode", "mixed"});

  // Not Requires=, with which a restart of the node would also restart the service.
  return file_heading(setup) +
         "# Run that command again after the service's own commands have changed.\n[Unit]\n" +
         settings_text({{"Wants", setup.node_unit()}, {"After", setup.node_unit()}}) + "\n[Service]\n" +
         settings_text(settings);
}

std::optional<Setup> setup_in(const std::string& text) {
  std::map<std::string, std::string> record;
  for (const UnitSetting& setting : settings_of_section(text, kRecordSection))
    record[setting.name] = setting.value;

  Setup setup{.service = record["Service"],
              .first_machine = record["FirstMachine"],
              .kept_suffix = record["KeptSuffix"]};
  for (const std::string& word : split_unit_words(record["Options"])) setup.options.add_word(word);
  if (setup.service.empty() || !setup.options.has("database")) return std::nullopt;
  return setup;
}

std::vector<std::string> launcher_words(const Machine& machine, const RunOptions& options) {
  std::vector<std::string> words = options.words();
  words.insert(words.begin(), machine.launcher);
  return words;
}

std::string settings_text(const UnitSettings& settings) {
  std::string text;
  for (const UnitSetting& setting : settings) text += setting.name + "=" + setting.value + "\n";
  return text;
}

}  // namespace dqlite::ctl
