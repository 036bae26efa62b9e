// The leader's side of the locks: passes requests to a LockArbiter, appends its changes, and answers. Loop thread.
//
// An answer waits until a majority has confirmed this leader, and until every change of a lock is committed. So it never shows a
// grant that could be rolled back, nor a holder whose successor is appended.
#pragma once

#include <functional>
#include <map>
#include <optional>

#include "raft/core/core.h"
#include "raft/locks/lock_arbiter.h"
#include "raft/loop/event_loop.h"
#include "raft/net/network.h"

namespace dqlite::raft {

class LockServer {
 public:
  // Begins a ReadIndex round in the present term, and calls its argument once with the outcome.
  using Confirm = std::function<void(std::function<void(const Status&)>)>;
  using AnswerHere = std::function<void(const net::LockReply&)>;
  // Takes the views of each answer, so that this node's status shows whatever any launcher has been told.
  using ShowHere = std::function<void(const std::vector<codec::LockView>&)>;

  LockServer(Core& core, net::Network& network, const EventLoop& loop, Confirm confirm,
             AnswerHere answer_here, ShowHere show_here, LockArbiter::WeightOf weight_of)
      : core_(core),
        network_(network),
        loop_(loop),
        confirm_(std::move(confirm)),
        answer_here_(std::move(answer_here)),
        show_here_(std::move(show_here)),
        weight_of_(std::move(weight_of)) {}

  // `from` is 0 for this node itself. The answer may come before this returns.
  void handle(net::ConnectionId from, const net::LockCall& call);
  // `awaits_voters` is true while this node has founded a cluster that cannot commit transactions yet.
  void tick(bool awaits_voters);
  void set_leaving(std::set<NodeId> members) {
    if (arbiter_) arbiter_->set_leaving(std::move(members));
  }
  // Called at the end of each iteration. Returns true if the core has new output.
  bool answer_confirmed();

 private:
  struct Pending {
    net::ConnectionId from = 0;
    uint64_t id = 0;
    bool is_confirmed = false;
  };

  bool follow_leadership();
  bool advance();
  [[nodiscard]] bool may_answer();
  void answer(net::ConnectionId to, const net::LockReply& reply);

  Core& core_;
  net::Network& network_;
  const EventLoop& loop_;
  const Confirm confirm_;
  const AnswerHere answer_here_;
  const ShowHere show_here_;
  const LockArbiter::WeightOf weight_of_;

  Term term_ = 0;                        // of `arbiter_`
  std::optional<LockArbiter> arbiter_;   // set while this node leads
  std::map<uint64_t, Pending> pending_;  // by ticket
  uint64_t next_ticket_ = 1;
};

}  // namespace dqlite::raft
