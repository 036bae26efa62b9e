// Runs a cluster under a seed. In the safety phase any fault may happen. In the liveness phase the faults
// end, some hosts are frozen for good, and the rest, a majority, must make progress within a bounded virtual
// time.
//
// The damage is never more than a cluster can survive: bits flip on one host at a time, of three voters or
// more, and a removal or demotion leaves a majority of sound voters. A host that finds damage repairs itself
// from the others, or takes no part any more if it cannot. The one exception is `restore-many`
// (simulation_loss.cc).
#pragma once

#include "tests/sim/fault_plan.h"
#include "tests/sim/sim_launcher.h"

namespace dqlite::raft::sim {

struct SimulationOptions {
  uint64_t seed = 1;
  std::set<Fault> without;
  Micros safety = 0;  // length of the safety phase; 0: as the seed draws it
  bool trace = false;
};

class Simulation {
 public:
  explicit Simulation(const SimulationOptions& options);

  // Returns what was violated, or an empty text.
  std::string run();
  [[nodiscard]] const Counters& counters() const { return cluster_.world.counters; }
  [[nodiscard]] uint64_t trace_hash() const { return cluster_.world.trace.hash(); }
  [[nodiscard]] Micros safety() const { return plan_.safety; }

 private:
  // --- the safety phase ---
  void begin();
  void add_host();
  void add_or_pause_replica(SimHost& host, Random& random);
  void begin_faults();
  void repeat(Fault fault);
  void happen(Fault fault, Random& random);
  void harm_process(Fault fault, SimHost& host, Random& random);
  void harm_disk(Fault fault, SimHost& host, Random& random);
  void harm_network(Fault fault, SimHost& host, Random& random);
  void operate(Fault fault, SimHost& host, Random& random);
  void change_members(Fault fault, SimHost& asked, Random& random);
  void maybe_downgrade(const SimHost& dropping, Random& random);
  void begin_transactions(SimHost& first, Random& random);
  void break_links_after(Micros delay);
  bool everybody_knows_the_addresses();
  bool knows_the_cluster(SimHost& host);
  void take_care();
  void clients();
  SimHost& any_host(Random& random);
  void restore(SimHost& host, Random& random);
  void lose_file(SimHost& host, Random& random);
  void restore_many(Random& random);
  void note_loss(const std::set<int>& gone_back);
  void add_launcher(SimHost& host);
  SimLauncher& any_launcher(Random& random);
  void disturb_launcher(SimHost& host, Random& random);
  void begin_reads(SimHost& host, Random& random);
  void suspend(Random& random);
  void slow_down(SimHost& host, Random& random);
  void draw_boot_clock();
  [[nodiscard]] bool is_whole();
  [[nodiscard]] bool may_be_damaged();
  [[nodiscard]] bool others_know_all(SimHost& host);
  [[nodiscard]] bool may_lose_vote(NodeId member);

  // --- the liveness phase ---
  void calm();
  void freeze_some();
  [[nodiscard]] bool may_be_promoted(NodeId member);
  void live();
  void check_transactions_end();
  void check_every_member_writes();
  void check_leases_work();
  void check_loss_is_told();
  [[nodiscard]] bool programs_run();
  void check_programs_run(Micros limit);
  void check_services_serve(Micros limit);

  const SimulationOptions options_;
  FaultPlan plan_;
  SimCluster cluster_;
  Random client_random_;
  std::array<Random, kFaults> randoms_;
  std::vector<std::shared_ptr<SimLeaseClient>> transactions_;
  std::vector<std::unique_ptr<SimLauncher>> launchers_;
  bool is_calm_ = false;
  bool has_restored_many_ = false;
  bool is_loss_known_ = false;     // to a host that did not go back
  Micros vote_is_lost_until_ = 0;  // a voter may be on its way out
};

}  // namespace dqlite::raft::sim
