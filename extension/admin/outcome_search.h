// Finds out whether a named transaction is committed, and sees to it that the answer stays true.
//
// What the node does not remember (vfs/commit/outcomes.h) is read from its log. If neither has the transaction
// or its abort record, the name is fenced, and the leader's next entries decide. Runs on the thread of an admin command.
#pragma once

#include <functional>
#include <utility>

#include "codec/base/clock.h"
#include "extension/node/local_node.h"
#include "vfs/commit/outcomes.h"

namespace dqlite::extension {

class OutcomeSearch {
 public:
  // The node has applied the entry `named.after`.
  OutcomeSearch(LocalNode& node, const vfs::TransactionName& named, std::function<bool()> is_cancelled,
                Deadline deadline)
      : node_(node),
        name_(named.name),
        after_(named.after),
        is_cancelled_(std::move(is_cancelled)),
        deadline_(deadline) {}

  // True: it is committed, and applied here. False: it never will be. A failure says why nobody knows.
  Result<bool> decide();

 private:
  using Outcome = vfs::Outcomes::Outcome;

  Status search();
  Status read_log();
  Status ask_cluster();
  void take(const vfs::Outcomes::Finding& found);
  [[nodiscard]] bool is_decided() const {
    return outcome_ == Outcome::kCommitted || (outcome_ == Outcome::kClosed && !has_gap_);
  }
  [[nodiscard]] bool is_over() const { return Clock::now() >= deadline_ || is_cancelled_(); }

  LocalNode& node_;
  const uint64_t name_;
  uint64_t after_;  // what the entries up to here say is in `outcome_`
  const std::function<bool()> is_cancelled_;
  const Deadline deadline_;
  Outcome outcome_ = Outcome::kOpen;
  uint64_t index_ = 0;         // of the entry that says so
  bool has_gap_ = false;       // the log has dropped entries that may have been the transaction
  bool is_caught_up_ = false;  // with what was committed when the search began
};

}  // namespace dqlite::extension
