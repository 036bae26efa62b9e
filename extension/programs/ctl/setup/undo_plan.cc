#include "extension/programs/ctl/setup/undo_plan.h"

#include <algorithm>
#include <ranges>

namespace dqlite::ctl {
namespace {

// The unit stays stopped and disabled, because it could not write without the node.
UndoPlan plan_removal_of_units(const UndoFacts& facts) {
  Setup setup = facts.setup;
  Steps steps;
  for (const std::string& unit : facts.names) {
    const auto service = std::ranges::find(facts.services, unit, &Service::name);
    if (service != facts.services.end()) {
      steps.push_back(
          {Action::kDisable, service->triggers().empty() ? std::vector{unit} : service->triggers()});
      steps.push_back({.action = Action::kStopService, .service = *service});
    }
    steps.push_back({Action::kRemoveFile, {drop_in_path(unit)}});
    std::erase(setup.further_units, unit);
  }

  SetupFile node_unit{setup.node_unit_path(), ""};
  if (facts.setup_files.contains(node_unit.path))
    node_unit.content = without_record(facts.setup_files.at(node_unit.path).content);
  node_unit.content += record_text(setup);
  steps.insert(steps.end(), {{.action = Action::kWriteFile, .file = node_unit}, {Action::kReload}});
  return {.keeps_setup = true, .removal = steps};
}

void plan_services(const UndoFacts& facts, UndoPlan& plan) {
  for (const Service& service : std::views::reverse(facts.services))
    plan.stop.push_back({.action = Action::kStopService, .service = service});

  for (const Service& service : facts.services) {
    const Step start{.action = Action::kStartService, .service = service};
    const bool was_stopped = service.is_stopped() && !service.is_job();
    if (!was_stopped) plan.resume.push_back(start);

    // A unit that has dqlite-run in its own command would not use plain SQLite.
    if (service.launcher_options) {
      plan.restart.push_back({Action::kWarn,
                              {"the own commands of " + service.name +
                               " have dqlite-run; remove it there before you start that unit or reboot"}});
      continue;
    }

    // An operator stops the service on a machine that is given up, so that it does not serve a separate copy.
    if ((was_stopped && facts.has_cluster_data) || facts.lacks_files) continue;
    plan.restart.push_back(start);
    if (service.name == facts.setup.service) plan.restarts_service = true;
  }
}

void plan_leaving(const UndoFacts& facts, const std::vector<MemberReport>& members, UndoPlan& plan) {
  std::string own_id;
  for (const MemberReport& member : members) {
    const bool is_newcomer = member.state == ReportedState::kNew || member.state == ReportedState::kJoining;
    if (!member.is_self) {
      plan.has_other_members = true;
    } else if (member.state != ReportedState::kRemoved && (facts.has_cluster_data || !is_newcomer)) {
      own_id = member.id_text();
    }
  }
  plan.is_member = !own_id.empty();
  if (!plan.is_member) return;

  // The checkpoint is an entry of the Raft log, so this node's files then have all that was committed before.
  plan.check = {{Action::kCatchUp}};
  plan.leave = {{Action::kCheckpoint}};
  if (!plan.has_other_members) return;

  const RunOptions& options = facts.setup.options;
  if (options.has("single")) plan.stop.push_back({Action::kRetireService, {options.lock_name()}});
  plan.leave.push_back({Action::kRemoveMember, {own_id}});
}

void plan_removal(const UndoFacts& facts, UndoPlan& plan) {
  const Setup& setup = facts.setup;
  const bool has_record = !setup.options.empty();
  if (has_record) plan.stop_node.push_back({Action::kDisableNode});
  if (has_record && !plan.is_member && !facts.has_cluster_data)
    plan.stop_node.push_back({Action::kCheckNotJoined});
  if (facts.members) plan.stop_node.push_back({Action::kCheckNodeStopped});

  Steps& steps = plan.removal;
  if (!facts.has_cluster_data && !setup.kept_suffix.empty()) steps.push_back({Action::kRestoreDatabases});
  for (const std::string& unit : setup.units()) steps.push_back({Action::kRemoveFile, {drop_in_path(unit)}});
  if (has_record) steps.push_back({Action::kRetireNodeDirectory});
  for (const std::string& path : {setup.key_path(), setup.sysctl_path(), setup.order_unit_path()})
    steps.push_back({Action::kRemoveFile, {path}});
  if (has_record) steps.push_back({Action::kRemoveFile, {setup.node_unit_path()}});
  steps.push_back({Action::kReload});
}

}  // namespace

Result<Setup> setup_to_undo(const std::vector<std::string>& typed, const std::vector<std::string>& names,
                            const std::vector<Setup>& setups, bool has_drop_in) {
  if (typed.empty() && setups.size() == 1) return setups.front();
  if (typed.empty() && !setups.empty())
    return Status(Code::kInvalid, "several services are set up; name one, as in: dqlite-ctl setup --undo " +
                                      setups[0].service);
  if (typed.empty())
    return Status(Code::kNotFound, "no service is set up on this machine; nothing was changed");

  // An interrupted setup may have written only its first files, and then has no options.
  Setup setup = setup_of_unit(setups, names.front()).value_or(Setup{names.front()});
  if (setup.options.empty() && !has_drop_in)
    return Status(Code::kNotFound, typed.front() + " is not set up on this machine; nothing was changed");

  for (size_t index = 0; index < names.size(); index++) {
    if (!std::ranges::contains(setup.units(), names[index]))
      return Status(Code::kNotFound, typed[index] + " does not belong to the setup of " + setup.service +
                                         "; nothing was changed");
  }
  return setup;
}

Result<UndoPlan> plan_undo(const UndoFacts& facts) {
  if (!facts.names.empty() && !std::ranges::contains(facts.names, facts.setup.service))
    return plan_removal_of_units(facts);
  DQLITE_TRY(facts.other_users);

  // Without the drop-in, the service may have written to the plain file, so a stopped node must not start again.
  const bool may_start_node =
      facts.has_cluster_data && facts.setup_files.contains(drop_in_path(facts.setup.service));
  if ((facts.is_node_started || may_start_node) && !facts.members) return UndoPlan{.needs_members = true};

  UndoPlan plan;
  plan_services(facts, plan);
  if (facts.members) plan_leaving(facts, *facts.members, plan);
  plan_removal(facts, plan);
  return plan;
}

}  // namespace dqlite::ctl
