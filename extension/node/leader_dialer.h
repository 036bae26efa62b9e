// Connects a follower to the leader, from which it leases the write lock.
//
// The caller may be inside a lock call of SQLite, and a name server or a lost packet may take seconds. So a
// thread, `dqlite-dial`, connects, and the next call finds what it got. The caller also holds the write lock, so it never
// waits for the Raft loop. Any thread.
#pragma once

#include <future>
#include <memory>
#include <string>

#include "codec/base/threads/mutex.h"
#include "raft/node.h"
#include "vfs/link/link_pool.h"

namespace dqlite::extension {

// True if a connection to the node's port that begins so is one of these.
bool is_lease_client(ByteView first_bytes);
// Sets the options that both ends need: no delay, and an end when the other machine is gone or either has a new address.
void tune_for_leases(int socket);

struct LeaseSocket {
  vfs::HeldDescriptor descriptor;
  base::SocketStream stream;
};

class LeaderDialer final : public vfs::Dialer {
 public:
  LeaderDialer(raft::Node& node, raft::tls::Security security);

  uint64_t peer() override { return node_.leader_term(); }
  Result<std::unique_ptr<vfs::Link>> dial(Deadline deadline) override;
  std::string silence() override;
  [[nodiscard]] bool crosses_network() const override { return true; }

 private:
  raft::Node& node_;
  const raft::tls::Security security_;
  Mutex mutex_;  // held while a caller waits for the attempt, which is 20 ms at most
  // The attempt that is under way, or waits to be taken. It is abandoned if the term or the endpoint changes.
  std::future<Result<LeaseSocket>> attempt_ DQLITE_GUARDED_BY(mutex_);
  uint64_t attempt_term_ DQLITE_GUARDED_BY(mutex_) = 0;
  std::string attempt_endpoint_ DQLITE_GUARDED_BY(mutex_);
};

}  // namespace dqlite::extension
