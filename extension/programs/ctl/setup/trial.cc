#include "extension/programs/ctl/setup/trial.h"

#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <fstream>
#include <thread>

#include "codec/base/io/file_error.h"
#include "codec/base/io/node_names.h"
#include "codec/base/io/small_file.h"
#include "codec/base/text/lists.h"
#include "codec/options/parameters.h"
#include "codec/options/settings.h"
#include "extension/programs/ctl/setup/listed_machines.h"
#include "extension/programs/ctl/setup/local_processes.h"
#include "extension/programs/ctl/setup/record/setup_files.h"
#include "extension/programs/ctl/setup/systemd.h"
#include "extension/programs/ctl/setup/trial_verdict.h"
#include "extension/programs/ctl/terminal/terminal.h"
#include "extension/programs/run/single/single_options.h"

namespace dqlite::ctl {
namespace {

using launcher::HealthResult;

constexpr const char* kTrialOutput = "/run/dqlite-setup.log";
// A launcher waits without a limit for an obstacle to end, so only these times make such a trial fail. The longer one is for the trials that
// examine real data.
constexpr const char* kScratchTrialTime = "30s";
constexpr const char* kDataTrialTime = "2min";

constexpr std::chrono::seconds kHealthAnswerTime{10};
constexpr std::chrono::milliseconds kHealthAnswerInterval{20};
// A program that has just started may open its ports one after another, or answer before it has its routes.
constexpr std::chrono::seconds kHealthRetryTime{3};
constexpr std::chrono::milliseconds kHealthRetryInterval{500};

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
  explicit ScratchDirectory(const std::string& parent)
      : parent_(parent), path_(parent + base::kTrialDirectory) {}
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
    return {Code::kRefused, base::file_failure_text("write to", parent_, errno)};
  }

 private:
  void remove() const {
    std::error_code ignored;
    std::filesystem::remove_all(path_, ignored);
  }

  const std::string parent_;
  const std::string path_;
};

// Runs the commands in the settings as a unit that looks like `service` to its specifiers, with its instance. Returns their output.
Result<std::string> run_trial_unit(const std::string& service, UnitSettings settings,
                                   const std::string& failure, const char* time_limit) {
  const size_t instance = std::min(service.find('@'), service.rfind('.'));
  const std::string unit = "dqlite-trial" + service.substr(instance);
  for (UnitSetting& setting : settings) setting.value = with_service_names(setting.value, service);
  settings.insert(settings.end(), {{"Type", "oneshot"},
                                   {"TimeoutStartSec", time_limit},
                                   {"TimeoutStopSec", "5s"},
                                   {"RuntimeDirectoryPreserve", "yes"},
                                   {"StandardOutput", std::string("append:") + kTrialOutput}});

  const SetupFile file{"/run/systemd/system/" + unit, "[Service]\n" + settings_text(settings)};
  DQLITE_TRY(install_file(file));
  DQLITE_TRY(install_file({kTrialOutput, "", 0}));

  Status outcome = systemctl({"start"}, {unit}).status();
  std::string output = base::read_text_file(kTrialOutput).value_or("");
  if (!outcome.is_ok()) {
    const Service failed{unit, unit_properties(unit)};
    outcome = {Code::kRefused,
               failure + explain_trial_failure(failed, as_error_lines(output), journal_lines(unit))};
  }

  (void)systemctl({"reset-failed"}, {unit});
  ::unlink(file.path.c_str());
  ::unlink(kTrialOutput);
  DQLITE_TRY(outcome);
  return output;
}

// A service that was set up by hand has variables with which a scratch node would take the real one's address and archive.
UnitSetting without_node_variables() {
  std::string names = "DQLITE_DATABASE DQLITE_IMPORT DQLITE_NODE_DIRECTORY";
  for (const parameter::Declaration* declared : parameter::kAll)
    names += " " + codec::variable_of(declared->name);
  return {"UnsetEnvironment", names};
}

