// Driver of a node: takes it from new to member to stopped, and hands every event to the part that handles
// it.
//
//   new ──bootstrap──► founding ──► member
//   new ──join──► joining ⇄ (asks again) ──taken in──► entering ──► member
//                 joining ──all machines of its list promised──► founding ──► member
//   member ──recover, by force──► leaving ──► member, alone
//
// The reader does the disk work of these steps (raft/recovery/member_files.h). Loop thread only, except for the
// constructor and the section "before the loop runs". A fault of any part ends in `poison`: from then on
// nothing is sent, stored or acknowledged, the state machine and all waiters are told, and the node's files
// are left as they are.
#pragma once

#include <memory>

#include "codec/base/clock.h"
#include "raft/bootstrap/founding_client.h"
#include "raft/bootstrap/join_client.h"
#include "raft/bootstrap/peer_discovery.h"
#include "raft/loop/uv_loop.h"
#include "raft/net/transport.h"
#include "raft/node.h"
#include "raft/node/event_reporter.h"
#include "raft/node/forced_recovery.h"
#include "raft/node/member_runtime.h"
#include "raft/state_machine.h"

namespace dqlite::raft {

class Driver final : public LoopDelegate, public net::TransportDelegate {
 public:
  // Threads and state that the node owns and the driver uses.
  struct Parts {
    const NodeOptions& options;
    Disk& disk;
    IdentityFile& file;
    StateMachine& state_machine;
    SharedNodeState& shared;
    Worker& reader;
    LogWriter& writer;
    Applier& applier;
  };

  explicit Driver(const Parts& parts);

  [[nodiscard]] UvLoop& loop() { return loop_; }
  [[nodiscard]] net::Transport& transport() { return transport_; }
  [[nodiscard]] PeerDiscovery& discovery() { return discovery_; }

  // --- before the loop runs ---
  // Address at which others reach this node; empty without network.
  void set_address(const std::string& address);
  void begin_as_member(const MemberFiles& files) { become_member(files); }
  void resume_join(const net::Addresses& targets, const FoundingPromise& promise);
  // Marks a member that is about to fail, so that nobody takes it for a new node meanwhile.
  void begin_as_failed() { phase_ = Phase::kEntering; }
  // Publishes what `status` shows. Called before the loop runs, too, so that there is a status from the first
  // moment on.
  void refresh_details();

  // Returns null unless this node is a running member; `refusal` then says why.
  [[nodiscard]] MemberRuntime* member() const {
    return phase_ == Phase::kMember && !recovery_->is_leaving() ? member_.get() : nullptr;
  }
  [[nodiscard]] Status refusal() const;

  // --- asked by application threads, by way of the loop ---
  void bootstrap(bool adopted, StatusCompletion completion);
  void check_unclaimed(bool has_data, StatusCompletion completion) {
    discovery_.check_unclaimed(has_data, std::move(completion));
  }
  // Joins the cluster of the only target, or that of any of several targets. If none of several has one, they
  // found a cluster together. Completed with the index that must be applied here before the node counts as
  // joined.
  void join(const net::Addresses& targets, IndexCompletion completion);
  // Founds the cluster without those machines of the list that do not answer. Completed when this node
  // belongs to a cluster.
  void found_without_missing(StatusCompletion completion);
  void propose(Proposal proposal);
  void recover(bool force, const NewClusterCompletion& completion);
  void set_corruption(const std::string& reason);
  void set_weight(uint64_t weight) {
    handshake_.set_place({parts_.options.failure_domain, weight, parts_.options.url});
  }
  void shut_down();
  // Called when every thread of the node has ended.
  void close_log() {
    if (member_) member_->close_log();
  }
  bool wait_log_closed(Deadline deadline) { return !member_ || member_->wait_log_closed(deadline); }

  // --- told by the other threads, by way of the loop ---
  void poison(const Status& reason);
  void disk_full(const Status& status);

 private:
  enum class Phase : uint8_t { kNew, kFounding, kJoining, kEntering, kMember, kEnded };

