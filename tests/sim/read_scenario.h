// Base of the scenarios in which hosts hold read leases.
#pragma once

#include <functional>
#include <utility>
#include <vector>

#include "tests/sim/scenario.h"

class ReadScenario : public SimScenario {
 public:
  SimHost* leader = nullptr;
  SimHost* reader = nullptr;
  SimHost* other = nullptr;
  SimNetwork& network = cluster.world.network;
  Counters& counters = cluster.world.counters;

  // Returns when the leases of earlier leaders have ended.
  void form(int voters) {
    cluster.form(voters);
    cluster.run_for(kSecond);
    leader = cluster.leader();
    for (const auto& [number, host] : cluster.hosts()) {
      if (host.get() != leader) other = std::exchange(reader, host.get());
    }
  }
  // Adds three hosts, of which the first will lead.
  void add_a_fast_leader_and_slow_followers() {
    for (const uint64_t rate : {kFastestBootClock, kSlowestBootClock, kSlowestBootClock}) {
      cluster.plan.boot_clock_per_thousand = rate;
      cluster.add_host();
    }
  }
  static bool has_lease(SimHost* host) { return host->process()->reads().has_lease(); }
  static const Core& core_of(SimHost* host) { return host->process()->core(); }
  // Unlike `run_until`, this stops within a fraction of a round trip.
  void step_until(const std::function<bool()>& condition) {
    for (int step = 0; step < 100000 && cluster.violation().empty() && !condition(); step++)
      cluster.run_for(100);
    STRCMP_EQUAL("", cluster.violation().c_str());
    CHECK(condition());
  }
  void take_lease(SimHost* host) {
    keep_reading(*host, 50 * kMillisecond, 60 * kSecond);
    step_until([host] { return has_lease(host); });
  }
  // Returns while the new leader may still wait for older leases.
  void transfer_to(SimHost* host) {
    cluster.elected()->process()->change_members({MemberAction::kTransfer, host->identity.node_id, ""},
                                                 kSecond);
    step_until([&] { return cluster.elected() == host; });
  }
  // The timeouts of these followers end early, as if their ticks had piled up.
  void elect_while_the_leader_has_its_lease(const std::vector<SimHost*>& followers) {
    for (size_t round = 0; round < 40 && cluster.elected() == leader; round++) {
      followers[round % followers.size()]->process()->jump_clock(8);
      cluster.run_for(10 * kMillisecond);
    }
    STRCMP_EQUAL("", cluster.violation().c_str());
    CHECK(cluster.elected() != leader && has_lease(leader));
  }
  // Cuts the leader and the reader off together, and returns the other hosts.
  std::vector<SimHost*> cut_off_leader_and_reader() {
    std::vector<SimHost*> majority;
    for (const auto& [number, host] : cluster.hosts()) {
      if (host.get() == leader || host.get() == reader) continue;
      network.cut(number, leader->number());
      network.cut(number, reader->number());
      majority.push_back(host.get());
    }
    return majority;
  }
};
