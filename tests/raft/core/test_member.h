// One member of a cluster in memory: what its disk holds, what its state machine has applied, and what it has
// in memory until the next crash.
#pragma once

#include <deque>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <vector>

#include "raft/core/core.h"

namespace dqlite::raft {

// The content of one member's disk. The first of `entries` follows `start.last`.
struct TestDisk {
  HardState hard_state;
  LogStart start;
  std::vector<Entry> entries;
  Index commit = 0;
  Term vote_suspended_below = 0;
  EntryId former_end{};

  [[nodiscard]] Index last_index() const { return start.last.index + entries.size(); }
  [[nodiscard]] Term term_at(Index index) const;
  void write(const Persist& persist);
  // Removes the entries from `from` on, as damage that the member has noticed.
  void corrupt(Index from);
  [[nodiscard]] Recovered recovered() const;
};

// A state machine whose hash shows whether two members have applied the same entries. It also knows the
// newest entry of each stream.
struct TestStateMachine {
  EntryId last;
  uint64_t hash = 0;
  std::map<uint64_t, EntryId> streams;
};

struct TestMember {
  NodeId id = 0;
  CoreOptions options;
  TestDisk disk;
  TestStateMachine durable_state_machine;  // survives a crash

  // Members from here to `install` are lost in a crash.
  std::unique_ptr<Core> core;
  std::vector<Entry> log;  // all entries behind disk.start as the core sees them: on disk or on their way
  std::deque<Persist> writes;
  TestStateMachine state_machine;
  Index apply_to = 0;
  std::vector<LogReadRequest> log_reads;
  size_t log_reads_asked = 0;
  std::set<NodeId> greeted_by;  // the members whose current process has sent its hello to this one
  std::optional<Message> install;
  // State of the core that the test saw last.
  Term seen_term = 0;
  Index seen_commit = 0;
  bool seen_leading = false;

  // Outcomes, which the test checks.
  std::vector<LeadershipEvent> leadership;
  std::vector<ProposalOutcome> proposals;
  std::vector<ReadOutcome> reads;
  std::optional<Status> transfer;
  std::optional<Status> poisoned;
  std::vector<SnapshotRequest> snapshots;

  // Writes reach the disk at once unless disk_held is set, and entries are applied at once
  // unless apply_held is.
  bool disk_held = false;
  bool apply_held = false;
  // True if `settle` does not run the timer that sends the commit index to the followers.
  bool commit_timer_held = false;
};

}  // namespace dqlite::raft