  // --- LoopDelegate ---
  void on_tick() override;
  void on_soon() override;
  void on_iteration_end() override;
  void on_iteration_sent() override;
  [[nodiscard]] bool may_poll() const override {
    return transport_.has_peers() && !(member_ && member_->moves_snapshot());
  }
  [[nodiscard]] bool is_gathering() const override { return member_ && member_->is_gathering(); }

  // --- net::TransportDelegate ---
  net::Hello make_hello(NodeId peer) override { return handshake_.make_hello(peer); }
  Status judge_hello(const net::Hello& hello) override;
  Status judge_answer(NodeId peer, const net::Hello& answer) override {
    return handshake_.judge_answer(peer, answer);
  }
  void handle_message(Message message) override;
  void handle_heard(NodeId peer) override;
  void handle_request(net::ConnectionId from, net::Request request) override;
  void handle_reply(NodeId from, net::Reply reply) override;
  void handle_founding(net::ConnectionId from, const net::FoundingRequest& request) override;
  void handle_boot_report(NodeId from, const net::BootReport& report) override;
  void handle_lag_report(NodeId from, const net::LagReport& report) override;
  void handle_link_lost(NodeId peer) override;
  bool takes_clients() override { return parts_.options.client_arrived != nullptr; }
  void handle_client(net::ClientArrival&& arrival) override {
    parts_.options.client_arrived(std::move(arrival));
  }

  void post_periodic_jobs();
  [[nodiscard]] PeerDiscovery::Membership membership() const;
  void add_keys(NodeStatus& status) const;

  // --- becoming a member ---
  void founded(const Result<MemberFiles>& files);
  void store_targets(const net::Addresses& targets);
  void target_not_stored(const Status& reason);
  void begin_asking(const net::Addresses& targets);
  void retire_join_client();
  void taken_in(const net::JoinReply& reply);
  void entered(const net::JoinReply& reply, const net::Address& leader, const Result<MemberFiles>& files);
  void become_member(const MemberFiles& files);
  void join_held_up();
  void store_removal();
  void renumber(uint64_t start);
  void set_identity(const Identity& identity);
  void publish_node_state(NodeState node_state);
  void abandon_join(const Status& reason);
  void join_as_member(const net::Addresses& targets, const IndexCompletion& completion);
  [[nodiscard]] net::JoinReply answer_without_cluster(const net::JoinRequest& request);

  // --- one list for all machines (driver_founding.cc) ---
  void begin_asking_all(const net::Addresses& list);
  void look_up_target();
  void ask_member(const net::Address& member);
  void member_held_up();
  void found_with_list();

  // --- the end ---
  void end(NodeState node_state, const Status& reason);

  const Parts parts_;
  UvLoop loop_;
  net::Transport transport_;
  HandshakePolicy handshake_;
  std::string address_;
  Identity identity_;
  Phase phase_ = Phase::kNew;
  Status end_reason_;
  bool details_are_stale_ = true;
  size_t voters_in_details_ = 0;
  // True if some cluster may count this node as a member because of an earlier request.
  bool join_may_have_effect_ = false;
  std::unique_ptr<MemberRuntime> member_;
  std::unique_ptr<ForcedRecovery> recovery_;  // set together with `member_`
  std::unique_ptr<JoinClient> join_client_;
  std::unique_ptr<JoinClient> finished_join_client_;  // its callback may still be on the stack
  std::unique_ptr<FoundingClient> founding_client_;   // while joining, if several machines were named
  FoundingPromise promise_;
  bool reached_itself_ = false;  // the join under way has led to this node
  std::unique_ptr<net::Lookup> target_lookup_;
  bool target_is_one_machine_ = false;  // as that lookup has shown
  PeerDiscovery discovery_;
  EventReporter reporter_;
  int periodic_due_in_ms_ = 0;
  bool runs_periodic_jobs_ = false;
  std::vector<IndexCompletion> join_waiters_;
  std::vector<StatusCompletion> founding_waiters_;
};

}  // namespace dqlite::raft
