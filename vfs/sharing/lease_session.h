// Serves the write requests of one link: it queues for the write lock, holds it and commits for another process, as
// a thread of the application would.
//
// Pages are committed only under a lock that is held at that moment, and only if their
// base is the tip [G14, G15]. Nothing begins before the last byte of a COMMIT [G16]. The lock is released when the
// session ends, or later if it was promised (LockPromise). Runs on the thread of the link.
#pragma once

#include <map>
#include <memory>
#include <vector>

#include "vfs/sharing/lease_server.h"

namespace dqlite::vfs {

class LeaseSession {
 public:
  LeaseSession(LeaseServer& server, Link& link, const LinkPeer& peer)
      : server_(server), link_(link), peer_(peer) {}
  ~LeaseSession();
  LeaseSession(const LeaseSession&) = delete;
  LeaseSession& operator=(const LeaseSession&) = delete;

  // Each of these serves one request, and returns false if the link has to be closed.
  bool serve(const sharing::Acquire& request);
  bool serve(const sharing::Heartbeat& request);
  bool serve(const sharing::Release& request);
  bool serve(const sharing::Pages& request);
  bool serve(const sharing::Commit& request);
  bool serve(const sharing::Proposal& request);

  [[nodiscard]] bool has_lease() const { return lease_ != 0; }
  // Called when the link has broken. Blocks while the lease is kept for a transaction that may return.
  void keep_lease_for_guest();

 private:
  using Locks = std::vector<std::unique_ptr<LeasedLock>>;

  [[nodiscard]] bool is_member() const { return peer_.origin == Origin::kMember; }
  Result<SharedDatabase> requested_database(const sharing::Acquire& request);
  Status wait_in_queue(LeasedLock& leased, const sharing::Acquire& request);
  Status become_writable(LeasedLock& leased, const sharing::Acquire& request);
  Result<WriteGrant> request_grant(LeasedLock& leased, const sharing::Acquire& request, Deadline deadline);
  Status confirm_read_lease();
  sharing::Grant describe_lease(const LeasedLock& leased, bool with_proposals);
  void promise(LeasedLock& leased, sharing::Grant& grant, Clock::duration waited);
  std::unique_ptr<LeasedLock> take_back(uint64_t lease);
  bool report_waiting(const std::string& reason);
  bool propose(LeasedLock& leased, const sharing::Proposal& request);
  Result<sharing::Outcome> commit(const sharing::Commit& request, const Locks& locks);
  Status commit_as_leader(const sharing::Commit& request, std::span<CommitPart> parts,
                          const CommitTerms& terms);
  void store(FrameList& frames, uint32_t page_number, Result<Bytes> page);
  void end_lease();

  LeaseServer& server_;
  DatabaseDirectory& databases_ = server_.node().databases();
  Replication& replication_ = server_.node().storage().replication();
  LogApplier& applier_ = server_.node().storage().applier();
  Link& link_;
  const LinkPeer& peer_;
  uint64_t lease_ = 0;                    // 0: there is none
  bool is_for_guest_ = false;             // true if the follower has passed the lease on to a guest
  std::weak_ptr<Lease> upstream_lease_;   // on a follower: the leader's lease behind this one
  std::map<uint64_t, FrameList> frames_;  // for the next COMMIT, by lease
  Status frames_stored_;
};

}  // namespace dqlite::vfs
