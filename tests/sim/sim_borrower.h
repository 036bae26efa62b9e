// Model of one transaction that borrows the leader's write turn (vfs/access/remote_commit.cc). It runs
// beside the node of its host, and outlives that node's process as a guest does.
//
// It borrows the turn, waits until its own node has the tip, and sends a COMMIT with a name. Without an
// answer it borrows again, and repeats the COMMIT under that name. The invariant checker gets the outcome.
#pragma once

#include <memory>
#include <optional>

#include "tests/sim/sim_lender.h"

namespace dqlite::raft::sim {

class SimBorrower : public std::enable_shared_from_this<SimBorrower> {
 public:
  static std::shared_ptr<SimBorrower> begin(SimHost& host, Micros timeout);
  SimBorrower(SimHost& host, Micros timeout);

  // Ok, kNotCommitted or kUnknown; nothing while it is under way.
  [[nodiscard]] std::optional<Code> outcome() const { return outcome_; }

  // Called once, right before the first COMMIT leaves: the place for a scenario's fault.
  std::function<void()> before_commit;

 private:
  // Sends a request to the lender. `then` is called once: with the answer, or with kUnknown if none comes.
  template <typename T>
  void ask(std::function<void(SimLender&, SimLender::Answer<T>)> request, SimLender::Answer<T> then);
  void send(std::function<void(SimProcess&)> job);
  void borrow();
  void borrow_soon();
  void catch_up(const Grant& turn, Micros until);
  void commit(const Grant& turn);
  void finish(const Result<Index>& outcome);

  SimHost& host_;
  World& world_;
  const Micros deadline_;
  std::string lease_server_;  // its address
  NamedCommit request_;       // without a name: the transaction has not run yet
  std::optional<Code> outcome_;
};

}  // namespace dqlite::raft::sim
