#include "tests/sim/stop_cluster.h"

#include "tests/sim/sim_database.h"

namespace dqlite::raft::sim {

void StopCluster::grow(int count) {
  form(3);
  while (std::cmp_less(hosts().size(), count)) {
    const SimHost& added = add_host();
    run_until([&] { return added.is_member(); });
  }
  settle();
  run_for(kSecond);
}

SimLauncher& StopCluster::launch(int number, const LauncherPlan& launcher_plan) {
  auto& launcher = launchers_[number] =
      std::make_unique<SimLauncher>(host(number), launcher_plan, random.next());
  launcher->start();
  run_until([this] { return holder() != 0; });
  run_for(300 * kMillisecond);
  return *launcher;
}

void StopCluster::stop_after(Micros delay, int number) {
  world.timeline.after(delay, [this, number] {
    if (launchers_.contains(number)) launchers_[number]->stop();
    stop_node_after_launcher(number);
  });
}

void StopCluster::stop_node_after_launcher(int number) {
  if (!launchers_.contains(number) || launchers_[number]->has_exited()) {
    stopped_at_.push_back(world.timeline.now());
    return host(number).stop_in_order();
  }
  world.timeline.after(5 * kMillisecond, [this, number] { stop_node_after_launcher(number); });
}

void StopCluster::crash(int number) {
  if (launchers_.contains(number)) launchers_[number]->kill(0);
  if (host(number).is_up()) host(number).end(SimHost::End::kPowerLoss, false);
}

void StopCluster::observe(SimHost& each) {
  const Core& core = each.process()->core();
  const Configuration& members = core.configuration();
  have_votes_moved_ |= members.is_voter(core.self()) != (each.number() <= 3);
  if (std::pair(core.last().term, core.last().index) < std::pair(newest_.term, newest_.index)) return;

  newest_ = core.last();
  has_left_lock_ = !members.locks.empty();
}

Micros StopCluster::await_exits(const Machines& machines) {
  const Micros began = world.timeline.now();
  const Micros end = began + micros_of(Leaving::kLeaveTime) + 5 * kSecond;
  while (violation().empty() &&
         std::ranges::any_of(machines, [this](int each) { return host(each).is_up(); })) {
    if (world.timeline.now() > end) world.checker.fail("a stop does not end: " + describe());
    run_for(2 * kMillisecond);
    for (const auto& [number, each] : hosts()) {
      if (each->is_up()) observe(*each);
    }
  }
  return world.timeline.now() - began;
}

Micros StopCluster::stop_together(const Machines& machines) {
  for (const int number : machines) stop_after(0, number);
  return await_exits(machines);
}

StopCluster::Machines StopCluster::voters() {
  Machines voting;
  const SimHost* leads = await_leader(10 * kSecond);
  for (const auto& [number, each] : hosts()) {
    if (leads != nullptr &&
        leads->process()->core().committed_configuration().is_voter(each->identity.node_id))
      voting.insert(number);
  }
  return voting;
}

int StopCluster::holder() const {
  for (const auto& [number, launcher] : launchers_) {
    if (launcher->runs_program()) return number;
  }
  return 0;
}

}  // namespace dqlite::raft::sim