// A running node has the ports already, and would refuse other options for its own directory.
Status try_node(const Setup& setup, const Service& service, const Machine& machine, NodeStart start,
                const RunOptions& scratch) {
  RunOptions options = setup.options.without(setup.options.erased());
  if (start != NodeStart::kWithOwnData) options = options.without({"paged", "node_directory"}).with(scratch);
  if (!options.has("single"))
    options = options.without({"accept_loss"});  // its paths are not beside the scratch database
  const bool has_running_node = start == NodeStart::kAsBefore || start == NodeStart::kWithOtherArchive;
  if (has_running_node)
    options = options.without({"listen", "advertise", "http", "join", "role", "restore", "restore_from"});
  // A node starts although its usual archive is unreachable, but refuses a new one that it cannot open.
  if (start == NodeStart::kAsBefore) options = options.without({"archive"});
  if (start == NodeStart::kWithOtherArchive)
    options.add("restore", "none");  // the archive may have this cluster's data
  options.add("check");
  // The key of the setup is written only after the trials. A check serves nobody.
  if (options.needs_key()) options.add("tls", "off");
  if (setup.shares_environment) options.add("may_host", "1");

  UnitSettings settings = node_settings(setup, service, machine);
  if (has_running_node) settings.push_back(without_node_variables());
  settings.push_back({"ExecStart", command_value(launcher_words(machine, options))});
  return run_trial_unit(service.name, settings,
                        "the node would not start as the user " + machine.account.user + ":", kDataTrialTime)
      .status();
}

// Runs the `commands`, which are values of ExecStart=, with the service's own settings. Returns their output.
Result<std::string> run_as_service(const Service& service, const std::vector<std::string>& commands,
                                   const UnitSettings& added = {without_node_variables()},
                                   const char* time_limit = kScratchTrialTime) {
  UnitSettings settings = service.settings;
  std::erase_if(settings, [](const UnitSetting& setting) {
    return std::ranges::any_of(kLifeCycleSettings,
                               [&](std::string_view start) { return setting.name.starts_with(start); });
  });

  settings.insert(settings.end(), added.begin(), added.end());
  for (const std::string& command : commands) settings.push_back({"ExecStart", command});
  return run_trial_unit(service.name, settings,
                        service.name + " would not work under dqlite-run with its settings:", time_limit);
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
  options.add("files", launcher::kOffValue);
  std::vector<std::string> words = launcher_words(machine, options);
  words.insert(words.end(), {"--", machine.ctl_path(), "sql", "CREATE TABLE IF NOT EXISTS trial(x)"});
  commands.push_back(command_value(words));
  return run_as_service(service, commands).status();
}

// A waiting machine creates files and sets their owners and modes, which hardening may forbid. The second run must restore the file.
Status try_placing_file(const Service& service, const Machine& machine, const ScratchDirectory& directory,
                        RunOptions options) {
  const std::filesystem::path file = directory.path() + "/files/directory/file";
  options.add("single");
  options.add("files", directory.path() + "/files");
  options.add("forward", launcher::kOffValue);
  std::vector<std::string> words = launcher_words(machine, options);
  words.insert(words.end(), {"--", machine.ctl_path(), "--version"});

  // Root must not follow a link that the service's user could put there.
  const Credentials owner =
      credentials_of(machine.account.user, machine.account.group).value_or(Credentials{machine.account.uid});
  std::error_code failure;
  const auto create = [&] {
    return std::filesystem::create_directories(file.parent_path(), failure) &&
           (std::ofstream(file) << "text").good();
  };
  const auto remove = [&] { return std::filesystem::remove_all(file.parent_path(), failure) != 0; };

  if (!succeeds_as(owner, create))
    return {
        Code::kRefused,
        formatted(
            "the user {} cannot write to {}; move the database into a directory that belongs to that user",
            machine.account.user, machine.directory)};
  DQLITE_TRY(run_as_service(service, {command_value(words)}));
  const bool is_removed = succeeds_as(owner, remove);
  DQLITE_TRY_VALUE(const std::string output, run_as_service(service, {command_value(words)}));

  if (is_removed && std::filesystem::exists(file, failure)) return Status::ok();
  return {Code::kRefused,
          "the settings of " + service.name +
              " keep dqlite-run from creating the files of --files:" + as_error_lines(output)};
}

// Runs `dqlite-run --check` with the privileges of the service's launcher, and returns its output.
Result<std::string> check_launcher(const Service& service, const Machine& machine, const RunOptions& options,
                                   const UnitSettings& added) {
  std::vector<std::string> words = launcher_words(machine, options);
  words.insert(words.end(), {"--check", "--unit", "--", "ExecStart=", machine.ctl_path()});
  const std::string privileges = service.commands.at("ExecStart").front().privileges();
  return run_as_service(service, {privileges + command_value(words)}, added, kDataTrialTime);
}

Status try_ports(const Setup& setup, const Service& service, const Machine& machine,
                 const RunOptions& scratch) {
  RunOptions options =
      setup.options.for_single().without({"paged", "files", "files_exclude", "accept_loss"}).with(scratch);
  options.add("files", launcher::kOffValue);
  return check_launcher(service, machine, options, {without_node_variables()}).status();
}

