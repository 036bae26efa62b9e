#include "raft/node/driver.h"

#include <algorithm>
#include <utility>

#include "codec/base/log/event_log.h"
#include "codec/base/text/lists.h"
#include "raft/bootstrap/local_data.h"
#include "raft/core/configuration.h"
#include "raft/net/peer_version.h"

namespace dqlite::raft {
namespace {

using base::Level;
using base::log_event;

const MemberStatus* status_of(const NodeStatus& status, NodeId id) {
  const auto found = std::find_if(status.members.begin(), status.members.end(),
                                  [id](const MemberStatus& each) { return each.member.id == id; });
  return found == status.members.end() || found->is_removed ? nullptr : &*found;
}

constexpr int64_t kLostAfterMs = 2000;  // of silence, for the operator's log

}  // namespace

void EventReporter::observe(const NodeStatus& status) {
  if (!base::is_logging()) return;
  const bool leads = status.leader != 0 && status.leader == status.identity.node_id;
  if (status.identity.node_id != before_.identity.node_id) {
    log_event(
        Level::kInfo, "this node is a cluster member",
        {{"id", status.identity.node_id}, {"cluster", status.identity.cluster_id.text()}, {"node", node_}});
  }
  for (const MemberStatus& member : status.members) {
    if (!member.is_removed && !before_.members.empty())
      report_member(member, status_of(before_, member.member.id), leads && before_.leader == status.leader);
  }
  for (const MemberStatus& member : before_.members) {
    if (member.is_removed || status_of(status, member.member.id) != nullptr) continue;
    log_event(Level::kInfo, "a member was removed",
              {{"member", member.member.address}, {"id", member.member.id}, {"node", node_}});
  }
  report_leader(status);
  report_feature_level(status);
  report_locks(status);
  before_ = status;
}

void EventReporter::report_feature_level(const NodeStatus& status) {
  if (status.feature_level <= reported_level_) return;

  reported_level_ = status.feature_level;
  log_event(
      Level::kInfo, "the feature level has risen",
      {{"to", uint64_t{reported_level_}}, {"why", feature_level_reason(reported_level_)}, {"node", node_}});
}

void EventReporter::report_locks(const NodeStatus& status) const {
  const auto view_in = [](const NodeStatus& of, const std::string& name) {
    const auto found =
        std::ranges::find(of.locks, name, [](const LockStatus& lock) { return lock.view.name; });
    return found == of.locks.end() ? codec::LockView{name} : found->view;
  };
  const auto report = [this](const char* words, const codec::LockView& lock) {
    log_event(Level::kInfo, words,
              {{"name", lock.name}, {"holder", lock.address}, {"epoch", lock.fence.epoch}, {"node", node_}});
  };

  for (const LockStatus& lock : before_.locks) {
    if (lock.view.fence.is_set() && view_in(status, lock.view.name).fence != lock.view.fence)
      report("a lock was released or has expired", lock.view);
  }
  for (const LockStatus& lock : status.locks) {
    const codec::LockView before = view_in(before_, lock.view.name);
    if (lock.view.fence.is_set() && before.fence != lock.view.fence) report("a lock was granted", lock.view);
    if (!lock.is_from_leader || before.ready_waiters() == lock.view.ready_waiters()) continue;

    log_event(Level::kInfo, "the launchers that wait for a lock have changed",
              {{"name", lock.view.name}, {"waiting", uint64_t{lock.view.ready_waiters()}}, {"node", node_}});
  }
}

void EventReporter::report_leader(const NodeStatus& status) {
  if (status.leader == before_.leader && (status.leader == 0 || status.term == before_.term)) return;
  if (status.leader != 0) {
    log_event(Level::kInfo, "a leader was elected",
              {{"leader", status.leader_address},
               {"id", status.leader},
               {"term", status.term},
               {"why", why_elected(status)},
               {"node", node_}});
    last_leader_ = status.leader_address;
    has_lost_majority_ = false;
    return;
  }
  if (status.is_handing_over || status_of(status, status.identity.node_id) == nullptr) return;
  const bool led = before_.leader == status.identity.node_id;
  has_lost_majority_ = led && status.term == before_.term;
  const char* why = has_lost_majority_
                        ? "this node could not reach a majority, or no majority could store its entries"
                    : status.term != before_.term ? "another member started an election"
                                                  : "the leader is not responding";
  log_event(Level::kWarning, "the leader was lost",
            {{"leader", last_leader_}, {"term", before_.term}, {"why", why}, {"node", node_}});
}

// A member without a vote is not asked for one, and so does not learn of a hand-over.
std::string EventReporter::why_elected(const NodeStatus& status) const {
  if (last_leader_.empty()) return "this node has just started or joined";
  if (status.is_handing_over) return last_leader_ + " transferred leadership";
  if (has_lost_majority_) return "this node had lost its quorum";
  if (last_leader_ == status.leader_address) return "the leader was restarted or temporarily unreachable";
  const MemberStatus* self = status_of(status, status.identity.node_id);
  const bool votes = self != nullptr && self->member.role == MemberRole::kVoter;
  return last_leader_ +
         (votes ? " could not be reached by a majority" : " transferred leadership or was unreachable");
}

// Only a leader hears from all members. A restart causes silence too, so the warning is left to the node's health check.
void EventReporter::report_member(const MemberStatus& member, const MemberStatus* before, bool leads) const {
  const auto report = [&](const char* words, const base::Field& detail) {
    log_event(Level::kInfo, words,
              {{"member", member.member.address}, {"id", member.member.id}, detail, {"node", node_}});
  };
  const base::Field role("role", role_name(member.member.role));
  if (before == nullptr) return report("a member has joined", role);
  if (member.member.role != before->member.role) report("a member has a new role", role);
  if (member.member.address != before->member.address)
    report("a member has a new address", {"from", before->member.address});
  if (!leads || member.member.role == MemberRole::kSpare) return;

  if (member.is_too_slow_for_lease != before->is_too_slow_for_lease) {
    const Clock::duration delay = member.commit_delay.value_or(Clock::duration());
    report(member.is_too_slow_for_lease ? "a member is too slow for a read lease"
                                        : "a member is no longer refused a read lease",
           {"delay_ms", static_cast<uint64_t>(delay / std::chrono::milliseconds(1))});
  }

  const bool is_silent = member.silent_ms >= silence_ms_;
  if (is_silent == (before->silent_ms >= silence_ms_)) return;
  report(is_silent ? "a member is not responding" : "a member is reachable again",
         {"silent_ms", static_cast<uint64_t>(is_silent ? member.silent_ms : before->silent_ms)});
}

Status refusal_of_stopped() {
  return {Code::kPoisoned, "the node was shut down by dqlite_stop() or by process exit"};
}

Driver::Driver(const Parts& parts)
    : parts_(parts),
      loop_(*this),
      transport_(loop_.context(), *this),
      handshake_(parts.file, parts.reader),
      joiner_({parts.options, parts.disk, parts.file, parts.state_machine, parts.shared, loop_, parts.reader,
               loop_.context(), transport_, handshake_},
              {[this](const MemberFiles& files, const base::Addresses& list) { become_member(files, list); },
               [this](StatusCompletion waiter) { member_->when_leading(std::move(waiter)); },
               [this] { details_are_stale_ = true; }, [this](const Status& reason) { poison(reason); }}),
      discovery_(loop_.context(), transport_, handshake_, parts.shared, parts.options.tick_ms,
                 [this] { return membership(); }),
      rejoiner_({parts.file, loop_, parts.reader, loop_.context(), handshake_,
                 [this] { return rejoin_targets(); }, [this] { member_->rejoin_refused(); },
                 [this](NodeId id) { rejoin_as(id); }}),
      reporter_(parts.options.directory.substr(0, parts.options.directory.rfind('/')), kLostAfterMs,
                parts.file.feature_level()) {
  loop_.context().security = parts.options.security;
  if (parts.options.admits_only_owners)
    loop_.context().owners_directory =
        parts.options.directory.substr(0, parts.options.directory.rfind('/') + 1);
  handshake_.set_identity(parts.file.identity(), "");
  set_weight(parts.options.weight);
  handshake_.set_replica(parts.options.replica);
  handshake_.set_has_archive(parts.options.has_archive);
  handshake_.set_hears(
      [this](uint64_t instance, uint64_t nonce) { return transport_.hears(instance, nonce); });
  handshake_.set_removed([this](NodeId id) { return member_ && member_->was_removed(id); });
  if (parts.options.read_lease != nullptr) parts_.shared.read_lease = parts.options.read_lease;
  parts_.shared.read_lease->is_local_by_default.store(parts.options.replica.is_standby);
  parts_.shared.caught_up.store(true);  // there is no data yet; `become_member` sets the real value
}

// --- events ---

void Driver::on_tick() {
  if (is_ended()) return transport_.tick();  // a failed node may still take requests of HTTP
  details_are_stale_ = true;
  transport_.tick();
  joiner_.tick();
  discovery_.tick();
  if (member()) discovery_.check_listed_nodes(member_->core().configuration().members.size() == 1);
  if (deferred_join_) {
    handle_request(deferred_join_->first, deferred_join_->second);
    deferred_join_.reset();
  }
  post_periodic_jobs();
  if (member_) member_->tick();
  if (member() && member_->wants_to_rejoin()) rejoiner_.tick();
  maybe_accept_location();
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
    if (options.security.keyring) options.security.keyring->check_files();
    if (options.each_second) options.each_second();
    loop_.post([this] { runs_periodic_jobs_ = false; });
  });
}

