// Connects a follower to the leader, from which it leases the write lock.
//
// The caller may be inside a lock call of SQLite, and a name server or a lost packet may take seconds. So a
// thread, `dqlite-dial`, connects, and the next call finds what it got. Any thread.
#pragma once

#include <memory>
#include <string>

#include "raft/node.h"
#include "vfs/link/link_pool.h"

namespace dqlite::extension {

// True if a connection to the node's port that begins so is one of these.
bool is_lease_client(ByteView first_bytes);
// Sets the options that both ends need: no delay, and an end when the other machine is gone.
void tune_for_leases(int socket);

class LeaderDialer final : public vfs::Dialer {
 public:
  LeaderDialer(raft::Node& node, raft::tls::Security security);

  uint64_t peer() override { return node_.leader_term(); }
  Status obstacle() override;
  Result<std::unique_ptr<vfs::Link>> dial(Deadline deadline) override;
  std::string silence() override;

 private:
  struct Attempts;

  raft::Node& node_;
  const raft::tls::Security security_;
  const std::shared_ptr<Attempts> attempts_;  // shared with the threads, for which nobody waits
};

}  // namespace dqlite::extension
