// Carries questions from the state machine of one member to that of another, or to its own
// (StateMachine::inquire). Both sides are here: this node's questions, and its answers to others.
//
// An answer may take minutes. So a question is repeated under its id, which also shows whether the other
// member still runs. That member replies that it is busy, and begins anew if it was restarted meanwhile. It
// sends the answer when it is ready, and keeps it for a while, since it may be lost with its connection. An answer
// is sent once on each connection, because on a slow link the question is repeated while the answer travels.
// Loop thread.
#pragma once

#include <functional>
#include <map>

#include "codec/base/clock.h"
#include "raft/loop/completion.h"
#include "raft/loop/event_loop.h"
#include "raft/net/network.h"
#include "raft/state_machine.h"

namespace dqlite::raft {

using AnswerCompletion = std::shared_ptr<Completion<Result<Bytes>>>;

class StateQueries {
 public:
  // `first_id`: the id of the first question of this process; a random number will do.
  StateQueries(NodeId self, net::Network& network, EventLoop& loop, StateMachine& state_machine,
               uint64_t first_id)
      : self_(self), network_(network), loop_(loop), state_machine_(state_machine), next_id_(first_id) {}

  void set_self(NodeId self) { self_ = self; }

  // Completed with kTimeout when the member has been silent for `silence`. A question is dropped when nobody
  // else holds its completion any more.
  void ask(NodeId member, SharedBytes question, Clock::duration silence, AnswerCompletion completion);
  void handle_reply(NodeId from, net::InquiryReply reply);
  // `from`: 0 for this node itself.
  void handle_inquiry(net::ConnectionId from, net::Inquiry inquiry);
  void tick();
  void fail_all(const Status& reason);

 private:
  struct Ask {
    NodeId member = 0;
    SharedBytes question;
    Clock::duration silence{};
    AnswerCompletion completion;
    Deadline silent_at;
    int ticks = 0;  // since the question was sent
  };
  struct Work {
    uint64_t number = 0;  // in the order of arrival
    bool is_done = false;
    Status status{};
    Bytes answer{};
    int idle_ticks = 0;  // since the question last came
    net::ConnectionId asker = 0;
    net::ConnectionId answered = 0;  // the connection on which the answer was sent
  };

  void send(uint64_t id, const Ask& ask);
  void forget_oldest_answer();
  void begin_work(net::Inquiry inquiry);
  void reply(uint64_t id);
  void reply_busy(net::ConnectionId to, uint64_t id);
  void send_reply(net::ConnectionId to, net::InquiryReply reply);

  NodeId self_;
  net::Network& network_;
  EventLoop& loop_;
  StateMachine& state_machine_;
  uint64_t next_id_;
  std::map<uint64_t, Ask> asks_;
  std::map<uint64_t, Work> works_;
  uint64_t works_begun_ = 0;
};

}  // namespace dqlite::raft