PeerDiscovery::Membership Driver::membership() const {
  using enum PeerDiscovery::Membership;
  if (member()) return member_->is_removed() ? kRemoved : kMember;
  return joiner_.is_new() ? kNew : kNone;
}

void Driver::describe_links(NodeStatus& status) const {
  status.leader_endpoint = transport_.endpoint_of(status.leader);
  if (status.leader_endpoint.empty()) status.leader_endpoint = status.leader_address;
  for (MemberStatus& each : status.members) {
    each.endpoint = transport_.endpoint_of(each.member.id);
    each.lookup_failure = transport_.lookup_failure(each.member.id).message();
    each.has_leader = transport_.has_leader(each.member.id);
    each.misses_large_packets = transport_.drops_large_packets(each.member.id);
  }

  if (!parts_.options.security.keyring) return;
  const std::string own = parts_.options.security.keyring->current()->fingerprint();
  for (MemberStatus& each : status.members) each.key = each.is_self ? own : transport_.key_of(each.member.id);
}

void Driver::on_soon() {
  if (!is_ended() && member_) member_->soon();
}

void Driver::on_iteration_end() {
  if (is_ended()) return;
  const NodeId leader_before = parts_.shared.leader.load();
  const Term term_before = parts_.shared.leader_term.load();
  const NodeState before = parts_.shared.node_state.load();
  if (member_) member_->iterate();
  if (is_ended()) return;
  if (recovery_) recovery_->maybe_finish();
  // Whoever sees a change of the members applied must find it in the status, too.
  const size_t voters = member_ ? member_->core().configuration().voter_count() : 0;
  const size_t members = member_ ? member_->core().configuration().members.size() : 0;
  if (std::exchange(members_in_details_, members) != members) details_are_stale_ = true;
  const bool changed =
      std::exchange(voters_in_details_, voters) != voters || parts_.shared.leader.load() != leader_before ||
      parts_.shared.leader_term.load() != term_before || parts_.shared.node_state.load() != before;
  if (changed || details_are_stale_) refresh_details();
}

