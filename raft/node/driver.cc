#include "raft/node/driver.h"

#include <utility>

#include "codec/base/clock.h"
#include "raft/node.h"

namespace dqlite::raft {

namespace {

constexpr int64_t kLostAfterMs = 2000;  // of silence, for the operator's log

}  // namespace

Driver::Driver(const Parts& parts)
    : parts_(parts),
      loop_(*this),
      transport_(loop_.context(), *this),
      handshake_(parts.file, parts.reader),
      identity_(parts.file.identity()),
      discovery_(loop_.context(), transport_, handshake_, parts.shared, parts.options.tick_ms,
                 [this] { return membership(); }),
      reporter_(parts.options.directory.substr(0, parts.options.directory.rfind('/')), kLostAfterMs) {
  loop_.context().security = parts.options.security;
  set_address("");
  handshake_.set_place({parts.options.failure_domain, parts.options.weight, parts.options.url});
  handshake_.set_hears(
      [this](uint64_t instance, uint64_t nonce) { return transport_.hears(instance, nonce); });
  handshake_.set_removed([this](NodeId id) { return member_ && member_->was_removed(id); });
  parts_.shared.caught_up.store(true);  // there is no data yet; `become_member` knows better
}

void Driver::set_address(const std::string& address) {
  address_ = address;
  handshake_.set_identity(identity_, address_);
}

// --- events ---

void Driver::on_tick() {
  if (phase_ == Phase::kEnded) return transport_.tick();  // a failed node may still take requests of HTTP
  details_are_stale_ = true;
  finished_join_client_.reset();
  transport_.tick();
  if (join_client_) join_client_->tick();
  if (founding_client_) founding_client_->tick();
  discovery_.tick();
  post_periodic_jobs();
  if (member_) member_->tick();
}

// Gives the reader what is due once a second.
void Driver::post_periodic_jobs() {
  constexpr int kPeriodicJobIntervalMs = 900;  // with a tick's delay: two runs within two seconds
  const NodeOptions& options = parts_.options;
  if (runs_periodic_jobs_ || (!options.security.keyring && !options.each_second)) return;
  periodic_due_in_ms_ -= options.tick_ms;
  if (periodic_due_in_ms_ > 0) return;
  periodic_due_in_ms_ = kPeriodicJobIntervalMs;
  runs_periodic_jobs_ = true;
  parts_.reader.post([this, &options] {
    if (options.security.keyring) options.security.keyring->look();
    if (options.each_second) options.each_second();
    loop_.post([this] { runs_periodic_jobs_ = false; });
  });
}

PeerDiscovery::Membership Driver::membership() const {
  using enum PeerDiscovery::Membership;
  if (member()) return member_->is_removed() ? kRemoved : kMember;
  return phase_ == Phase::kNew ? kNew : kNone;
}

void Driver::add_keys(NodeStatus& status) const {
  if (!parts_.options.security.keyring) return;
  const std::string own = parts_.options.security.keyring->current()->fingerprint();
  for (MemberStatus& each : status.members) each.key = each.is_self ? own : transport_.key_of(each.member.id);
}

void Driver::on_soon() {
  if (phase_ != Phase::kEnded && member_) member_->soon();
}

void Driver::on_iteration_end() {
  if (phase_ == Phase::kEnded) return;
  const NodeId leader_before = parts_.shared.leader.load();
  const NodeState before = parts_.shared.node_state.load();
  if (member_) member_->iterate();
  if (phase_ == Phase::kEnded) return;
  if (recovery_) recovery_->maybe_finish();
  // Whoever sees a change of the voters applied must find it in the status, too.
  const size_t voters = member_ ? member_->core().configuration().voter_count() : 0;
  const bool changed = std::exchange(voters_in_details_, voters) != voters ||
                       parts_.shared.leader.load() != leader_before ||
                       parts_.shared.node_state.load() != before;
  if (changed || details_are_stale_) refresh_details();
}

void Driver::on_iteration_sent() {
  if (phase_ != Phase::kEnded && member_) member_->wake_threads();
}

void Driver::refresh_details() {
  details_are_stale_ = false;
  NodeStatus status;
  status.identity = identity_;
  status.address = address_;
  status.reachability = transport_.reachability();
  if (member_) member_->fill(status);
  add_keys(status);
  const std::string claimed = discovery_.warning();
  if (!claimed.empty()) status.warning += (status.warning.empty() ? "" : "; ") + claimed;
  parts_.shared.messages_sent.store(transport_.messages_sent());
  parts_.shared.set_details(status);
  reporter_.observe(status);
}

// Sets the new address of a member that moved at once: the change of the configuration may need its vote
// [C3].
Status Driver::judge_hello(const net::Hello& hello) {
  discovery_.hello_received(hello);
  Status judged = handshake_.judge_hello(hello);
  if (!judged || hello.node_id == 0) return judged;
  Result<net::Address> address = net::parse_address(hello.address);
  if (address) transport_.set_peer(hello.node_id, *address);
  return judged;
}

// Drops messages while this node's membership is not durable; `handshake_` refuses the greetings of members
// until then.
void Driver::handle_message(Message message) {
  if (member()) member_->step(message);
}

void Driver::handle_heard(NodeId peer) {
  if (member()) member_->heard_from(peer);
}

void Driver::handle_request(net::ConnectionId from, net::Request request) {
  if (member()) {
    member_->handle_request(from, std::move(request));
  } else if (const auto* join = std::get_if<net::JoinRequest>(&request)) {
    transport_.reply(from, answer_without_cluster(*join));
  }
}

void Driver::handle_reply(NodeId from, net::Reply reply) {
  if (member()) member_->handle_reply(from, std::move(reply));
}

void Driver::handle_boot_report(NodeId from, const net::BootReport& report) {
  if (member()) member_->handle_boot_report(from, report);
}

void Driver::handle_lag_report(NodeId from, const net::LagReport& report) {
  if (member()) member_->handle_lag_report(from, report);
}

void Driver::handle_link_lost(NodeId peer) {
  if (member()) member_->link_lost(peer);
}

// --- proposals and questions ---

Status Driver::refusal() const {
  if (phase_ == Phase::kEnded) return end_reason_;
  if (phase_ == Phase::kJoining || phase_ == Phase::kEntering) {
    return {Code::kNoQuorum,
            "this node is joining the cluster at " + identity_.join_target + " and is not a member yet"};
  }
  if (phase_ == Phase::kMember) return ForcedRecovery::refusal();
  return {Code::kNoQuorum, "this node belongs to no cluster yet"};
}

void Driver::propose(Proposal proposal) {
  if (member()) return member_->propose(std::move(proposal));
  parts_.applier.dropped({proposal.id, 0}, refusal());
}

void Driver::recover(bool force, const NewClusterCompletion& completion) {
  switch (phase_) {
    case Phase::kEnded:
      return completion->complete(end_reason_);
    case Phase::kNew:
    case Phase::kFounding:
      return completion->complete(
          Status(Code::kRefused,
                 "this node belongs to no cluster yet: there is nothing to recover. A write founds "
                 "one, and dqlite_join makes it a member of another"));
    case Phase::kJoining:
    case Phase::kEntering:
      return completion->complete(Status(
          Code::kRefused, refusal().message() +
                              ": it holds nothing that could be recovered. If that cluster is lost, name a "
                              "member of another with dqlite_join, or empty this node's directory"));
    case Phase::kMember:
      return recovery_->begin(force, completion);
  }
}

void Driver::set_corruption(const std::string& reason) {
  // The doubt is kept in every phase: nobody repeats it after this node has left its cluster for one of its
  // own.
  if (member_) member_->set_corruption(reason);
}

// --- the end ---

void Driver::poison(const Status& reason) {
  if (phase_ == Phase::kEnded) return;
  end(NodeState::kPoisoned, Status(Code::kPoisoned, reason.message()));
}

void Driver::disk_full(const Status& status) {
  parts_.shared.set_warning(status.message());
  if (!status && member()) member_->durable_point_moved();  // the log's own tail may take the space
}

void Driver::shut_down() {
  const Index commit = member() ? member_->commit_index() : 0;
  end(NodeState::kStopped,
      Status(Code::kPoisoned,
             "it was ended, by dqlite_stop() or with its process, and starts again with the next one"));
  parts_.writer.close(commit);
  loop_.end();
}

void Driver::end(NodeState node_state, const Status& reason) {
  if (phase_ != Phase::kEnded) {
    refresh_details();
    parts_.applier.poison(reason);
    end_reason_ = reason;
  }
  phase_ = Phase::kEnded;
  if (node_state == NodeState::kPoisoned && parts_.options.serves_http) {
    transport_.close_except_http();
  } else {
    transport_.close();
  }
  join_client_.reset();
  finished_join_client_.reset();
  founding_client_.reset();
  parts_.shared.end(node_state, reason);
  if (member_) member_->fail_all(reason);
  for (const IndexCompletion& waiter : join_waiters_) waiter->complete(reason);
  for (const StatusCompletion& waiter : founding_waiters_) waiter->complete(reason);
  discovery_.stop(reason);
  join_waiters_.clear();
  founding_waiters_.clear();
}

}  // namespace dqlite::raft
