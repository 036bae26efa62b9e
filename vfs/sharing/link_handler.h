// Acts for another process at one link: stands in line for the write turn, has it and commits, as a thread of
// the application would; and answers what a guest cannot find in the shared memory.
//
// Safety rests on no lease. Pages are committed only under a turn that is held at that moment, and only if
// they stand on the tip [G14, G15]. Nothing begins before the last byte of a COMMIT [G16]. Whatever a
// stand-in holds ends with its link, but for a turn whose transaction may come back (LeaseServer::keep_for). It
// ends the link of a borrower that is silent [G24, G63].
#pragma once

#include <map>
#include <memory>
#include <vector>

#include "vfs/access/lease_protocol.h"
#include "vfs/sharing/lease_server.h"

namespace dqlite::vfs {

class LinkHandler {
 public:
  LinkHandler(LeaseServer& lease_server, Link& link, Origin origin)
      : lease_server_(lease_server),
        databases_(lease_server.node().databases()),
        link_(link),
        origin_(origin) {}
  ~LinkHandler();
  LinkHandler(const LinkHandler&) = delete;
  LinkHandler& operator=(const LinkHandler&) = delete;

  // Returns when the link has ended.
  void run();

 private:
  using Locks = std::vector<std::unique_ptr<LeasedLock>>;

  // link_handler.cc
  Status greet();
  bool handle(const sharing::Frame& frame);
  template <typename Request>
  bool handle_as(const sharing::Frame& frame);
  template <typename Message>
  bool answer(const Result<Message>& result) {
    return result ? link_.send(*result, silence_ends(Clock::now())).is_ok() : refuse(result.status());
  }
  bool refuse(const Status& reason);
  [[nodiscard]] Deadline silence_ends(Deadline begin) const;
  [[nodiscard]] Deadline silent_since() const;
  Result<Database*> open(const std::string& name);
  // Each `serve` answers one request. False: the link is to end.
  bool serve(const sharing::Map& request);
  bool serve(const sharing::Read& request);
  bool serve(const sharing::Wait& request);
  bool serve(const sharing::Call& request);

  // link_handler_write.cc
  bool serve(const sharing::Acquire& request);
  bool serve(const sharing::Heartbeat& request);
  bool serve(const sharing::Release& request);
  sharing::Grant deposit(std::unique_ptr<LeasedLock> lent);
  Status wait_in_queue(LeasedLock& lent, const sharing::Acquire& request);
  Status become_writable(LeasedLock& lent, const sharing::Acquire& request);
  Result<WriteGrant> grant_for(LeasedLock& lent, const sharing::Acquire& request, Deadline deadline);
  bool keep_in_touch(const std::string& reason);
  void end_lease();

  // link_handler_commit.cc
  bool serve(const sharing::Pages& request);
  bool serve(const sharing::Commit& request);
  Result<sharing::Outcome> commit(const sharing::Commit& request, const Locks& locks);
  Status commit_as_leader(const sharing::Commit& request, std::span<CommitPart> parts,
                          const CommitTerms& terms);

  LeaseServer& lease_server_;
  DatabaseSet& databases_;
  Link& link_;
  const Origin origin_;
  std::string who_;
  uint64_t member_ = 0;
  std::map<uint64_t, std::shared_ptr<Publisher>> mappings_;
  uint64_t last_mapping_ = 0;
  uint64_t lease_ = 0;                    // 0: no turn is lent on this link
  bool is_for_guest_ = false;             // the follower has passed that turn to a guest
  Deadline asked_at_;                     // when the last Acquire was taken up
  std::weak_ptr<Lease> upstream_lease_;   // from the leader, for that one
  std::map<uint64_t, FrameList> frames_;  // for the next COMMIT, by loan
  Status frames_kept_;
};

}  // namespace dqlite::vfs
