// Makes the leadership transfers that LeaderPolicy chooses, between transactions so that no open transaction fails.
//
// A transfer runs on a thread of its own, `dqlite-transfer`, because it waits for writers. After a burst, the thread of the follower's
// link starts that thread, which then also makes the choice. One thread at a time calls the methods.
#pragma once

#include <atomic>
#include <functional>
#include <thread>

#include "codec/base/threads/mutex.h"
#include "extension/node/leader_policy.h"

namespace dqlite::extension {

class ClientCounts;

class LeaderBalancer {
 public:
  // All three must outlive this object.
  LeaderBalancer(raft::Node& consensus, vfs::LeaseServer& lease_server, const ClientCounts& clients);
  ~LeaderBalancer() { join(); }
  LeaderBalancer(const LeaderBalancer&) = delete;
  LeaderBalancer& operator=(const LeaderBalancer&) = delete;

  // Called about once a second. Never waits. Throws if there is no memory or no thread.
  void check(const raft::NodeStatus& status);
  // Follows no further burst, and waits for the end of a transfer, which takes at most twice `transfer_timeout`.
  void join();

 private:
  void note_commit(const vfs::FollowerCommit& commit);
  bool is_thread_running() DQLITE_REQUIRES(mutex_);
  void start_thread(std::function<void()> work) DQLITE_REQUIRES(mutex_);

  // These three run on the thread.
  void follow_burst(raft::NodeId id);
  void transfer_and_log(const LeaderChoice& choice, raft::Term term);
  Status transfer(const LeaderChoice& choice, raft::Term term);

  raft::Node& consensus_;
  vfs::LeaseServer& lease_server_;
  const ClientCounts& clients_;
  const vfs::LockTimings& timings_;
  // Each transaction of a follower takes it, so it is never held during a call of the consensus or of the lease server.
  Mutex mutex_;
  LeaderPolicy policy_ DQLITE_GUARDED_BY(mutex_){timings_};
  std::atomic<bool> has_finished_{false};  // the thread
  std::thread thread_ DQLITE_GUARDED_BY(mutex_);
};

}  // namespace dqlite::extension
