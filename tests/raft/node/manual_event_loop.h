// Event loop and network of a member on the test's own thread: jobs wait until the test runs them, and
// messages that are sent are kept.
#pragma once

#include <deque>
#include <map>
#include <optional>
#include <set>
#include <vector>

#include "codec/base/clock.h"
#include "raft/loop/event_loop.h"
#include "raft/net/network.h"

namespace dqlite::raft {

class ManualEventLoop final : public EventLoop {
 public:
  bool post(Job job) override {
    jobs_.push_back(std::move(job));
    return true;
  }
  void call_soon(int) override {}
  void attend(SerialExecutor& executor) override {
    attended.insert(&executor);
    executor.wake();
  }
  [[nodiscard]] Deadline now() const override { return Clock::now(); }
  [[nodiscard]] Deadline boot_time() const override { return fixed_boot_time.value_or(now()); }

  // Runs the next job. False: there is none.
  bool run() {
    if (jobs_.empty()) return false;
    const Job job = std::move(jobs_.front());
    jobs_.pop_front();
    job();
    return true;
  }

  std::set<const SerialExecutor*> attended;
  std::optional<Deadline> fixed_boot_time;  // if set, read leases expire only when the test changes it

 private:
  std::deque<Job> jobs_;
};

class KeepingNetwork final : public net::Network {
 public:
  void set_peer(NodeId peer, const base::Address& address) override { addresses[peer] = address.text(); }
  void keep_peers(const std::vector<NodeId>& peers) override { kept = peers; }
  [[nodiscard]] std::vector<NodeId> peers() const override { return {}; }
  [[nodiscard]] std::string address_of(NodeId peer) const override {
    const auto found = addresses.find(peer);
    return found == addresses.end() ? "" : found->second;
  }
  bool send(const Message& message) override {
    sent.push_back(message);
    return true;
  }
  bool send_forward(NodeId, const net::ForwardRequest&) override { return false; }
  bool send_member_request(NodeId peer, const net::MemberRequest&) override {
    asked.push_back(peer);
    return false;
  }
  bool send_inquiry(NodeId, const net::Inquiry&) override { return false; }
  bool send_lock_call(NodeId, const net::LockCall&) override { return false; }
  void wake(NodeId) override {}
  bool send_boot_report(NodeId, const net::BootReport&) override { return false; }
  [[nodiscard]] bool hears(uint64_t, uint64_t) const override { return false; }
  [[nodiscard]] bool answers(NodeId peer) const override { return answering.contains(peer); }
  void refuse_members(const std::function<Status(const net::Hello&)>& judge) override {
    std::erase_if(accepted_hellos, [&](const net::Hello& hello) { return !judge(hello); });
  }
  void reply(net::ConnectionId, const net::JoinReply&) override {}
  void reply(net::ConnectionId, const net::ForwardReply&) override {}
  void reply(net::ConnectionId, const net::MemberReply& reply) override { replies.push_back(reply); }
  void reply(net::ConnectionId, const net::InquiryReply& reply) override { inquiry_replies.push_back(reply); }
  void reply(net::ConnectionId, const net::LockReply&) override {}
  [[nodiscard]] Status link_failure(NodeId) const override { return Status::ok(); }
  [[nodiscard]] Status link_refusal(NodeId peer) const override {
    const auto found = refusals.find(peer);
    return found == refusals.end() ? Status::ok() : found->second;
  }

  std::deque<Message> sent;
  std::vector<net::InquiryReply> inquiry_replies;
  std::optional<std::vector<NodeId>> kept;
  std::vector<net::Hello> accepted_hellos;
  std::vector<NodeId> asked;  // to change the members
  std::vector<net::MemberReply> replies;
  std::map<NodeId, std::string> addresses;
  std::set<NodeId> answering;
  std::map<NodeId, Status> refusals;
};

}  // namespace dqlite::raft
