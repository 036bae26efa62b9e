// Part of the simulation in which the hosts run programs under `dqlite-run --single`: the class `single`.
#include <algorithm>

#include "raft/locks/service_memory.h"
#include "tests/sim/simulation.h"

namespace dqlite::raft::sim {

namespace {

constexpr uint32_t kLongestTakeoverMs = 3000;
// The margin of a period covers a launcher whose clock is a tenth slower than the leader's, less the time for a kill.
constexpr uint64_t kSlowestClockPercent = 91;

}  // namespace

void Simulation::add_launcher(SimHost& host) {
  Random& random = randoms_.at(static_cast<size_t>(Fault::kSingle));
  const uint64_t fastest_clock = 1000 + (plan_.drift + 1) / 2;

  LauncherPlan plan;
  if (random.below(4) == 0) plan.name = "scheduler";
  plan.takeover_ms =
      codec::kMinTakeoverMs + static_cast<uint32_t>(random.below(kLongestTakeoverMs - codec::kMinTakeoverMs));
  plan.clock_per_thousand =
      std::max(host.plan.clock_per_thousand, fastest_clock * kSlowestClockPercent / 100);
  plan.write_interval = (20 + random.below(100)) * kMillisecond;
  plan.shutdown_time = random.below(random.below(3) == 0 ? 4 * kSecond : 100 * kMillisecond);
  plan.resends = true;
  if (plan.takeover_ms % 2 == 0) plan.health = {std::chrono::seconds(1), std::chrono::seconds(1)};
  plan.is_unit = plan.takeover_ms % 3 == 0;

  launchers_.push_back(std::make_unique<SimLauncher>(host, plan, random.next()));
  launchers_.back()->start();
}

SimLauncher& Simulation::any_launcher(Random& random) {
  std::vector<SimLauncher*> active;
  for (const auto& each : launchers_) {
    if (each->runs_program()) active.push_back(each.get());
  }
  if (!active.empty() && random.below(4) != 0) return *active.at(random.below(active.size()));
  return *launchers_.at(random.below(launchers_.size()));
}

void Simulation::disturb_launcher(SimHost& host, Random& random) {
  SimLauncher& launcher = any_launcher(random);
  Timeline& timeline = cluster_.world.timeline;
  const Micros duration = random.below(2 * launcher.plan.takeover_ms * kMillisecond);

  switch (random.below(12)) {
    case 0:
      if (launchers_.size() < 2 * cluster_.hosts().size()) add_launcher(host);
      return;
    case 1:
      harm_process(Fault::kPause, launcher.host(), random);
      [[fallthrough]];
    case 2:
      launcher.pause();
      return timeline.after(duration, [&launcher] { launcher.resume(); });
    case 3:
      launcher.kill(random.below(2 * duration + 1));
      return timeline.after(duration, [&launcher] { launcher.start(); });
    case 4:
      launcher.stop();
      return timeline.after(duration, [&launcher] { launcher.start(); });
    case 5:
      cluster_.isolate(launcher.host());
      return timeline.after(duration, [this] { cluster_.world.network.heal(); });
    case 6:
      return launcher.plan.health ? launcher.hang_program() : launcher.exit_program();
    case 7:
      return launcher.crash_program();
    case 8:
      return launcher.exit_program();
    default:
      break;
  }

  const NodeId successor = random.below(2) == 0 ? 0 : any_host(random).identity.node_id;
  const codec::LockRequest order{codec::LockRequest::Action::kSwitchover, launcher.plan.name,
                                 launcher.fence(), successor};
  if (host.is_running()) host.process()->ask_about_lock(order, kSecond, [](const codec::LockAnswer&) {});
}

// True if a program serves for each name that has a launcher on a usable member.
bool Simulation::programs_run() {
  SimHost* leads = cluster_.leader();
  if (leads == nullptr) return false;

  const Configuration& configuration = leads->process()->core().configuration();
  const auto is_running = [this](const Member& member) {
    const SimHost* host = cluster_.find(member.id);
    return host != nullptr && host->is_running();
  };
  // A member that is gone for good may keep the feature level from rising.
  if (configuration.feature_level < kFeatureLevelLocks &&
      !std::ranges::all_of(configuration.members, is_running))
    return true;

  std::set<std::string> wanted;
  for (const auto& each : launchers_) {
    const Member* member = configuration.find(each->host().identity.node_id);
    if (member != nullptr && member->role != MemberRole::kSpare && is_running(*member))
      wanted.insert(each->plan.name);
  }
  for (const auto& each : launchers_) {
    if (each->serves()) wanted.erase(each->plan.name);
  }
  return wanted.empty();
}

// Checks that the leader's memory of the faults raises no lasting alarm about a program that serves.
void Simulation::check_services_serve(Micros limit) {
  const auto is_quiet = [this] {
    SimHost* leads = cluster_.leader();
    if (leads == nullptr) return false;

    NodeStatus status;
    leads->process()->member()->fill(status);
    return std::ranges::all_of(status.locks, [](const LockStatus& lock) {
      using Service = codec::RunReport::Service;
      const Service service = lock.view.report.service;
      return !lock.view.is_running || service == Service::kServing || service == Service::kUnknown;
    });
  };
  if (!cluster_.run_until(is_quiet, limit + micros_of(ServiceMemory::kLastingTime)))
    cluster_.world.checker.fail("a program serves, but its service does not:" + cluster_.describe());
}

// Checks that the programs run again, and then keep their locks for a whole period without an entry.
void Simulation::check_programs_run(Micros limit) {
  World& world = cluster_.world;
  for (const auto& each : launchers_) each->plan.write_interval = 0;

  const Micros end = world.timeline.now() + limit;
  while (world.timeline.now() < end) {
    if (!cluster_.run_until([this] { return programs_run(); }, limit))
      return world.checker.fail("a program does not run again:" + cluster_.describe());

    const uint64_t entries = world.locks.lock_entries();
    cluster_.run_for(kLongestTakeoverMs * kMillisecond);
    if (programs_run() && world.locks.lock_entries() == entries) return check_services_serve(limit);
  }
  world.checker.fail("idle holders append entries:" + cluster_.describe());
}

}  // namespace dqlite::raft::sim
