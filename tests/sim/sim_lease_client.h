// Runs one transaction under a lease of the leader's write lock. The production CommitRetry decides its outcome, and
// this class replaces the thread and the links of vfs/access/remote_commit.cc.
//
// It runs beside the node of its host, and outlives that node's process as a guest does. It acquires the lease, waits
// until its own node has the tip, and sends a COMMIT. The invariant checker gets the outcome.
#pragma once

#include <memory>
#include <optional>

#include "tests/sim/sim_lease_server.h"

namespace dqlite::raft::sim {

class SimLeaseClient : public std::enable_shared_from_this<SimLeaseClient> {
 public:
  static std::shared_ptr<SimLeaseClient> begin(SimHost& host, Micros timeout);
  SimLeaseClient(SimHost& host, Micros timeout);

  // Returns ok, kNotCommitted or kUnknown, and nothing while the transaction runs.
  [[nodiscard]] std::optional<Code> outcome() const { return outcome_; }

  // Called once, right before the first COMMIT is sent. A scenario injects its fault here.
  std::function<void()> before_commit;

 private:
  // Sends a request to the server. `then` is called once: with the reply, or with nothing if none arrives in time.
  template <typename T>
  void ask(std::function<void(SimLeaseServer&, SimLeaseServer::Reply<T>)> request,
           std::function<void(const std::optional<Result<T>>&)> then);
  void send(std::function<void(SimProcess&)> job);
  void acquire();
  void acquire_soon();
  void catch_up(const sharing::Grant& grant, Micros until);
  void commit(const sharing::Grant& grant);
  void finish(const Result<Index>& outcome);

  SimHost& host_;
  World& world_;
  const Micros deadline_;
  std::string server_address_;
  uint64_t write_ = 0;  // the checker's id, and the name; 0: the transaction has not run yet
  uint64_t base_content_ = 0;
  vfs::CommitRetry retry_;
  std::optional<Code> outcome_;
};

}  // namespace dqlite::raft::sim
