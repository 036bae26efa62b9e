#include "extension/programs/ctl/setup/record/unit_texts.h"

#include <algorithm>

#include "codec/base/text/quoting.h"
#include "codec/file_store.h"

namespace dqlite::ctl {
namespace {

// Returns "wiki" for "wiki.service", and "app-blue" for "app@blue.service".
std::string short_name_of(const std::string& service) {
  std::string name = service.substr(0, service.rfind('.'));
  std::ranges::replace_if(
      name, [](char c) { return c == '@' || c == '\\'; }, '-');
  return name;
}

bool is_system_directory(const std::string& directory) {
  const std::string path = directory + "/";
  return path.starts_with("/etc/") || path.starts_with("/usr/") || path.starts_with("/boot/");
}

RunOptions node_options(const Setup& setup, const Machine& machine) {
  RunOptions options = setup.options.for_node().without(setup.options.erased());
  if (setup.shares_environment) options.add("may_host", "1");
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

// A network file system must stay mounted until the node has made its last upload. The node does not require it, so that it also
// starts while the server is down.
std::string units_before_node(const Setup& setup) {
  std::string units = "network-online.target";
  const std::string archive = setup.options.value("archive");
  if (!archive.starts_with('/')) return units;

  for (const std::string& mount : mount_units_of(archive)) units += " " + mount;
  return units + " remote-fs.target";
}

UnitSettings record_of(const Setup& setup) {
  UnitSettings record{{"Service", setup.service},
                      {"FurtherUnits", joined_unit_words(setup.further_units)},
                      {"Options", joined_unit_words(setup.options.words())},
                      {"FirstMachine", setup.first_machine},
                      {"KeptSuffix", setup.kept_suffix},
                      {"Ports", joined_unit_words(setup.ports)},
                      {"SharesEnvironment", setup.shares_environment ? "yes" : ""}};
  std::erase_if(record, [](const UnitSetting& setting) { return setting.value.empty(); });
  for (const std::string& line : setup.layout) record.push_back({"Layout", line});
  return record;
}

}  // namespace

std::string Setup::node_unit() const {
  return "dqlite-" + short_name_of(service) + ".service";
}

std::string Setup::node_unit_path() const {
  return std::string(kUnitDirectory) + "/" + node_unit();
}

std::string Setup::order_unit() const {
  return "dqlite-" + short_name_of(service) + ".order.service";
}

std::string Setup::order_unit_path() const {
  return std::string(kUnitDirectory) + "/" + order_unit();
}

std::vector<std::string> Setup::units() const {
  std::vector<std::string> all = further_units;
  all.insert(all.begin(), service);
  return all;
}

std::vector<std::string> Setup::file_paths() const {
  std::vector<std::string> paths;
  std::ranges::transform(units(), std::back_inserter(paths), drop_in_path);
  paths.insert(paths.end(), {key_path(), sysctl_path(), order_unit_path(), node_unit_path()});
  return paths;
}

std::optional<Setup> setup_of_unit(const std::vector<Setup>& setups, const std::string& unit) {
  for (const Setup& setup : setups) {
    if (std::ranges::contains(setup.units(), unit)) return setup;
  }
  return std::nullopt;
}

std::string drop_in_path(const std::string& unit) {
  return std::string(kUnitDirectory) + "/" + unit + ".d/" + kDropInName;
}

std::string stop_note_unit(const std::string& unit) {
  return "dqlite-" + short_name_of(unit) + ".stopped.service";
}

std::string Setup::key_path() const {
  return "/etc/dqlite/" + short_name_of(service) + ".key";
}

// The name sorts first, so that it never overrides a limit which the administrator sets later.
std::string Setup::sysctl_path() const {
  return std::string(kSysctlDirectory) + "/00-dqlite-" + short_name_of(service) + ".conf";
}

std::string Setup::default_node_directory() const {
  return "/var/lib/dqlite/" + short_name_of(service);
}

UnitSettings node_access_settings(const Setup& setup) {
  if (!setup.options.has("node_directory")) return {};
  return {{"ReadWritePaths", quote_unit_word(with_doubled(setup.options.value("node_directory"), '%'))}};
}

UnitSettings node_settings(const Setup& setup, const Service& service, const Machine& machine) {
  UnitSettings settings{{"User", machine.account.user},
                        {"Group", machine.account.group},
                        {"SupplementaryGroups", service.property("SupplementaryGroups")},
                        {"UMask", service.property("UMask")},
                        {"NoNewPrivileges", "yes"},
                        {"ProtectControlGroups", "yes"},
                        {"ProtectSystem", is_system_directory(machine.directory) ? "" : "full"}};
  std::erase_if(settings, [](const UnitSetting& setting) { return setting.value.empty(); });
  if (machine.account.uid != 0) settings.push_back({"CapabilityBoundingSet", ""});

  for (const UnitSetting& setting : service.settings) {
    if (setup.shares_environment && setting.name.starts_with("Environment"))
      settings.push_back({setting.name, with_service_names(setting.value, service.name)});
  }
  if (const RunOptions::Words erased = setup.options.erased(); !erased.empty())
    settings.push_back({"Environment", quote_unit_word("DQLITE_RUN_UNSET=" + joined_unit_words(erased))});
  return settings;
}

std::string node_unit_text(const Setup& setup, const Service& service, const Machine& machine) {
  std::string text = file_heading(setup) + "[Unit]\n";
  text += settings_text({{"Description", "Database node of " + setup.service},
                         {"Wants", "network-online.target " + setup.order_unit()},
                         {"After", units_before_node(setup)},
                         {"RequiresMountsFor", quote_unit_word(with_doubled(machine.directory, '%'))},
                         {"StartLimitIntervalSec", "0"}});

  text += "\n[Service]\n# The unit has started when the node is ready, which may need the other machines.\n";
  text += settings_text({{"Type", "notify"},
                         {"TimeoutStartSec", "infinity"},
                         {"ExecStart", command_value(launcher_words(machine, node_options(setup, machine)))},
                         {"Restart", "always"},
                         {"RestartSec", "1"}});
  text += settings_text(node_settings(setup, service, machine));

  return text + "\n[Install]\nWantedBy=multi-user.target\n" + record_text(setup);
}

// The commands need root, so they cannot be in the node's unit, which may have the service's variables. With Type=oneshot, a stop
// during the start would skip ExecStop=. Their failure must not leave a failed unit behind, as it would after a downgrade.
std::string order_unit_text(const Setup& setup, const Machine& machine) {
  const std::string command =
      "-" + command_value({machine.ctl_path(), "setup", "--follow-node", setup.service});
  return file_heading(setup) + "[Unit]\n" +
         settings_text({{"Description", "Order of " + setup.service + " and its node"},
                        {"PartOf", setup.node_unit()},
                        {"After", setup.node_unit()},
                        {"StartLimitIntervalSec", "0"}}) +
         "\n[Service]\n" +
         settings_text({{"RemainAfterExit", "yes"}, {"ExecStart", command}, {"ExecStop", command}});
}

std::string record_text(const Setup& setup) {
  return "\n[" + std::string(kRecordSection) + "]\n" + settings_text(record_of(setup));
}

std::optional<Setup> setup_in(const std::string& text) {
  std::map<std::string, std::string> record;
  std::vector<std::string> layout;
  for (const UnitSetting& setting : settings_of_section(text, kRecordSection)) {
    record[setting.name] = setting.value;
    if (setting.name == "Layout") layout.push_back(setting.value);
  }

  Setup setup{.service = record["Service"],
              .first_machine = record["FirstMachine"],
              .kept_suffix = record["KeptSuffix"],
              .further_units = split_unit_words(record["FurtherUnits"]),
              .layout = layout,
              .ports = split_unit_words(record["Ports"]),
              .shares_environment = record.contains("SharesEnvironment")};
  for (const std::string& word : split_unit_words(record["Options"])) setup.options.add_word(word);
  if (setup.service.empty() || !setup.options.has("database")) return std::nullopt;
  return setup;
}

std::vector<std::string> launcher_words(const Machine& machine, const RunOptions& options) {
  std::vector<std::string> words = options.words();
  words.insert(words.begin(), machine.launcher);
  return words;
}

std::string file_heading(const Setup& setup) {
  return "# Written by 'dqlite-ctl setup " + setup.service +
         "', which replaces this file, or removes it with --undo.\n";
}

std::string without_record(const std::string& text) {
  return text.substr(0, text.find("\n[" + std::string(kRecordSection) + "]\n"));
}

std::string settings_text(const UnitSettings& settings) {
  std::string text;
  for (const UnitSetting& setting : settings) text += setting.name + "=" + setting.value + "\n";
  return text;
}

std::string journal_command(const std::string& unit) {
  return "sudo journalctl -u " + base::shell_word(unit);
}

}  // namespace dqlite::ctl