void Driver::on_iteration_sent() {
  if (!is_ended() && member_) member_->wake_threads();
}

void Driver::refresh_details() {
  details_are_stale_ = false;
  NodeStatus status;
  status.identity = identity();
  status.address = handshake_.address();
  status.replica = parts_.options.replica;
  status.reachability = transport_.reachability();
  status.lacks_founders = joiner_.lacks_founders();
  status.listed_nodes = discovery_.listed_nodes();
  if (member_) member_->fill(status);
  describe_links(status);
  const std::string claimed = discovery_.warning();
  if (!claimed.empty()) base::append_item(status.warning, claimed, "; ");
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
  Result<base::Address> address = base::parse_address(hello.address);
  if (address) transport_.set_peer(hello.node_id, *address);
  return judged;
}

// Drops messages while this node's membership is not durable; `handshake_` refuses the hellos of members
// until then.
void Driver::handle_message(Message message) {
  if (member()) member_->step(message);
}

void Driver::handle_heard(NodeId peer) {
  if (member()) member_->heard_from(peer);
}

// Only the leader is sure to have the newest state. A node that the cluster counts already has only missed the answer.
Status Driver::admit(const net::JoinRequest& request) {
  LocalData* data = parts_.options.local_data;
  const std::vector<Member>& members = member_->core().configuration().members;
  if (data == nullptr || std::ranges::contains(members, request.instance, &Member::instance))
    return Status::ok();

  const bool leads = parts_.shared.node_state.load() == NodeState::kLeader;
  return data->admit(leads ? ByteView(request.introduction) : ByteView());
}

