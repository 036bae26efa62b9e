// A member's side of the locks: takes a request to whichever node leads, and remembers the replies for the node's status.
// Loop thread.
//
// Every request is idempotent, so it is repeated after a temporary failure and after a change of the leader.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <set>
#include <vector>

#include "raft/core/core.h"
#include "raft/loop/completion.h"
#include "raft/loop/event_loop.h"
#include "raft/net/network.h"
#include "raft/node.h"

namespace dqlite::raft {

using LocksCompletion = std::shared_ptr<Completion<Result<std::vector<codec::LockView>>>>;

class LockClient {
 public:
  // Passes a call to this node's own LockServer, which may answer at once.
  using AskHere = std::function<void(const net::LockCall&)>;

  // `first_id` must differ from the IDs of this member's earlier processes; a random number will do.
  LockClient(const Core& core, net::Network& network, const EventLoop& loop, AskHere ask_here,
             uint64_t first_id)
      : core_(core), network_(network), loop_(loop), ask_here_(std::move(ask_here)), next_id_(first_id) {}

  void begin(codec::LockRequest request, Deadline deadline, LocksCompletion completion);
  void handle_reply(const net::LockReply& reply);
  // Takes what this node, as the leader, has just answered to any member.
  void take_views(const std::vector<codec::LockView>& views);
  void handle_link_lost(NodeId peer);
  void tick();
  // Asks the leader for its view, unless a request is open.
  void refresh();
  void fail_all(const Status& reason);

  // Returns the locks of services.
  [[nodiscard]] std::vector<LockStatus> status() const;
  // Returns the committed locks that connections on this machine hold.
  [[nodiscard]] std::vector<codec::LockView> own_connection_locks() const;
  // Returns the locks whose programs have just succeeded on this machine.
  [[nodiscard]] std::set<std::string> finished_jobs() const;

 private:
  struct Call {
    codec::LockRequest request;
    Deadline began_at;
    Deadline deadline;
    LocksCompletion completion;
    NodeId asked = 0;  // the leader that has the request
    Term asked_in = 0;
    Status last_refusal{};
  };
  struct LocalRun {
    codec::Fence fence;
    Deadline until;
    bool is_stopping = false;  // for a status without the leader's view
  };

  void send(uint64_t id);
  [[nodiscard]] std::vector<codec::LockView> views_for_new_leader() const;
  void remember(const Call& call, const std::vector<codec::LockView>& locks);
  void maybe_refresh();

  const Core& core_;
  net::Network& network_;
  const EventLoop& loop_;
  const AskHere ask_here_;
  uint64_t next_id_;
  std::map<uint64_t, Call> calls_;

  std::vector<codec::LockView> views_;  // of the services, from the newest reply
  std::optional<Deadline> viewed_at_;
  Term viewed_term_ = 0;
  Index viewed_configuration_ = 0;
  std::map<std::string, LocalRun> local_runs_;   // by name
  std::map<std::string, Deadline> finished_at_;  // by name
};

}  // namespace dqlite::raft
