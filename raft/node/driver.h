// Owns the loop and the transport of a node, and hands every event to the part that handles it: the Joiner
// until the node is a member, and then the MemberRuntime.
//
// Loop thread only, except for the constructor and the section "before the loop runs". A fault of any part ends
// in `poison`: from then on nothing is sent, stored or acknowledged, the state machine and all waiters are told,
// and the node's files are left as they are.
#pragma once

#include <memory>
#include <string>

#include "codec/base/clock.h"
#include "raft/bootstrap/joiner.h"
#include "raft/bootstrap/peer_discovery.h"
#include "raft/bootstrap/rejoiner.h"
#include "raft/loop/uv_loop.h"
#include "raft/node.h"
#include "raft/node/forced_recovery.h"
#include "raft/node/member_runtime.h"

namespace dqlite::raft {

// Tells the operator's log (codec/base/log/event_log.h) what has changed in the cluster: it compares each status of
// the node with the one before. Loop thread only.
class EventReporter {
 public:
  // `node` names this node in each line. A member that is silent for `silence_ms` counts as lost.
  // `feature_level` is that of the node's directory at the start.
  EventReporter(std::string node, int64_t silence_ms, uint32_t feature_level)
      : node_(std::move(node)), silence_ms_(silence_ms), reported_level_(feature_level) {}

  void observe(const NodeStatus& status);

 private:
  void report_leader(const NodeStatus& status);
  void report_feature_level(const NodeStatus& status);
  void report_locks(const NodeStatus& status) const;
  void report_member(const MemberStatus& member, const MemberStatus* before, bool leads) const;
  [[nodiscard]] std::string why_elected(const NodeStatus& status) const;

  const std::string node_;
  const int64_t silence_ms_;
  // Not taken from `before_`, because after each start the status begins at a lower level until the Raft log is known to be committed.
  uint32_t reported_level_;
  NodeStatus before_;
  std::string last_leader_;  // address; stays while there is none
  bool has_lost_majority_ = false;
};

// Returns the status of a call that comes after the node was shut down.
Status refusal_of_stopped();

class Driver final : public LoopDelegate, public net::TransportDelegate {
 public:
  // Threads and state that the node owns and the driver uses.
  struct Parts {
    const NodeOptions& options;
    Disk& disk;
    IdentityFile& file;
    StateMachine& state_machine;
    SharedNodeState& shared;
    JobQueue& reader;
    LogWriter& writer;
    Applier& applier;
  };

  explicit Driver(const Parts& parts);

  [[nodiscard]] UvLoop& loop() { return loop_; }
  [[nodiscard]] net::Transport& transport() { return transport_; }
  [[nodiscard]] Joiner& joiner() { return joiner_; }
  [[nodiscard]] PeerDiscovery& discovery() { return discovery_; }

  // --- before the loop runs ---
  // Address at which others reach this node; empty without network.
  void set_address(const std::string& address) { handshake_.set_identity(identity(), address); }
  // Publishes what `status` shows. Called before the loop runs, too, so that there is a status from the first
  // moment on.
  void refresh_details();

  // Returns null unless this node is a running member; `refusal` then says why.
  [[nodiscard]] MemberRuntime* member() const {
    return member_ && !is_ended() && !recovery_->is_leaving() ? member_.get() : nullptr;
  }
  [[nodiscard]] Status refusal() const;

  // --- asked by application threads, by way of the loop; see Node ---
  void bootstrap(bool adopted, StatusCompletion completion);
  void check_unclaimed(bool has_data, StatusCompletion completion) {
    if (Status allowed = joiner_.check_may_found(); !allowed && joiner_.is_new())
      return completion->complete(allowed);
    discovery_.check_unclaimed(has_data, std::move(completion));
  }
  void join(const base::Addresses& targets, IndexCompletion completion);
  void found_without_missing(StatusCompletion completion);
  void propose(Proposal proposal);
  void recover(bool force, const std::string& damage, const NewClusterCompletion& completion);
  void set_corruption(const std::string& reason);
  void set_weight(uint64_t weight) {
    handshake_.set_placement({parts_.options.failure_domain, weight, parts_.options.url});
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
  // --- LoopDelegate ---
  void on_tick() override;
  void on_soon() override;
  void on_iteration_end() override;
  void on_iteration_sent() override;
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
  SharedBytes reservations() override;
  void handle_founding(net::ConnectionId from, const net::FoundingRequest& request) override;
  void handle_boot_report(NodeId from, const net::BootReport& report) override;
  std::optional<net::LagReply> handle_lag_report(NodeId from, const net::LagReport& report) override;
  void handle_lag_reply(NodeId from, const net::LagReply& reply) override;
  std::optional<net::CopyProgress> handle_copy_report(NodeId from, const net::CopyProgress& report) override;
  void handle_copy_reply(const net::CopyProgress& reply) override;
  bool has_leader() override;
  void handle_link_lost(NodeId peer) override;
  bool takes_clients() override { return parts_.options.client_arrived != nullptr; }
  void handle_client(net::ClientArrival&& arrival) override {
    parts_.options.client_arrived(std::move(arrival));
  }

  void post_periodic_jobs();
  Status admit(const net::JoinRequest& request);
  void handle_join(net::ConnectionId from, const net::JoinRequest& request);
  void refuse_join(net::ConnectionId from, net::JoinCode code, const Status& reason);
  void handle_join_as_member(net::ConnectionId from, const net::JoinRequest& request);
  [[nodiscard]] PeerDiscovery::Membership membership() const;
  void describe_links(NodeStatus& status) const;
  void become_member(const MemberFiles& files, const base::Addresses& list);
  void store_removal();
  [[nodiscard]] base::Addresses rejoin_targets() const;
  void rejoin_as(NodeId id);
  void maybe_accept_location();
  void renumber(uint64_t start);
  void update_identity(const std::function<void(Identity&)>& change);
  void end(NodeState node_state, const Status& reason);
  [[nodiscard]] bool is_ended() const { return !end_reason_.is_ok(); }
  [[nodiscard]] bool has_no_cluster() const { return !member_ && !is_ended(); }
  // The loop's copy. `Parts::file` belongs to the reader.
  [[nodiscard]] const Identity& identity() const { return handshake_.identity(); }

  const Parts parts_;
  UvLoop loop_;
  net::Transport transport_;
  HandshakePolicy handshake_;
  Joiner joiner_;
  PeerDiscovery discovery_;
  Rejoiner rejoiner_;
  std::unique_ptr<MemberRuntime> member_;
  std::unique_ptr<ForcedRecovery> recovery_;  // set together with `member_`
  EventReporter reporter_;
  Status end_reason_;
  bool is_location_accepted_ = false;
  bool details_are_stale_ = true;
  size_t members_in_details_ = 0;
  size_t voters_in_details_ = 0;
  int periodic_due_in_ms_ = 0;
  // Waits one tick for LocalData::admit, which is sooner than the node would ask again.
  std::optional<std::pair<net::ConnectionId, net::JoinRequest>> deferred_join_;
  bool runs_periodic_jobs_ = false;
};

}  // namespace dqlite::raft
