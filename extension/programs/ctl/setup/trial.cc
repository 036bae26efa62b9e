#include "extension/programs/ctl/setup/trial.h"

#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <csignal>
#include <cstring>

#include "extension/programs/ctl/setup/setup_files.h"
#include "extension/programs/ctl/setup/systemd.h"
#include "extension/programs/ctl/table.h"
#include "extension/programs/ctl/wording.h"

namespace dqlite::ctl {
namespace {

constexpr const char* kTrialOutput = "/run/dqlite-setup.log";
// A node imports nothing from a directory with this ending (vfs/sqlite/unreplicated_files.h).
constexpr const char* kScratchName = "/.dqlite-trial.part";

// The beginnings of the settings that control a service's life cycle, or claim something that the running service has.
constexpr std::string_view kLifeCycleSettings[] = {"BusName",
                                                   "ExecCondition",
                                                   "ExecReload",
                                                   "ExecStart",
                                                   "ExecStop",
                                                   "ExitType",
                                                   "FailureAction",
                                                   "FileDescriptorStore",
                                                   "Kill",
                                                   "NotifyAccess",
                                                   "OpenFile",
                                                   "PIDFile",
                                                   "RebootArgument",
                                                   "Reload",
                                                   "RemainAfterExit",
                                                   "Restart",
                                                   "RuntimeMaxSec",
                                                   "Sockets",
                                                   "Standard",
                                                   "StartLimit",
                                                   "Success",
                                                   "Timeout",
                                                   "TTY",
                                                   "Type",
                                                   "USBFunction",
                                                   "Utmp",
                                                   "Watchdog"};

// A directory with the owner and the mode of its parent, which is removed with its contents.
class ScratchDirectory {
 public:
  explicit ScratchDirectory(const std::string& parent) : parent_(parent), path_(parent + kScratchName) {}
  ~ScratchDirectory() { remove(); }
  ScratchDirectory(const ScratchDirectory&) = delete;
  ScratchDirectory& operator=(const ScratchDirectory&) = delete;

  [[nodiscard]] const std::string& path() const { return path_; }

  [[nodiscard]] Status create() const {
    remove();  // a killed setup may have left it

    struct stat parent {};
    const mode_t mask = ::umask(0);
    const bool is_created = ::stat(parent_.c_str(), &parent) == 0 &&
                            ::mkdir(path_.c_str(), parent.st_mode) == 0 &&
                            ::lchown(path_.c_str(), parent.st_uid, parent.st_gid) == 0;
    ::umask(mask);
    if (is_created) return Status::ok();
    return {Code::kRefused, "cannot write to " + parent_ + ": " + std::strerror(errno)};
  }

 private:
  void remove() const {
    std::error_code ignored;
    std::filesystem::remove_all(path_, ignored);
  }