void Driver::handle_join_as_member(net::ConnectionId from, const net::JoinRequest& request) {
  const Status admitted = admit(request);
  if (admitted.is_ok()) return member_->handle_request(from, request);

  const bool must_wait = admitted.code() == Code::kBusy;
  if (must_wait && !deferred_join_) {
    deferred_join_.emplace(from, request);
    return;
  }

  // After kNew the node asks again, and knows that this request had no effect.
  refuse_join(from, must_wait ? net::JoinCode::kNew : net::JoinCode::kNotAdmitted, admitted);
}

SharedBytes Driver::reservations() {
  LocalData* data = parts_.options.local_data;
  return data == nullptr ? nullptr : data->reservations();
}

void Driver::handle_join(net::ConnectionId from, const net::JoinRequest& request) {
  // The request is refused instead of the hello, because only a reply tells the other node that its join had no effect.
  const Status version =
      net::check_peer_version("the joining node at " + request.address, "", request.feature_level);
  if (!version.is_ok()) return refuse_join(from, net::JoinCode::kRefused, version);

  if (member()) return handle_join_as_member(from, request);
  if (!member_ || request.instance == identity().instance)
    return transport_.reply(from, joiner_.answer_join(request));
  refuse_join(from, net::JoinCode::kLater, refusal());
}

void Driver::refuse_join(net::ConnectionId from, net::JoinCode code, const Status& reason) {
  net::JoinReply reply;
  reply.code = code;
  reply.message = reason.message();
  transport_.reply(from, reply);
}

void Driver::handle_request(net::ConnectionId from, net::Request request) {
  if (const auto* join = std::get_if<net::JoinRequest>(&request)) return handle_join(from, *join);
  if (member()) member_->handle_request(from, std::move(request));
}

void Driver::handle_founding(net::ConnectionId from, const net::FoundingRequest& request) {
  joiner_.answer_founding(request,
                          [this, from](const net::FoundingReply& reply) { transport_.reply(from, reply); });
}

void Driver::handle_reply(NodeId from, net::Reply reply) {
  if (member()) member_->handle_reply(from, std::move(reply));
}

void Driver::handle_boot_report(NodeId from, const net::BootReport& report) {
  if (member()) member_->handle_boot_report(from, report);
}

std::optional<net::LagReply> Driver::handle_lag_report(NodeId from, const net::LagReport& report) {
  return member() ? member_->handle_lag_report(from, report) : std::nullopt;
}

bool Driver::has_leader() {
  return member() && (member_->core().role() == Role::kLeader || member_->hears_leader());
}

void Driver::handle_lag_reply(NodeId from, const net::LagReply& reply) {
  if (member()) member_->handle_lag_reply(from, reply);
}

std::optional<net::CopyProgress> Driver::handle_copy_report(NodeId from, const net::CopyProgress& report) {
  return member() ? member_->handle_copy_report(from, report) : std::nullopt;
}

void Driver::handle_copy_reply(const net::CopyProgress& reply) {
  if (member()) member_->handle_copy_reply(reply);
}

void Driver::handle_link_lost(NodeId peer) {
  if (member()) member_->link_lost(peer);
}

// --- requests of the application ---

