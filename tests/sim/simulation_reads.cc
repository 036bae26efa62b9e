// Part of the simulation in which the hosts read under leases: the classes `fresh-read`, `suspend` and `slow-member`.
#include <algorithm>
#include <array>

#include "tests/sim/simulation.h"

namespace dqlite::raft::sim {

// Most phases are short, because a host becomes idle only if it does not read after the next `suspend`.
void Simulation::begin_reads(SimHost& host, Random& random) {
  if (host.is_running() && random.below(2) == 0) host.process()->reads().commit_unchanged();

  const Micros interval = (20 + random.below(400)) * kMillisecond;
  const Micros duration = random.below(3) == 0 ? random.below(4 * kSecond) : 0;
  keep_reading(host, interval, duration);
}

// A run is shorter than LeaseHolder::kReadIdleTime. So most of that time passes at once, and a host that was read lately takes a lease
// again, and returns it within the next seconds.
void Simulation::suspend(Random& random) {
  cluster_.suspend(micros_of(LeaseHolder::kReadIdleTime) - random.below(3 * kSecond));
}

// Most hosts are slow for long enough to be refused a lease.
void Simulation::slow_down(SimHost& host, Random& random) {
  const Micros delay = (10 + random.below(random.below(3) == 0 ? 600 : 100)) * kMillisecond;
  const std::array<Slowness, 4> kinds{{{.disk = delay},
                                       {.apply = delay},
                                       {.link = delay / 2},
                                       {.pause = delay, .pause_period = delay * 5 / 4}}};
  host.slow_down(kinds.at(random.below(kinds.size())));
  cluster_.world.counters[Count::kSlowMembers]++;

  const Micros duration = random.below(10 * kSecond);
  keep_reading(host, 200 * kMillisecond, duration);
  cluster_.world.timeline.after(duration, [&host] { host.slow_down({}); });
}

// Only the extremes can show that the margin of a lease is too small.
void Simulation::draw_boot_clock() {
  constexpr std::array<uint64_t, 3> kRates{kSlowestBootClock, 1000, kFastestBootClock};
  Random& random = randoms_.at(static_cast<size_t>(Fault::kClockDrift));
  cluster_.plan.boot_clock_per_thousand = kRates.at(random.below(kRates.size()));
}

// Checks that each member that gets the log gets a lease, and that the COMMITs of all are then released in time.
void Simulation::check_leases_work() {
  World& world = cluster_.world;
  std::vector<SimHost*> hosts;
  for (const Member& member : cluster_.leader()->process()->core().configuration().members) {
    SimHost* host = cluster_.find(member.id);
    if (member.role != MemberRole::kSpare && host != nullptr && host->is_running()) hosts.push_back(host);
  }

  // The leader may make a standby a spare at any time, and a clean stop may outlast the faults by Leaving::kLeaveTime.
  const auto is_served = [this](SimHost* host) {
    if (!host->is_up() || host->is_stopping()) return false;

    SimHost* leads = cluster_.leader();
    if (leads == nullptr) return true;
    const Member* member = leads->process()->core().configuration().find(host->identity.node_id);
    return member != nullptr && member->role != MemberRole::kSpare;
  };
  const auto have_leases = [&] {
    std::erase_if(hosts, [&](SimHost* host) { return !is_served(host); });
    for (SimHost* host : hosts) host->process()->reads().read();
    return std::ranges::all_of(hosts, [](SimHost* host) { return host->process()->reads().has_lease(); });
  };
  if (!cluster_.run_until(have_leases))
    return world.checker.fail("a reader gets no lease:" + cluster_.describe());

  // The leader may change as well, which costs one round.
  constexpr int kRounds = 3;
  for (int round = 0; round < kRounds; round++) {
    const uint64_t acked = world.counters[Count::kForwardsAcked] + hosts.size();
    const uint64_t timed_out = world.counters[Count::kCommitsTimedOut];
    for (SimHost* host : hosts) host->process()->write_anywhere(0, kSecond);

    const auto is_waiting = [](SimHost* host) { return host->process()->reads().has_waiting_commits(); };
    const auto have_returned = [&] {
      return world.counters[Count::kForwardsAcked] >= acked && std::ranges::none_of(hosts, is_waiting);
    };
    if (cluster_.run_until(have_returned, 2 * kSecond) &&
        world.counters[Count::kCommitsTimedOut] == timed_out)
      return;
    cluster_.run_until(have_leases);
  }
  world.checker.fail("COMMITs are not released:" + cluster_.describe());
}

}  // namespace dqlite::raft::sim
