// Client side of a membership change that a user asked for on this node (Node::change_members): repeats the
// request until the change is made or the deadline has passed.
//
// The request goes to the leader, which may be this node itself. While no leader is known, it goes to any
// member, which may know one. Each change names the state that is to be reached, so it is idempotent, and is
// repeated after every temporary failure and every lost answer. Loop thread.
#pragma once

#include <functional>
#include <map>
#include <string>

#include "codec/base/clock.h"
#include "raft/loop/completion.h"
#include "raft/loop/event_loop.h"
#include "raft/net/network.h"
#include "raft/node.h"

namespace dqlite::raft {

using MemberCompletion = std::shared_ptr<Completion<Result<MemberAnswer>>>;

class MemberClient {
 public:
  // Hands a request to this node's own MembershipHandler, which may answer at once.
  using AskHere = std::function<void(const net::MemberRequest&)>;
  // Returns kRefused if the member's version does not know the change, and another failure if that is not known yet.
  using CheckSupport = std::function<Status(const Member&, const MemberChange&)>;
  // Returns the address that the status shows for a member.
  using AddressOf = std::function<std::string(const Member&)>;

  MemberClient(Core& core, net::Network& network, const EventLoop& loop, AskHere ask_here,
               CheckSupport check_support = {}, AddressOf address_of = &Member::address)
      : core_(core),
        network_(network),
        loop_(loop),
        ask_here_(std::move(ask_here)),
        check_support_(std::move(check_support)),
        address_of_(std::move(address_of)) {}

  void begin(MemberChange change, Deadline deadline, MemberCompletion completion);
  // `from`: a member, or this node.
  void handle_reply(NodeId from, const net::MemberReply& reply);
  void handle_link_lost(NodeId peer);
  // Repeats the requests that wait, and ends those that are past their deadline. Called once per tick.
  void tick();
  void fail_all(const Status& reason);
  // Called when this node learns that it was removed, which may be before the leader's reply. Requests for that removal succeed,
  // and all others fail with `refusal`.
  void handle_own_removal(const Status& refusal);
  // True if a user of this process has asked to remove this node under its present id.
  [[nodiscard]] bool has_asked_to_leave() const { return leaving_id_ == core_.self(); }

 private:
  struct Ask {
    MemberChange change;
    Deadline deadline;
    MemberCompletion completion;
    NodeId asked = 0;              // member that has the request; 0: none
    NodeId hint = 0;               // leader that the last answer named
    NodeId leader_before = 0;      // leader when it was first asked; 0: this node hears of none, as a spare
    bool may_have_effect = false;  // an answer was lost
    bool was_refused = false;      // by the leader, for the moment
    Status last_refusal{};
  };

  [[nodiscard]] NodeId member_at(const std::string& address) const;
  void ask(uint64_t id, Ask& ask);
  [[nodiscard]] Status check_understood(NodeId id, const MemberChange& change) const;
  [[nodiscard]] NodeId next_to_ask(const Ask& ask);
  [[nodiscard]] static bool may_have_been_handed_over(const Ask& ask);
  [[nodiscard]] bool is_reached(const Ask& ask, const net::MemberReply& reply) const;
  void finish(uint64_t id, const Result<MemberAnswer>& outcome);
  [[nodiscard]] Status late(const Ask& ask) const;

  Core& core_;
  net::Network& network_;
  const EventLoop& loop_;
  const AskHere ask_here_;
  const CheckSupport check_support_;
  const AddressOf address_of_;
  uint64_t next_id_ = 1;
  NodeId leaving_id_ = 0;
  size_t next_member_ = 0;  // member to ask next while no leader is known
  std::map<uint64_t, Ask> asks_;
};

}  // namespace dqlite::raft