Status Driver::refusal() const {
  if (is_ended()) return end_reason_;
  return member_ ? ForcedRecovery::refusal() : joiner_.refusal();
}

void Driver::bootstrap(bool adopted, StatusCompletion completion) {
  if (has_no_cluster()) return joiner_.bootstrap(adopted, std::move(completion));
  if (!member()) return completion->complete(refusal());
  member_->when_leading(std::move(completion));  // another thread was faster
}

void Driver::found_without_missing(StatusCompletion completion) {
  if (has_no_cluster()) return joiner_.found_without_missing(std::move(completion));
  if (!member()) return completion->complete(refusal());
  completion->complete(
      {Code::kRefused, "this node is already a member of cluster " + identity().cluster_id.text()});
}

// A member accepts a repeated join if the target is of the same cluster.
void Driver::join(const base::Addresses& targets, IndexCompletion completion) {
  if (has_no_cluster()) return joiner_.join(targets, std::move(completion));
  if (!member()) return completion->complete(refusal());
  if (member_->is_removed()) return completion->complete(refusal_of_removed());
  discovery_.set_addresses(targets);
  const base::Address& target = targets.front();
  if (targets.size() > 1 || target.text() == handshake_.address())
    return completion->complete(member_->commit_index());
  if (const std::optional<Status> link = member_->link_to(target.text())) {
    if (!*link) return completion->complete(Status(Code::kRefused, link->message()));
    return completion->complete(member_->commit_index());
  }
  discovery_.find_member(target, 0, [this, target, completion](const Status& found) {
    if (found) return completion->complete(member_->commit_index());
    completion->complete(Status(
        Code::kRefused,
        formatted("this node is already a member of cluster {} and cannot join the cluster at {}: {}; a "
                  "node's first write creates a cluster, and clusters cannot merge, so keep this directory, "
                  "open a database in an empty one, and call dqlite_join() there before any write",
                  identity().cluster_id.text(), target.text(), found.message())));
  });
}

void Driver::propose(Proposal proposal) {
  if (member()) return member_->propose(std::move(proposal));
  parts_.applier.dropped({proposal.id, 0}, refusal());
}

void Driver::recover(bool force, const std::string& damage, const NewClusterCompletion& completion) {
  if (is_ended()) return completion->complete(end_reason_);
  if (recovery_) return recovery_->begin(force, damage, completion);
  if (joiner_.is_joining()) {
    return completion->complete(Status(
        Code::kRefused, refusal().message() +
                            ", so there is nothing to recover. If that cluster is lost, join another cluster "
                            "with dqlite_join(), or move this node's directory away"));
  }
  completion->complete(Status(Code::kRefused,
                              "nothing to recover: this node does not belong to a cluster yet; write to the "
                              "database to create a cluster, or join one with dqlite_join()"));
}

void Driver::set_corruption(const std::string& reason) {
  // This is also kept during a forced recovery, because nobody repeats it afterwards.
  if (member_) member_->set_corruption(reason);
}

// --- the member ---

void Driver::become_member(const MemberFiles& files, const base::Addresses& list) {
  const auto set_identity = [this](const Identity& saved) {
    update_identity([&](Identity& own) { own = saved; });
  };
  set_identity(files.identity);
  const MemberServices services{parts_.options,
                                parts_.state_machine,
                                parts_.shared,
                                loop_,
                                parts_.reader,
                                parts_.writer,
                                parts_.applier,
                                transport_,
                                parts_.disk,
                                handshake_,
                                [this](const Status& reason) { poison(reason); },
                                [this] { store_removal(); },
                                [this](uint64_t start) { renumber(start); },
                                [this](const base::Address& address, net::Probes::Done done) {
                                  discovery_.identify(address, std::move(done));
                                },
                                [this](uint32_t level) { return parts_.file.raise_feature_level(level); },
                                parts_.options.replica.remove_after_ms != 0};
  member_ = std::make_unique<MemberRuntime>(services, files.identity, handshake_.address(), files);
  const auto finished = [this] { update_identity([](Identity& own) { own.forces_new_cluster = false; }); };
  recovery_ =
      std::make_unique<ForcedRecovery>(*member_, parts_.file, parts_.shared, loop_, parts_.reader,
                                       ForcedRecovery::Events{set_identity, finished, services.poison});
  if (!list.empty()) discovery_.set_addresses(list);
  discovery_.forget_claims();
}

