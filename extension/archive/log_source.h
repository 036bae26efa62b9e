// What the writer of an archive requires from its node. The tests implement it, too.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "codec/base/clock.h"
#include "extension/archive/descent.h"
#include "raft/state_machine.h"

namespace dqlite::extension::archive {

struct LogFacts {
  enum class Role : uint8_t {
    kNone,  // it has no data: it is new, a spare, or removed
    kStarting,
    kFollower,
    kLeader,
  };

  Role role = Role::kNone;
  raft::ClusterId cluster{};
  raft::Term term = 0;
  size_t rank = 0;        // its place among the members, from 0
  raft::EntryId start{};  // the log begins after this entry
  raft::Index applied = 0;
  uint64_t appended_bytes = 0;  // only grows
  UtcTime time{};               // read after `applied`
  bool is_alone = false;        // the cluster has no other member
  Descent descent{};
  // The newest change of members in a cluster of several, or 0. A member that has joined with a snapshot lacks entries before
  // it, and can continue the archive without a gap only if the archive has reached this entry.
  raft::Index members_changed_at = 0;
};

class LogSource {
 public:
  virtual ~LogSource() = default;
  // These three never block. Any thread.
  [[nodiscard]] virtual UtcTime now() const { return utc_now(); }
  [[nodiscard]] virtual Deadline steady_now() const { return Clock::now(); }
  // Returns the newest applied entry that has changed a database.
  virtual raft::Index newest_change() = 0;
  // Waits until the node has caught up since its start, and has applied the entry `index`. Any thread.
  virtual Status wait_applied(raft::Index index, Deadline deadline) = 0;

  virtual LogFacts facts() = 0;
  // As raft::Node::read_committed.
  virtual Result<std::vector<raft::Entry>> read(raft::Index from, size_t max_bytes) = 0;
  // Says that more of the log may be dropped.
  virtual void hold_moved() = 0;
  // Opens the stream of vfs/replica/snapshot.h.
  virtual Result<std::unique_ptr<raft::SnapshotSource>> open_base() = 0;
  // True if the database exists, and this node cannot read it.
  virtual bool lacks_database(uint64_t /*id*/) { return false; }
  // Commits a choice mark (codec/command.h), and returns it when this node has applied it.
  virtual Result<raft::EntryId> append_choice_mark() = 0;
  // Stores that the duty of LogFacts::descent is done.
  virtual Status end_duty() = 0;
};

}  // namespace dqlite::extension::archive
