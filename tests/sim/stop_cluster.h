// A simulated cluster of three voters and some standbys, whose machines stop as they do under dqlite-run.
#pragma once

#include <set>

#include "tests/sim/sim_cluster.h"
#include "tests/sim/sim_launcher.h"

namespace dqlite::raft::sim {

class StopCluster : public SimCluster {
 public:
  using Machines = std::set<int>;

  explicit StopCluster(uint64_t seed) : SimCluster(seed) { options.roles.voters = 3; }

  // Adds machines until there are `count`. The first three vote.
  void grow(int count);
  // Gives a machine a launcher of `--single`, and waits until that has claimed the lock.
  SimLauncher& launch(int number, const LauncherPlan& launcher_plan = {});
  // Sends SIGTERM after `delay`. The node stops when the machine's launcher has released its lock.
  void stop_after(Micros delay, int number);
  void crash(int number);
  // Returns the time until these machines are down. It is a violation if that exceeds the limit of a stop.
  Micros await_exits(const Machines& machines);
  Micros stop_together(const Machines& machines);

  // Returns the voters in the leader's committed configuration, or none if there is no leader.
  Machines voters();
  // Returns the machine that runs the program, or 0.
  [[nodiscard]] int holder() const;
  // True if the newest configuration that `await_exits` has seen has a lock.
  [[nodiscard]] bool has_left_lock() const { return has_left_lock_; }
  // True if a configuration has had other voters than the first three, during `await_exits`.
  [[nodiscard]] bool have_votes_moved() const { return have_votes_moved_; }
  // Returns how many nodes began to stop more than `time` after the first, because their launchers took longer.
  [[nodiscard]] auto late_nodes(Micros time) const {
    return std::ranges::count_if(stopped_at_, [&](Micros each) { return each > stopped_at_.front() + time; });
  }

 private:
  void stop_node_after_launcher(int number);
  void observe(SimHost& each);

  std::map<int, std::unique_ptr<SimLauncher>> launchers_;
  std::vector<Micros> stopped_at_;
  EntryId newest_;
  bool has_left_lock_ = false;
  bool have_votes_moved_ = false;
};

}  // namespace dqlite::raft::sim