  const std::string parent_;
  const std::string path_;
};

// Expands the specifiers that would give the name of the trial's unit. That unit has the service's instance.
std::string with_service_names(const std::string& value, const std::string& service) {
  const std::string stem = service.substr(0, service.rfind('.'));
  const std::string prefix = stem.substr(0, stem.find('@'));
  std::string unescaped_prefix = prefix;
  std::ranges::replace(unescaped_prefix, '-', '/');
  const std::string last_part = prefix.substr(prefix.rfind('-') + 1);
  const std::map<char, std::string> names{{'n', service},          {'N', stem},      {'p', prefix},
                                          {'P', unescaped_prefix}, {'j', last_part}, {'J', last_part}};

  std::string expanded;
  for (size_t index = 0; index < value.size(); index++) {
    if (value[index] != '%') {
      expanded += value[index];
      continue;
    }
    const auto name = names.find(value[++index]);
    expanded += name != names.end() ? name->second : value.substr(index - 1, 2);
  }
  return expanded;
}

std::string explain_trial_failure(const std::string& unit) {
  std::string output = as_error_lines(read_text_file(kTrialOutput).value_or(""));
  std::map<std::string, std::string> properties = unit_properties(unit);
  if (properties["Result"] == "exit-code" && !output.empty()) return output;

  const bool was_filtered = properties["ExecMainStatus"] == std::to_string(SIGSYS);
  const std::string hint = "its SystemCallFilter= has killed the process; allow at least @system-service";
  return output + (was_filtered ? as_error_lines(hint) : journal_lines(unit));
}

// Runs the commands in the settings as a unit that looks like `service` to its specifiers. Returns their output.
Result<std::string> run_trial_unit(const std::string& service, UnitSettings settings,
                                   const std::string& failure) {
  const size_t instance = std::min(service.find('@'), service.rfind('.'));
  const std::string unit = "dqlite-trial" + service.substr(instance);
  for (UnitSetting& setting : settings) setting.value = with_service_names(setting.value, service);
  settings.insert(settings.end(), {{"Type", "oneshot"},
                                   {"TimeoutStartSec", "2min"},
                                   {"RuntimeDirectoryPreserve", "yes"},
                                   {"StandardOutput", std::string("append:") + kTrialOutput}});

  const SetupFile file{"/run/systemd/system/" + unit, "[Service]\n" + settings_text(settings)};
  DQLITE_TRY(install_file(file));
  DQLITE_TRY(install_file({kTrialOutput, "", 0}));

  Status outcome = systemctl({"start"}, {unit}).status();
  if (!outcome.is_ok()) outcome = {Code::kRefused, failure + explain_trial_failure(unit)};
  std::string output = read_text_file(kTrialOutput).value_or("");

  (void)systemctl({"reset-failed"}, {unit});
  ::unlink(file.path.c_str());
  ::unlink(kTrialOutput);
  DQLITE_TRY(outcome);
  return output;
}

// A running node has the ports already, and would refuse other options for its own directory.
Status try_node(const Setup& setup, const Service& service, const Machine& machine, NodeStart start,
                const RunOptions& scratch) {
  RunOptions options = setup.options;
  if (start != NodeStart::kWithOwnData) options = options.without({"paged"}).with(scratch);
  if (start == NodeStart::kAsBefore)
    options = options.without({"listen", "advertise", "http", "join", "role", "remove_after", "archive",
                               "restore", "restore_from"});
  options.add("check");

  UnitSettings settings = node_settings(service, machine);
  settings.push_back({"ExecStart", command_value(launcher_words(machine, options))});
  return run_trial_unit(service.name, settings,
                        "the node would not start as the user " + machine.account.user + ":")
      .status();
}

// Runs the `commands`, which are values of ExecStart=, with the service's own settings. Returns their output.
Result<std::string> run_as_service(const Service& service, const std::vector<std::string>& commands) {
  UnitSettings settings = service.settings;
  std::erase_if(settings, [](const UnitSetting& setting) {
    return std::ranges::any_of(kLifeCycleSettings,
                               [&](std::string_view start) { return setting.name.starts_with(start); });
  });

  for (const std::string& command : commands) settings.push_back({"ExecStart", command});
  return run_trial_unit(service.name, settings,
                        service.name + " would not work under dqlite-run with its settings:");
}

std::string ctl_path(const Machine& machine) {
  return std::filesystem::path(machine.launcher).replace_filename("dqlite-ctl");
}

Status try_service(const Setup& setup, const Service& service, const Machine& machine,
                   const RunOptions& scratch) {
  std::vector<std::string> commands;
  for (const char* name : kCommandSettings) {
    for (const UnitCommand& command : service.commands.at(name)) {
      if (!setup.options.has("allow_unreplicated") && !setup.options.has("paged"))
        commands.push_back(command.wrapped_in({machine.launcher, "--check", "--"}));
    }
  }

  // This uses every part of dqlite-run: the launcher, a node, and a guest of that node.
  RunOptions options = scratch;
  options.add("single");
  std::vector<std::string> words = launcher_words(machine, options);
  words.insert(words.end(), {"--", ctl_path(machine), "sql", "CREATE TABLE trial(x)"});
  commands.push_back(command_value(words));
  return run_as_service(service, commands).status();
}

// Returns the warnings. This is a trial of its own, because the warnings of the other trials concern the scratch database.
Result<std::vector<std::string>> try_files(const Setup& setup, const Service& service, const Machine& machine,
                                           const RunOptions& scratch) {
  constexpr std::string_view kPrefix = "dqlite-run: warning: ";
  std::vector<std::string> warnings;
  if (!setup.options.has("files")) return warnings;

  std::vector<std::string> words =
      launcher_words(machine, setup.options.for_single().without({"paged"}).with(scratch));
  words.insert(words.end(), {"--check", "--", ctl_path(machine)});
  DQLITE_TRY_VALUE(const std::string output, run_as_service(service, {command_value(words)}));

  for (const std::string& line : parts_of(output, "\n")) {
    if (line.starts_with(kPrefix)) warnings.push_back(line.substr(kPrefix.size()));
  }

  // Because the trial uses the scratch database, it takes the real databases for ordinary files, whose size is limited.
  for (const std::string& database : ServiceData(setup.options).databases())
    std::erase_if(warnings, [&](const std::string& line) { return line.starts_with(database + " "); });
  return warnings;
}

}  // namespace

Result<std::vector<std::string>> run_trials(const Setup& setup, const Service& service,
                                            const Machine& machine, NodeStart start) {
  const ScratchDirectory directory(machine.directory);
  DQLITE_TRY(directory.create());

  const std::string name = ServiceData(setup.options).file_name();
  RunOptions scratch;
  scratch.add("database", directory.path() + "/" + (name.empty() ? "trial.db" : name));

  DQLITE_TRY(try_node(setup, service, machine, start, scratch));
  DQLITE_TRY(try_service(setup, service, machine, scratch));
  return try_files(setup, service, machine, scratch);
}

}  // namespace dqlite::ctl
