// Returns a machine to plain SQLite: learns the facts for undo_plan.h, shows the plan, and runs its steps.
#include <iostream>

#include "codec/base/io/database_path.h"
#include "extension/programs/ctl/setup/service_data.h"
#include "extension/programs/ctl/setup/setup_command.h"
#include "extension/programs/ctl/setup/systemd.h"
#include "extension/programs/ctl/setup/undo_plan.h"
#include "extension/programs/ctl/setup/unit_loading.h"
#include "extension/programs/ctl/subcommand.h"
#include "extension/programs/ctl/terminal/wording.h"

namespace dqlite::ctl {
namespace {

Result<UndoFacts> inspect_for_undo(const SetupRequest& request) {
  UndoFacts facts;
  for (const std::string& typed : request.units) facts.names.push_back(unit_properties(typed)["Id"]);
  const bool has_drop_in =
      !facts.names.empty() && !installed_files({drop_in_path(facts.names.front())}).empty();
  DQLITE_TRY_VALUE(facts.setup, setup_to_undo(request.units, facts.names, installed_setups(), has_drop_in));

  const Setup& setup = facts.setup;
  facts.setup_files = installed_files(setup.file_paths());
  for (const std::string& unit : setup.units()) {
    if (Result<Service> service = load_unit(setup, unit); service.is_ok())
      facts.services.push_back(std::move(*service));
  }
  if (setup.options.empty()) return facts;

  const ServiceData data(setup.options);
  if (!base::has_node(data.node_directory())) return facts;

  facts.other_users = data.check_other_users(setup, /*allows_guests=*/false);
  facts.has_cluster_data = data.has_cluster_data();
  facts.is_node_started = is_unit_started(setup.node_unit());
  return facts;
}

void show_undo_plan(const UndoFacts& facts, const UndoPlan& plan) {
  if (plan.keeps_setup) {
    std::cerr << listed(facts.names, "and")
              << " will be stopped and disabled, and will no longer use the node. " << facts.setup.service
              << " stays replicated.\n";
    return;
  }

  std::cerr << facts.setup.service << (plan.restarts_service ? " will be restarted on" : " will use")
            << " plain SQLite files.\n";
  if (plan.is_member) std::cerr << "They will have every transaction that the cluster has committed.\n";
  if (!plan.is_member && facts.has_cluster_data)
    std::cerr << "This machine has left the cluster already, so they lack the transactions since then.\n";
  if (plan.is_member && plan.has_other_members) {
    std::cerr
        << "This machine will leave the cluster, and its data will then change independently. To return to one server, "
           "the service must be stopped and disabled on all machines except that one.\n";
  }

  std::cerr << "These files will be removed:\n";
  for (const std::string& path : facts.setup.file_paths()) {
    if (facts.setup_files.contains(path)) std::cerr << "  " << path << "\n";
  }
}

}  // namespace

Status undo_setup(const SetupRequest& request) {
  DQLITE_TRY(begin_managing_units());
  DQLITE_TRY_VALUE(UndoFacts facts, inspect_for_undo(request));
  DQLITE_TRY_VALUE(UndoPlan plan, plan_undo(facts));
  StepRunner runner(facts.setup);
  if (plan.needs_members) {
    DQLITE_TRY(runner.run({{Action::kStartNode}}));
    DQLITE_TRY_VALUE(const ClusterReport health, runner.node().health());
    facts.members = health.members;
    DQLITE_TRY_VALUE(plan, plan_undo(facts));
  }

  DQLITE_TRY(runner.run(plan.check));
  show_undo_plan(facts, plan);
  DQLITE_TRY(confirm(request.is_confirmed, "Make these changes?"));
  if (plan.keeps_setup) return runner.run(plan.removal);

  DQLITE_TRY(runner.run(plan.stop));
  if (const Status left = runner.run(plan.leave, "leaving the cluster"); !left.is_ok()) {
    for (const Step& step : plan.resume) (void)runner.run({step});
    return {Code::kRefused, "cannot leave the cluster, so the service stays replicated: " +
                                in_command_words(left.message(), "")};
  }
  DQLITE_TRY(runner.run(plan.stop_node, "stopping " + facts.setup.node_unit()));
  DQLITE_TRY(runner.run(plan.removal));

  facts.lacks_files = runner.lacks_files();
  DQLITE_TRY_VALUE(plan, plan_undo(facts));
  DQLITE_TRY(runner.run(plan.restart));
  std::cerr << facts.setup.service << " now uses plain SQLite"
            << (plan.restarts_service ? "" : ", and is not running") << ".\n";
  return Status::ok();
}

}  // namespace dqlite::ctl
