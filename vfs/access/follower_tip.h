// The tip of one database on a follower, while the node has the leader's write lock.
//
// A lease brings the leader's proposals, which `adopt` puts on the tip here. Each COMMIT under the lease adds its own
// proposal, sends it to the leader, and passes the lock on at once. The log then decides: an entry with the name of the
// oldest proposal commits it, and any other entry discards them all (LogApplier::apply_command).
//
// Safety depends on none of this. The leader checks each proposal against its own tip, and a COMMIT succeeds only when
// the log has an entry of its name. Discarding a proposal decides nothing, because the leader may have it: its COMMIT
// then asks the leader by name, and is sent again if necessary (remote_commit.h) [G68].
//
// Called by the holder of the local write lock, and by COMMITs that have released it.
#pragma once

#include <optional>

#include "vfs/access/lease_client.h"
#include "vfs/access/lease_protocol.h"
#include "vfs/replica/replication.h"

namespace dqlite::vfs {

class FollowerTip {
 public:
  FollowerTip(DatabaseDirectory& databases, Replication& replication, Database& database)
      : databases_(databases), replication_(replication), database_(database) {}

  // Makes the tip that of the leader, which `grant` describes. The entry `grant.newest` must be applied. Returns false
  // if the two still differ at `deadline`, and nobody may write then.
  bool adopt(const sharing::Grant& grant, Deadline deadline);

  // Commits a transaction by a proposal, and releases its write lock. Returns nothing, and keeps the lock, if the
  // transaction has to be sent as pages. `part.after` is set as by `commit_remotely`, unless `is_applied` is set: it is
  // then the state on this node.
  std::optional<Status> commit(LeaseClient& client, CommitPart& part, const CommitTerms& terms,
                               bool& is_applied);

 private:
  struct Sent {
    uint64_t id = 0;
    std::shared_ptr<ProposalWaiter> waiter{};
    std::weak_ptr<Link> link{};  // which the leader closes if it refuses or loses a proposal
    CommitTerms retry{};
    OpenProposals::Step step{};
    bool is_decided = false;
  };

  bool try_adopt(const sharing::Grant& grant, Deadline deadline);
  [[nodiscard]] bool can_propose(const CommitPart& part, const sharing::Grant& grant) const;
  bool send(LeaseClient& client, CommitPart& part, const sharing::Grant& grant, Sent& sent);
  Status await_outcome(LeaseClient& client, CommitPart& part, Sent& sent, bool& is_applied);
  static bool is_committed(Sent& sent, Deadline deadline);
  bool wait_until_retry(LeaseClient& client, Sent& sent);
  void forget(uint64_t id);

  DatabaseDirectory& databases_;
  Replication& replication_;
  Database& database_;
  Mutex mutex_;
  Condition forgotten_;
  OpenProposals open_ DQLITE_GUARDED_BY(mutex_);
};

}  // namespace dqlite::vfs
