// Asks a cluster to take this node in: asks the target, follows redirects to the leader, and repeats the
// request until the node is a member. A join that was begun continues after a restart, too [B7]. `problem` says
// why the node is not a member yet. Loop thread.
#pragma once

#include <memory>

#include "raft/net/exchange.h"

namespace dqlite::raft {

class JoinClient {
 public:
  struct Events {
    // Called exactly once.
    std::function<void(const net::JoinReply&)> taken_in;
    // `problem` has changed.
    std::function<void()> held_up;
  };

  // `list`: the machines that the user named, if the target is one of several.
  JoinClient(net::Context& context, const net::Address& target, const net::Hello& hello, Events events,
             std::string list = "");

  void tick();
  // Sends no further request while paused.
  void set_paused(bool is_paused) { is_paused_ = is_paused; }
  // Reason why the target did not take this node in at the last attempt; ok before the first answer. After
  // kRefused, or another of the caller's mistakes, asking again does not help until something is changed.
  [[nodiscard]] const Status& problem() const { return problem_; }
  [[nodiscard]] const net::Address& target() const { return target_; }
  // Address that the last answer came from.
  [[nodiscard]] const net::Address& asked() const { return asked_; }
  // True if no cluster can count this node as a member because of the requests that were sent here. A request
  // without an answer yet may have arrived.
  [[nodiscard]] bool is_without_effect() const { return is_without_effect_ && !exchange_; }

 private:
  void ask();
  void answered(const Result<net::JoinReply>& reply);
  void hold_up(const Status& problem, uint64_t delay_ms);

  net::Context& context_;
  const net::Address target_;
  const net::Hello hello_;
  const std::string named_;  // what the user named: the target, or the list
  const Events events_;
  net::Address ask_at_;  // the target, or the leader it named
  net::Address asked_;
  int redirects_ = 0;
  unsigned attempts_ = 0;
  uint64_t next_at_ms_ = 0;
  bool done_ = false;
  bool is_paused_ = false;
  bool is_without_effect_ = true;
  std::unique_ptr<net::JoinExchange> exchange_;
  std::unique_ptr<net::JoinExchange> finished_;  // its callback may still be on the stack
  Status problem_;
};

}  // namespace dqlite::raft
