// Puts the changes of a setup in an order that is safe to interrupt anywhere. Pure.
#include <algorithm>
#include <ranges>

#include "extension/programs/ctl/setup/setup_plan.h"

namespace dqlite::ctl {
namespace {

bool must_be_enabled(const Service& service) {
  return service.property("UnitFileState") == "disabled" && service.triggers().empty() && !service.is_job();
}

bool needs_start(const Service& service) {
  const bool is_down = service.is_stopped() || service.property("ActiveState") == "failed";
  return (is_down && !service.is_job()) || must_be_enabled(service);
}

// A change of the record alone needs no restart.
bool changes_behavior(const SetupPlan& plan, const InstalledFiles& files, const std::string& path) {
  const auto file = std::ranges::find(plan.changes, path, &SetupFile::path);
  if (file == plan.changes.end()) return false;
  if (file->reader || !files.contains(path)) return true;
  return without_record(file->content) != without_record(files.at(path).content);
}

// From its drop-in on, a unit cannot create another plain database. From the node's unit on, the node may start.
void add_file_steps(const SetupPlan& plan, Steps& steps) {
  if (plan.switches_to_wal) steps.push_back({Action::kSwitchToWal});
  for (const SetupFile& file : plan.changes) {
    if (plan.replaces_databases() && file.path == plan.setup.node_unit_path())
      steps.push_back({Action::kRenameDatabases});
    steps.push_back({.action = Action::kWriteFile, .file = file});
    if (file.path.ends_with(kDropInName)) steps.push_back({Action::kReload});
  }

  steps.push_back({Action::kClearWarning});
  if (plan.setup.options.is_on("files")) steps.push_back({Action::kRaiseLimits});
}

}  // namespace

SetupSteps plan_steps(const SetupPlan& plan, const SetupFacts& facts) {
  const Setup& setup = plan.setup;
  if (plan.changes.empty() && facts.is_node_running && std::ranges::none_of(facts.services, needs_start))
    return {};

  SetupSteps steps;
  const auto changes = [&](const std::string& path) {
    return changes_behavior(plan, facts.setup_files, path);
  };
  const bool restarts_node = changes(setup.node_unit_path()) || changes(setup.key_path());
  std::vector<std::string> enabled{setup.node_unit()};
  for (const Service& service : facts.services) {
    if (restarts_node || changes(drop_in_path(service.name))) steps.stopped.push_back(service);
    if (must_be_enabled(service)) enabled.push_back(service.name);
  }

  for (const Service& service : std::views::reverse(steps.stopped))
    steps.change.push_back({.action = Action::kStopService, .service = service});
  if (plan.installed && restarts_node) steps.change.push_back({Action::kStopNode});
  add_file_steps(plan, steps.change);

  // `enable` also makes systemd read the new files.
  steps.start = {{Action::kEnable, enabled}, {Action::kStartNode}};
  for (const Service& service : facts.services)
    steps.start.push_back({.action = Action::kStartService, .service = service});
  if (!plan.installed || !plan.installed->options.has("single")) return steps;

  // Otherwise, the cluster would report the former lock as a stopped service for ever.
  const std::string lock = plan.installed->options.lock_name();
  if (!setup.options.has("single") || setup.options.lock_name() != lock)
    steps.finish.push_back({Action::kRetireService, {lock}});
  return steps;
}

}  // namespace dqlite::ctl
