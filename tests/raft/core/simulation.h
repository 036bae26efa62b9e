// A cluster that is driven by a seed. Every choice is drawn from it: who ticks, which messages are delivered,
// lost, repeated or reordered, which write reaches its disk, who crashes with how much of its last write, and
// what clients and operators ask for. So a failing seed reproduces the failure.
//
// In the first phase anything may happen, and the guarantees must hold. In the second one the network works,
// although one member may be down for good, and the cluster must make progress within a bounded time.
//
// The seed first decides on the kind of the run (swarm testing): how many members, how bad the network, how
// slow the disks, and which operations occur at all. So seeds differ in kind and not only in order.
#pragma once

#include "raft/core/random.h"
#include "tests/raft/core/cluster.h"

namespace dqlite::raft {

class Simulation : private Cluster {
 public:
  explicit Simulation(uint64_t seed);

  // Returns an empty text, or what was violated.
  std::string run(int steps);

  // How often each event happened. A simulation without events would prove nothing.
  struct Counts {
    int elections = 0, commits = 0, crashes = 0, proposals = 0, refused_bases = 0, membership_changes = 0,
        transfers = 0, transfers_done = 0, reads = 0, reads_done = 0, snapshots = 0, installs = 0,
        log_reads = 0, corruptions = 0, repairs = 0, early_commits = 0;
    void add(const Counts& other);
  };
  [[nodiscard]] const Counts& counts() const { return counts_; }

 private:
  struct Shape {
    int loss = 0, duplicate = 0, disk_speed = 0, crash = 0, partition = 0, membership = 0, transfer = 0,
        read = 0, compact = 0, propose = 0, pause = 0, wake = 0, storm = 0, network_speed = 0, corrupt = 0,
        tell_commit = 0, leases = 0, full = 0;
  };
  struct Read {
    NodeId member;
    uint64_t generation;
    Index committed_before;  // by any member; for a read without a term, no-ops do not count
  };

  bool chance(int per_thousand) { return random_.below(1000) < static_cast<uint64_t>(per_thousand); }
  TestMember& any();
  TestMember* any_live();
  void step();
  void move_network();
  void move_disks(TestMember& m);
  void grant_leases(TestMember& m);
  void fault();
  void partition(TestMember& m);
  void storm();
  void crash_now(TestMember& m);
  void restart_now(TestMember& m);
  void corrupt(TestMember& m);
  [[nodiscard]] bool is_any_damaged() const;
  void client();
  void read(TestMember& m);
  void propose_stream(TestMember& m);
  void operate();
  void check_outcomes(TestMember& m);
  void check_early_commit(const TestMember& follower, EntryId entry);
  void create_joiners();
  void after_step();
  [[nodiscard]] bool can_spare(NodeId frozen) const;
  void calm();
  void calm_tick();
  [[nodiscard]] bool is_everywhere(const TestMember& leading, Index target) const;
  std::string live();
  [[nodiscard]] std::string describe() const;

  Random random_;
  Shape shape_;
  Counts counts_;
  std::map<uint64_t, Read> reads_;
  uint64_t next_id_ = 1;
  std::map<NodeId, uint64_t> generations_;
  std::map<NodeId, int> clock_speed_;  // ticks in a thousand steps
  std::set<NodeId> frozen_;
  std::set<NodeId> full_;  // the members whose disks store nothing at present
  std::set<NodeId> retired_;
  // The newest entry of each stream, appended or applied, on which a leader's client builds. It is valid for
  // one term and until a restart.
  struct Tip {
    Term term = 0;
    std::map<uint64_t, EntryId> newest;
  };
  std::map<NodeId, Tip> tips_;
};

}  // namespace dqlite::raft
