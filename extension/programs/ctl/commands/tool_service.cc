#include "extension/programs/ctl/commands/tool_service.h"

#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>

#include "codec/base/io/acting_user.h"
#include "codec/base/io/database_path.h"
#include "codec/base/io/node_files.h"
#include "codec/base/io/node_names.h"
#include "codec/base/io/posix_io.h"
#include "codec/base/io/small_file.h"
#include "codec/base/text/quoting.h"
#include "codec/file_store.h"
#include "codec/options/path_values.h"
#include "extension/programs/common/launcher_record.h"
#include "extension/programs/ctl/commands/running_launchers.h"
#include "extension/programs/ctl/contact/location.h"
#include "extension/programs/ctl/setup/record/setup_files.h"
#include "extension/programs/ctl/setup/service_data.h"
#include "extension/programs/ctl/setup/systemd.h"
#include "extension/programs/ctl/terminal/wording.h"

namespace dqlite::ctl {
namespace {

using launcher::Credentials;

// --- after a setup ---

Status no_such_setup(const std::string& problem, const std::vector<Setup>& setups) {
  std::vector<std::string> choices;
  choices.reserve(setups.size());
  for (const Setup& setup : setups) choices.push_back("--service " + base::shell_word(setup.service));
  return {Code::kInvalid,
          problem + (choices.empty() ? "; omit --service" : "; give " + listed(choices, "or"))};
}

// The node's unit has the account under which the service works, also if the service starts as root.
Result<ToolService> service_of_setup(const Setup& setup) {
  const Service node{
      .name = setup.node_unit(),
      .settings = settings_of_section(base::read_text_file(setup.node_unit_path()).value_or(""), "Service")};
  const std::string name = node.setting("User").empty() ? "0" : node.setting("User");
  std::optional<Credentials> user = launcher::credentials_of(name, node.setting("Group"));
  if (!user)
    return Status(Code::kRefused,
                  formatted("the user {} of {} does not exist; create it", name, setup.service));
  for (const std::string& group : split_unit_words(node.setting("SupplementaryGroups")))
    user->groups.push_back(launcher::group_id(group));

  ToolService service{.options = setup.options.for_connections().with(setup.options.for_single()),
                      .directory = ServiceData(setup.options).node_directory(),
                      .user = *user,
                      .launcher_user = *user,
                      .node_unit = setup.node_unit()};
  service.options.add("may_host", "0");
  if (const std::string mask = node.setting("UMask"); !mask.empty())
    service.umask = static_cast<mode_t>(std::strtoul(mask.c_str(), nullptr, 8));
  if (!setup.options.is_on("files") || ::geteuid() != 0) return service;

  DQLITE_TRY_VALUE(const Service unit, load_service(setup.service));
  const auto is_privileged = [](const UnitCommand& each) { return !each.privileges().empty(); };
  if (!has_own_user(unit) || std::ranges::any_of(unit.commands.at("ExecStart"), is_privileged))
    service.launcher_user = {};
  return service;
}

// --- without a setup ---

// Returns the user of the program, for a launcher that is root or does not run.
Credentials owner_of_data(const std::string& database) {
  struct stat found {};
  if (::stat(database.c_str(), &found) != 0 || found.st_uid == 0)
    ::stat(base::split_path(database).directory.c_str(), &found);
  return launcher::credentials_of(std::to_string(found.st_uid), std::to_string(found.st_gid))
      .value_or(Credentials());
}

// A lock with files comes first, because only its machine may change them.
std::optional<launcher::LauncherRecord> record_of_service(const std::string& directory) {
  std::vector<std::string> locks = launcher::recorded_locks(directory);
  std::ranges::stable_sort(locks, {}, [&](const std::string& lock) {
    return std::tuple(base::inode_at(directory + "/" + codec::file_store_name(lock)) == 0,
                      !launcher::has_running_launcher(directory, lock), lock != codec::kDefaultLockName);
  });
  return locks.empty() ? std::nullopt : launcher::read_launcher_record(directory, locks.front());
}

Status add_recorded_options(ToolService& service, const std::optional<RunningLauncher>& running) {
  const std::optional<launcher::LauncherRecord> record = record_of_service(service.directory);
  RunOptions options;
  for (const std::string& word : record ? record->options : std::vector<std::string>())
    options.add_word(word);

  // The service no longer uses --single, so the record and the stored files are leftovers.
  const bool is_recorded_running =
      record && launcher::has_running_launcher(service.directory, options.lock_name());
  if (running && running->is_supervisor && running->has_program && !running->options.has("single") &&
      !is_recorded_running)
    return Status::ok();

  // The record may have been copied from elsewhere with the node's directory.
  const std::string directory = directory_of_database(service.options.value("database"));
  const bool is_separate = options.has("paged") && directory == service.directory;
  const bool is_valid = options.has("database") &&
                        (is_separate || directory_of_database(options.value("database")) == directory);
  const bool lacks_files =
      running && running->options.is_on("files") && !(is_valid && options.is_on("files"));
  if (lacks_files ||
      (!is_valid && std::ranges::any_of(base::names_in(service.directory), codec::is_file_store))) {
    return {Code::kRefused,
            "the tool was not started: the service of " + service.directory +
                " has --files, but its options are unknown; start that service once on this machine, with "
                "this version of dqlite-run"};
  }
  if (!record || !is_valid) return Status::ok();

  // Another database of the node needs no lock unless the node has stored files.
  const RunOptions recorded =
      options.for_connections().with(options.for_single()).without({"node_directory"});
  service.options = service.options.with(options.is_on("files") ? recorded : recorded.without({"database"}));
  if (options.has("paged") && !service.options.has("node_directory"))
    service.options.add("node_directory", service.directory);
  if (record->author == 0 && !record->is_shared) service.launcher_user = {};

  // Whoever can write the record must not make root work for another user.
  if (record->author != 0 && record->author != service.user.user && ::geteuid() == 0) {
    service.user = launcher::credentials_of(std::to_string(record->author), "").value_or(service.user);
    service.launcher_user = service.user;
  }
  if (record->is_shared && options.is_on("files") && service.launcher_user.user == 0 && ::geteuid() == 0) {
    return {Code::kRefused,
            "the tool was not started: other users can change the service's options in " +
                base::node_directory_in(service.directory) +
                ", so root does not use them; restart the service, and do not run chmod -R there"};
  }
  return Status::ok();
}

// `named` has the options that the operator has given.
Result<ToolService> service_without_setup(const RunOptions& named,
                                          const std::optional<RunningLauncher>& running) {
  const RunOptions options = running ? running->options.for_connections().with(named) : named;
  launcher::CommandLine place;
  for (const std::string name : {"database", "node_directory"}) {
    if (options.has(name)) place.values[name] = options.value(name);
  }
  DQLITE_TRY_VALUE(const Location location, read_location(place, {}));

  ToolService service{.options = options, .directory = location.directory};
  service.user = owner_of_data(options.value("database"));
  if (running) service.user = running->user_of_program(service.user);
  service.launcher_user = service.user;

  // A tool that became the node's host would take the node with it when it exits.
  if (running && running->is_supervisor) service.options.add("may_host", "0");

  // In a container, root may lack the capability to read another user's directory.
  Status found;
  const auto read_node = [&] {
    found = base::has_node(service.directory) || running ? add_recorded_options(service, running)
                                                         : no_node_in(location);
  };
  const bool is_denied = ::access(base::node_directory_in(service.directory).c_str(), R_OK | X_OK) != 0;
  if (is_denied && errno == EACCES && ::geteuid() != 0) {
    return Status(Code::kRefused, "the tool was not started: this user may not use the node in " +
                                      service.directory + "; use sudo");
  }
  if (!is_denied || !base::access_files_as(service.user.user, service.user.group, read_node)) read_node();
  DQLITE_TRY(found);

  if (running && !service.options.has("single"))
    service.options = service.options.with(running->options.for_commands_without_lock());
  return service;
}

Result<RunOptions> named_location(const launcher::CommandLine& line) {
  const codec::Settings variables = codec::settings_in(environ);
  RunOptions named;
  for (const std::string name : {"database", "node_directory"}) {
    const codec::Settings& source = line.values.contains(name) ? line.values : variables;
    if (!source.contains(name)) continue;

    const Result<std::string> path = codec::absolute_database_path(source.at(name));
    if (!path.is_ok()) return Status(Code::kInvalid, path.status().in(launcher::option_text(name)).message());
    named.add(name, *path);
  }
  return named;
}

Result<ToolService> service_of_only_launcher(const RunOptions& named) {
  const std::vector<RunningLauncher> launchers = running_launchers();
  // The intended service may be stopped. Root's tool must not then get another person's database, nor give them its terminal.
  const bool is_clear = launchers.size() == 1 && !(launchers.front().is_personal && ::geteuid() == 0);
  if (is_clear) return service_without_setup(named, launchers.front());
  if (launchers.empty()) {
    const char* const rest =
        ::geteuid() == 0 ? "; give --database FILE" : " as this user; use sudo, or give --database FILE";
    return Status(
        Code::kInvalid,
        std::string("no service was found: this machine has no setup, and no dqlite-run is running") + rest);
  }

  std::vector<std::string> choices;
  choices.reserve(launchers.size());
  for (const RunningLauncher& each : launchers)
    choices.push_back("--database " + base::shell_word(each.options.value("database")));
  if (launchers.size() == 1) {
    return Status(
        Code::kInvalid,
        "no service was found: the only dqlite-run was started from another user's login, and runs as " +
            launcher::user_name(launchers.front().users.front().user) + "; to use it, give " +
            choices.front());
  }
  return Status(Code::kInvalid, "several services run on this machine; give " + listed(choices, "or"));
}

}  // namespace

Result<ToolService> find_tool_service(const launcher::CommandLine& line) {
  const std::vector<Setup> setups = installed_setups();
  if (line.values.contains("service")) {
    if (line.values.contains("database") || line.values.contains("node_directory"))
      return Status(Code::kInvalid,
                    "--service cannot be combined with a database or a directory; give one of them");

    const std::string& name = line.values.at("service");
    const std::optional<Setup> setup = installed_setup(name.ends_with(".service") ? name : name + ".service");
    if (!setup) return no_such_setup("'" + name + "' is not set up on this machine", setups);
    return service_of_setup(*setup);
  }

  DQLITE_TRY_VALUE(const RunOptions named, named_location(line));
  if (!named.has("database")) {
    if (setups.size() > 1) return no_such_setup("several services are set up on this machine", setups);
    return setups.empty() ? service_of_only_launcher(named) : service_of_setup(setups.front());
  }

  const std::string directory = directory_of_database(named.value("database"));
  if (const std::optional<Setup> setup = setup_of_directory(directory)) return service_of_setup(*setup);
  for (const RunningLauncher& each : running_launchers()) {
    if (directory_of_database(each.options.value("database")) == directory)
      return service_without_setup(named, each);
  }
  return service_without_setup(named, std::nullopt);
}

}  // namespace dqlite::ctl
