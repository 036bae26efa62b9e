// Cluster of simulated hosts, with verbs for scenarios. Time passes only in `run_for` and `run_until`.
#pragma once

#include "tests/sim/sim_host.h"
#include "tests/sim/sim_process.h"

namespace dqlite::raft::sim {

class SimCluster {
 public:
  explicit SimCluster(uint64_t seed);

  // --- time; it stops at a violation ---
  void run_for(Micros duration);
  // False: the condition did not come true within the time.
  bool run_until(const std::function<bool()>& condition, Micros limit = 60 * kSecond);
  // Suspends all machines at once. Only their boot clocks run meanwhile, so this takes no time on the timeline.
  void suspend(Micros duration);

  // --- hosts ---
  // Adds a host. Host 1 founds the cluster; the others ask the host `target` to take them in.
  SimHost& add_host(int target = 1);
  // Adds hosts until there are that many voters, and waits for a leader that may write.
  void form(int voters);
  void await_voters(size_t count);
  SimHost& host(int number) { return *hosts_.at(number); }
  [[nodiscard]] std::map<int, std::unique_ptr<SimHost>>& hosts() { return hosts_; }
  // Running leader of the newest term, if it may write, or null.
  [[nodiscard]] SimHost* leader();
  // Like `leader`, but includes one that has applied its no-op and still waits for older read leases.
  [[nodiscard]] SimHost* elected();
  SimHost* await_leader(Micros limit = 60 * kSecond);
  SimHost& follower();  // any host that runs and does not lead
  void isolate(SimHost& host);
  void restart(SimHost& host);

  // --- writes ---
  // Makes that many writes through the leader, each acknowledged before the next. False: not within the time.
  bool write(int count, size_t padding = 100, Micros limit = 120 * kSecond);
  // Begins clients that write until `stop_load`.
  void begin_load(Micros interval, size_t padding = 100);
  void stop_load() { load_++; }
  // True if all members that get the log have applied all that is committed, and have the same state.
  [[nodiscard]] bool is_settled();
  bool settle(Micros limit = 60 * kSecond) {
    return run_until([this] { return is_settled(); }, limit);
  }

  [[nodiscard]] uint64_t acked() const { return world.counters[Count::kWritesAcked]; }
  [[nodiscard]] const std::string& violation() const { return world.checker.violation(); }
  // Newest and newest committed configurations that the running members know.
  [[nodiscard]] std::vector<Configuration> configurations();
  [[nodiscard]] SimHost* find(NodeId member);
  // True if each of these configurations has a majority without the hosts for which `is_out` is true.
  bool has_majority_without(const std::function<bool(SimHost&)>& is_out);
  [[nodiscard]] std::string describe();

  World world;
  Random random;
  NodeOptions options;  // of hosts that are added later
  HostPlan plan;        // of hosts that are added later

 private:
  SimHost* newest_leader(const std::function<bool(const SimProcess&)>& is_ready);
  void load(uint64_t generation, Micros interval, size_t padding);

  const uint64_t seed_;
  std::map<int, std::unique_ptr<SimHost>> hosts_;
  uint64_t load_ = 0;
};

}  // namespace dqlite::raft::sim