// Examines the real directories and the real database, and returns the warnings.
Result<std::vector<std::string>> try_files(const Setup& setup, const Service& service, const Machine& machine,
                                           bool has_new_files) {
  UnitSettings added{without_node_variables()};
  if (!has_new_files) added.push_back({"SuccessExitStatus", "1"});  // wrong usage has the status 2
  const RunOptions options = setup.options.for_single().with(setup.options.for_connections());
  DQLITE_TRY_VALUE(const std::string output, check_launcher(service, machine, options, added));
  return warnings_in(output);
}

HealthResult attempt_health_check(const launcher::HealthCheck& check,
                                  const base::SocketAddresses& addresses) {
  launcher::HealthAttempt attempt(check, addresses, Clock::now());
  while (Clock::now() < attempt.began_at() + kHealthAnswerTime && stop_signal() == 0) {
    HealthResult result = attempt.advance(Clock::now());
    if (result.kind != HealthResult::Kind::kNotChecked) return result;
    std::this_thread::sleep_for(kHealthAnswerInterval);
  }
  return HealthResult::failed(HealthResult::Cause::kUnhealthy, "no answer");
}

}  // namespace

Result<std::vector<std::string>> run_trials(const Setup& setup, std::vector<Service> services,
                                            const Machine& machine, NodeStart start, bool has_new_files) {
  const ScratchDirectory directory(machine.directory);
  DQLITE_TRY(directory.create());

  const std::string name = ServiceData(setup.options).file_name();
  RunOptions scratch;
  scratch.add("database", directory.path() + "/" + (name.empty() ? "trial.db" : name));

  const Service& service = services.front();
  DQLITE_TRY(try_node(setup, service, machine, start, scratch));
  for (Service& each : services) {
    std::ranges::copy(node_access_settings(setup), std::back_inserter(each.settings));
    DQLITE_TRY(try_service(setup, each, machine, scratch));
  }

  if (setup.options.is_on("forward")) DQLITE_TRY(try_ports(setup, service, machine, scratch));
  if (!setup.options.is_on("files")) return std::vector<std::string>();

  DQLITE_TRY_VALUE(std::vector<std::string> warnings, try_files(setup, service, machine, has_new_files));
  DQLITE_TRY(try_placing_file(service, machine, directory, scratch));
  return warnings;
}

Result<std::vector<std::string>> find_refused_databases(const Setup& setup, const Service& service,
                                                        const Machine& machine) {
  RunOptions options = setup.options.for_connections().with(setup.options.for_commands_without_lock());
  if (setup.options.has("join")) options.add("join", setup.options.value("join"));
  options.add("may_host", "0");
  options.add("check");

  // Without a running node, the check also says that an open would be refused. Wrong usage has the status 2.
  const UnitSettings added{without_node_variables(), {"SuccessExitStatus", "1"}};
  DQLITE_TRY_VALUE(const std::string output,
                   run_as_service(service, {command_value(launcher_words(machine, options))}, added));
  return refused_databases_in(output);
}

HealthResult try_health_check(const RunOptions& options) {
  const Result<launcher::HealthCheck> check = launcher::HealthCheck::parse(options.value("health_check"));
  if (!check) return {};

  const base::Address own =
      base::parse_host_and_port(own_machine(options.machines())).value_or(base::Address{});
  const base::SocketAddresses addresses = launcher::addresses_of_local_program(check->address, own.host);

  for (const Deadline deadline = Clock::now() + kHealthRetryTime;;
       std::this_thread::sleep_for(kHealthRetryInterval)) {
    HealthResult result = attempt_health_check(*check, addresses);
    if (result.kind == HealthResult::Kind::kPassed || Clock::now() >= deadline || stop_signal() != 0)
      return result;
  }
}

Result<ExpandedCommand> expand_as_service(const Service& service, const std::string& arguments) {
  const std::string command =
      command_value({"/bin/sh", "-c", R"(printf '%s\n' "$PWD" "$@" --; env)", "sh"}) + arguments;
  DQLITE_TRY_VALUE(const std::string output, run_as_service(service, {command}, {}));

  const std::vector<std::string> lines = base::parts_of(output, "\n");
  const auto end = std::ranges::find(lines, "--");
  if (end == lines.begin() || end == lines.end())
    return Status(Code::kRefused,
                  "cannot read the options of dqlite-run in " + service.name + "; give them to this command");
  return ExpandedCommand{lines.front(), {lines.begin() + 1, end}, {end + 1, lines.end()}};
}

}  // namespace dqlite::ctl
