#include "extension/programs/ctl/setup/setup_inspection.h"

#include <algorithm>
#include <iostream>

#include "codec/base/io/database_path.h"
#include "codec/base/io/node_files.h"
#include "codec/base/text/lists.h"
#include "codec/base/text/utf8.h"
#include "codec/options/settings.h"
#include "extension/programs/common/installed_files.h"
#include "extension/programs/common/node_place.h"
#include "extension/programs/common/rollback_journal.h"
#include "extension/programs/ctl/setup/inotify_limits.h"
#include "extension/programs/ctl/setup/listed_machines.h"
#include "extension/programs/ctl/setup/service_check.h"
#include "extension/programs/ctl/setup/systemd.h"
#include "extension/programs/ctl/setup/unit_loading.h"
#include "extension/programs/ctl/terminal/standard_streams.h"
#include "extension/programs/ctl/terminal/terminal.h"

extern "C" {
#include "extension/programs/common/binaries/program_file.h"
#include "extension/programs/common/binaries/reachability.h"
}

namespace dqlite::ctl {
namespace {

// Returns why the library cannot reach the service's program, or an empty text.
std::string why_program_unreachable(const Setup& setup, const SetupFacts& facts) {
  // A script may start the program.
  const std::vector<std::string> databases = ServiceData(setup.options).databases();
  for (const LocalProcess& process : facts.processes) {
    if (!process.belongs_to_any(setup.units()) || process.opened_file(databases).empty()) continue;
    if (std::string cause = process.why_unreachable(); !cause.empty()) return cause;
  }

  const std::vector<UnitCommand>& commands = facts.services.front().commands.at("ExecStart");
  Reachability found{};
  if (commands.empty() || find_command(commands.front().program.c_str(), kInPath, found.file) == 0 ||
      follow_interpreters(found.file, kProgramOfEnv) == 0)
    return "";

  examine_program(&found, nullptr);
  return found.reach == kUnreachable ? std::string(found.file) + " " + found.explanation : "";
}

Result<RunOptions> ask_for(const Choice& choice) {
  std::cerr << choice.requirement << ".\n" << base::one_line(choice.facts) << "\n" << choice.question << " ";
  const Result<std::string> typed = read_input_line();
  if (!typed.is_ok() || !typed->ends_with('\n')) std::cerr << "\n";

  const std::string answer = typed.is_ok() ? codec::clean_value(*typed) : "";
  if (answer.empty() || stop_signal() != 0)
    return Status(Code::kRefused, "no choice was made; the command was cancelled");

  // A directory may have spaces in its name.
  RunOptions::Words words;
  for (const std::string& value : base::parts_of(answer, choice.name == "files" ? "" : ", "))
    words.push_back("--" + choice.name + "=" + value);
  DQLITE_TRY_VALUE(const SetupRequest answered, read_setup_request(words));
  return answered.options;
}

Status inspect_setups(const SetupRequest& request, SetupFacts& facts) {
  facts.processes = local_processes();
  for (const std::string& typed : request.units) facts.named_units.push_back(load_service(typed));
  facts.setups = installed_setups();
  if (request.options.has("database"))
    facts.setup_of_database = setup_of_directory(ServiceData(request.options).directory());
  facts.new_key = new_key_text();
  facts.can_ask = can_ask();
  return Status::ok();
}

Status inspect_units(const Setup& setup, SetupFacts& facts) {
  for (const std::string& name : setup.units()) {
    DQLITE_TRY_VALUE(facts.services.emplace_back(), load_unit(setup, name));
  }

  // A name in the token may be an alias here.
  std::vector<std::string> paths = setup.file_paths();
  for (const Service& service : facts.services) paths.push_back(drop_in_path(service.name));
  facts.setup_files = installed_files(paths);
  return Status::ok();
}

Status inspect_database(const Setup& setup, SetupFacts& facts) {
  const ServiceData data(setup.options);
  facts.directory = data.directory();
  facts.has_database = !data.databases().empty();
  facts.has_node_beside_database = base::has_node(data.directory());
  facts.default_node_directory = launcher::node_directory_path(setup.default_node_directory());
  return Status::ok();
}

Status inspect_node(const SetupPlan& plan, SetupFacts& facts) {
  const std::string& directory = plan.machine.directory;
  const std::string earlier =
      plan.installed ? ServiceData(plan.installed->options).node_directory() : facts.directory;
  if (earlier != directory && (base::has_node(earlier) || earlier == facts.directory))
    facts.node_move = launcher::check_node_has_moved(earlier, directory, plan.setup.options.lock_name());

  const ServiceData data(plan.setup.options);
  const std::string nearest = base::locate_database(directory + "/database").directory;
  if (base::has_node(nearest)) facts.nearest_node = nearest;
  facts.has_node = base::has_node(directory);
  facts.has_cluster_data = data.has_cluster_data();
  facts.layout_account = account_in(plan.setup.layout);
  facts.own_account = data.account(facts.services.front());
  return Status::ok();
}

Status inspect_data_directory(const SetupPlan& plan, SetupFacts& facts) {
  const bool allows_guests = plan.origin == SetupPlan::Origin::kNodeSetUpByHand;
  std::error_code ignored;
  facts.has_directory = std::filesystem::is_directory(facts.directory, ignored);
  facts.other_users = ServiceData(plan.setup.options).check_other_users(plan.setup, allows_guests);
  facts.other_names = unreplicated_names(plan.setup.options);
  return Status::ok();
}

Status inspect_machines(const Setup& setup, SetupFacts& facts) {
  const std::vector<base::Address> machines = setup.options.machines();
  facts.running_machine = first_running_machine(machines);
  facts.own_machine = own_machine(machines);

  const bool has_own_token =
      facts.token && !facts.own_machine.empty() && facts.own_machine == setup.first_machine;
  if (has_own_token && !facts.running_machine.empty())
    facts.cluster_has_database = cluster_has_database(machines, facts.token->key, setup.options.value("tls"));
  return Status::ok();
}

Status inspect_files(const SetupPlan& plan, SetupFacts& facts) {
  const Setup& setup = plan.setup;
  DQLITE_TRY_VALUE(facts.launcher, launcher::find_library("dqlite-run"));
  facts.layout = describe_layout(setup.options, plan.machine.account);
  facts.unreplicated_names = unreplicated_names(setup.options);
  facts.missing_files = missing_files(setup.layout, facts.directory);
  facts.free_suffix = ServiceData(setup.options).free_suffix();
  facts.inotify_limits = inotify_limits_text(setup);
  facts.has_unreplicated_database = std::ranges::any_of(
      facts.unreplicated_names,
      [&](const std::string& name) { return base::has_sqlite_header(facts.directory + "/" + name); });
  facts.has_rollback_journal = launcher::has_rollback_journal(setup.options.value("database"));
  if (!plan.installed) return Status::ok();

  facts.is_without_port = check_units(*plan.installed).is_without_port;
  facts.is_node_running =
      is_unit_started(setup.node_unit()) && unit_properties(setup.node_unit())["UnitFileState"] == "enabled";
  return Status::ok();
}

template <typename Fact>
Status learn(Fact& fact, Result<Fact> answer) {
  DQLITE_TRY_VALUE(fact, std::move(answer));
  return Status::ok();
}

// A failure, such as that of a trial, is the refusal of the setup.
Status answer_question(const SetupRequest& request, const SetupPlan& plan, SetupFacts& facts,
                       CreatedDirectories& directories) {
  const Setup& setup = plan.setup;
  switch (*plan.question) {
    case SetupQuestion::kSetups:
      return inspect_setups(request, facts);
    case SetupQuestion::kUnits:
      return inspect_units(setup, facts);
    case SetupQuestion::kOwnLauncher:
      return learn(facts.own_launcher, read_own_launcher(facts.services.front(), request.options));
    case SetupQuestion::kDatabase:
      return inspect_database(setup, facts);
    case SetupQuestion::kProgram:
      facts.why_unreachable = why_program_unreachable(setup, facts);
      break;
    case SetupQuestion::kNode:
      return inspect_node(plan, facts);
    case SetupQuestion::kDataDirectory:
      if (facts.token) DQLITE_TRY(directories.provide(setup.layout, plan.machine.account));
      return inspect_data_directory(plan, facts);
    case SetupQuestion::kChoice:
      return learn(facts.choices[plan.choice.name], ask_for(plan.choice));
    case SetupQuestion::kMachines:
      return inspect_machines(setup, facts);
    case SetupQuestion::kFiles:
      return inspect_files(plan, facts);
    case SetupQuestion::kRefusedDatabases:
      return learn(facts.refused_databases,
                   find_refused_databases(setup, facts.services.front(), plan.machine));
    case SetupQuestion::kNodeDirectory:
      return directories.provide_like(plan.machine.directory, facts.directory, plan.machine.account);
    case SetupQuestion::kTrials: {
      const Progress progress("checking " + setup.service);
      return learn(facts.trial_warnings,
                   run_trials(setup, facts.services, plan.machine, plan.node_start, plan.has_new_files));
    }
    case SetupQuestion::kHealth: {
      const Progress progress("trying the health check");
      facts.ports_during_health_check = ports_of(local_processes(), setup.service);
      facts.health = try_health_check(setup.options);
      return check_not_stopped();
    }
  }
  return Status::ok();
}

}  // namespace

Result<SetupPlan> make_plan(const SetupRequest& request, SetupFacts& facts, CreatedDirectories& directories) {
  for (;;) {
    Result<SetupPlan> plan = plan_setup(request, facts);
    if (!plan.is_ok() || !plan->question) return plan;

    DQLITE_TRY(answer_question(request, *plan, facts, directories));
    facts.answered.insert(*plan->question);
  }
}

}  // namespace dqlite::ctl