void Driver::update_identity(const std::function<void(Identity&)>& change) {
  Identity changed = identity();
  change(changed);
  handshake_.set_identity(changed, handshake_.address());
  details_are_stale_ = true;
}

// Stores the removal, so that the next process knows it from the start. A failure is harmless, because any
// member reports the removal again.
void Driver::store_removal() {
  if (identity().removed) return;
  update_identity([](Identity& own) { own.removed = true; });
  parts_.reader.post([this, id = identity().node_id] {
    Identity stored = parts_.file.identity();
    if (stored.node_id != id) return;  // the node has rejoined meanwhile
    stored.removed = true;
    (void)parts_.file.save(stored);
  });
}

base::Addresses Driver::rejoin_targets() const {
  base::Addresses targets = discovery_.addresses();
  for (const NodeId peer : transport_.peers()) {
    const Result<base::Address> address = base::parse_address(transport_.address_of(peer));
    if (address.is_ok()) targets.push_back(*address);
  }
  return targets;
}

void Driver::rejoin_as(NodeId id) {
  if (!member()) return;

  update_identity([id](Identity& own) {
    own.node_id = id;
    own.removed = false;
  });
  member_->rejoin_as(id);
}

// A copied directory becomes the original when the cluster has accepted this start, because the members then refuse the
// former directory by its boot counter [B7]. A sole voter elects itself, so another member must have answered, too.
void Driver::maybe_accept_location() {
  if (is_location_accepted_ || !member_ || is_ended() || member_->is_removed()) return;
  const Core& core = member_->core();
  if (core.leader() == 0 || core.is_vote_suspended()) return;

  const auto has_accepted = [&](const Member& other) {
    const bool decides = core.leader() == core.self() || core.leader() == other.id;
    return decides && transport_.answers(other.id);
  };
  if (std::ranges::none_of(core.configuration().members, has_accepted)) return;

  is_location_accepted_ = true;
  parts_.reader.post([this] {
    if (!parts_.file.was_copied()) return;
    if (!parts_.file.accept_location().is_ok()) return;  // the next start retries
    base::log_event(base::Level::kInfo, "moved directory accepted", {{"node", parts_.options.directory}});
  });
}

// Raises the boot counter, so that the other members take this process for newer than the last one that they
// know (raft/membership/peer_records.h). After a failure they report that process again.
void Driver::renumber(uint64_t start) {
  parts_.reader.post([this, start] {
    Identity stored = parts_.file.identity();
    if (stored.boot_counter >= start) return;
    stored.boot_counter = start;
    if (!parts_.file.save(stored)) return;
    loop_.post([this, start] { update_identity([start](Identity& own) { own.boot_counter = start; }); });
  });
}

// --- the end ---

void Driver::poison(const Status& reason) {
  if (is_ended()) return;
  end(NodeState::kPoisoned, Status(Code::kPoisoned, reason.message()));
}

void Driver::disk_full(const Status& status) {
  parts_.shared.set_warning(status.message());
  if (!status && member()) member_->durable_point_moved();  // the log's own tail may take the space
}

void Driver::shut_down() {
  const Index commit = member() ? member_->commit_index() : 0;
  end(NodeState::kStopped, refusal_of_stopped());
  parts_.writer.close(commit);
  loop_.end();
}

void Driver::end(NodeState node_state, const Status& reason) {
  if (!is_ended()) {
    refresh_details();
    parts_.applier.poison(reason);
    end_reason_ = reason;
  }
  if (node_state == NodeState::kPoisoned && parts_.options.serves_http) {
    transport_.close_except_http();
  } else {
    transport_.close();
  }
  parts_.shared.end(node_state, reason);
  if (member_) member_->fail_all(reason);
  joiner_.stop(reason);
  rejoiner_.stop();
  discovery_.stop(reason);
}

}  // namespace dqlite::raft
