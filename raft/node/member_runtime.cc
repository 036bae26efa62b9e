#include "raft/node/member_runtime.h"

#include <algorithm>
#include <utility>
#include <variant>

#include "codec/base/system/memory_budget.h"
#include "raft/log/checked_file.h"
#include "raft/recovery/damaged_log.h"
#include "raft/recovery/marker_files.h"

namespace dqlite::raft {

namespace {

// Delay after which followers are told of a commit that no further entry follows, and after which they apply
// it.
constexpr int kLazyMs = 2;

// One function for each type of a variant.
template <typename... Each>
struct Overloaded : Each... {
  using Each::operator()...;
};
template <typename... Each>
Overloaded(Each...) -> Overloaded<Each...>;

CoreOptions core_options(const NodeOptions& options, const Identity& identity, const MemberFiles& files) {
  CoreOptions result;
  result.self = identity.node_id;
  result.seed = identity.boot_nonce ^ identity.instance;
  result.first_question = identity.boot_nonce;
  result.skipped_terms = identity.boot_nonce % options.skipped_terms_below;
  result.heartbeat_ticks = options.heartbeat_ticks;
  result.election_ticks = options.election_ticks;
  result.disk_timeout_ticks = options.disk_timeout_ticks;
  result.max_voters = options.roles.voters;
  result.max_inflight_bytes = base::memory_share(result.max_inflight_bytes);
  result.cache_bytes = base::memory_share(result.cache_bytes);
  result.resumes_leadership = files.failed.is_ok();
  return result;
}

}  // namespace

MemberRuntime::MemberRuntime(const MemberServices& services, const Identity& identity,
                             std::string own_address, const MemberFiles& files)
    : services_(services),
      own_address_(std::move(own_address)),
      log_(files.log),
      core_(core_options(services.options, identity, files), files.recovered),
      links_(core_, services.network, services.handshake, services.options.election_ticks),
      levels_({core_, services.handshake, services.network, services.reader, services.disk,
               services.options.directory},
              files.announced_levels),
      replicas_({core_, services.handshake, services.network, levels_, services.reader, services.disk,
                 services.options},
                files.replicas),
      sender_(core_, services.network, services.loop, services.reader, services.state_machine,
              services.options.election_ticks, identity.boot_nonce),
      receiver_(core_, services.network, services.loop, services.reader, services.applier,
                services.state_machine, services.disk, files.log, services.options.directory,
                {[this](const LogStart& start) { installed(start); }, services.poison, services.raise_level}),
      compactor_(
          core_, services.loop, services.reader, services.writer, services.state_machine, files.log,
          services.options, [this] { return sender_.pinned(); }, [this] { return has_followers(); }),
      replacement_(core_, services.handshake,
                   {services.identify, [this](NodeId id) { return role_manager_.silent_ms(id); },
                    [this](NodeId id) { return membership_handler_.check_majority_without(id); },
                    services.options.roles.grace_ms, static_cast<uint64_t>(services.options.tick_ms)}),
      handler_(core_, services.network, identity.cluster_id, &replacement_),
      role_manager_(
          core_, services.network, services.handshake, services.options, replicas_,
          [this](NodeId id) {
            const std::optional<LagReports::Reply> reply = lags_.reply_of(id);
            return reply && !reply->is_ready_to_lead;
          },
          [this](NodeId id) { return read_leases_.is_too_slow(id); }),
      membership_handler_(
          core_, services.network, services.options.roles, levels_, replicas_, role_manager_,
          [this](const net::MemberReply& reply) { member_client_.handle_reply(core_.self(), reply); }),
      member_client_(
          core_, services.network, services.loop,
          [this](const net::MemberRequest& request) { membership_handler_.handle(0, request); },
          [this](const Member& member, const MemberChange& change) {
            return levels_.check(member, change.feature_level);
          },
          [this](const Member& member) { return services_.handshake.address_of(member); }),
      quorum_probe_(core_, services.network, services.handshake, services.options.election_ticks),
      state_queries_(identity.node_id, services.network, services.loop, services.state_machine,
                     identity.boot_nonce),
      lock_server_(
          core_, services.network, services.loop,
          [this](std::function<void(const Status&)> done) { confirm_term(core_.term(), std::move(done)); },
          [this](const net::LockReply& reply) { lock_client_.handle_reply(reply); },
          [this](const std::vector<codec::LockView>& views) { lock_client_.take_views(views); },
          [this](NodeId id) { return services_.handshake.placement_of(id).value_or(Placement{}).weight; }),
      lock_client_(
          core_, services.network, services.loop,
          [this](const net::LockCall& call) { lock_server_.handle(0, call); }, identity.boot_nonce),
      space_(files.log, services.writer, services.options),
      peer_records_(
          {core_, services.network, services.loop, services.reader, services.disk, services.handshake,
           services.options.directory, [this](const RepairMarker& marker) { restored(marker); },
           services_.renumber, replicas_, levels_},
          identity.cluster_id, files.recovered.commit),
      departures_({core_, services.network, services.loop, services.reader, services.disk, services.handshake,
                   services.options.directory, services_.identify, services.options.election_ticks},
                  files.departed),
      read_leases_({core_, services.network, services.loop, services.handshake, services.shared,
                    services.options.replica.is_standby,
                    [this](ReadLeases::Confirmed done) { begin_read(std::move(done), core_.term()); },
                    [this](Term term) { services_.applier.allow_writes(term); }}) {
  if (departures_.is_fenced()) core_.set_may_campaign(false);
  core_.applied(files.applied);
  applies_.skip_to(std::max(files.applied, files.recovered.start.last.index));
  damage_ = files.damage;
  lost_ = files.lost;
  held_ = files.held;
  services_.writer.begin(log_, services_.raise_level);
  services_.applier.begin(log_, applies_.sent());
  catch_up_.begin(files);
  if (identity.removed) become_removed();
  services_.shared.node_state.store(NodeState::kLeaderless);  // member of a cluster from the first moment on
}

// --- inputs ---

void MemberRuntime::step(const Message& message) {
  links_.heard_message();
  if (read_leases_.step(message)) return;
  core_.step(message);
  const auto* vote = std::get_if<VoteRequest>(&message.body);
  if ((vote != nullptr && vote->transfer) || std::holds_alternative<TimeoutNow>(message.body))
    leader_changes_.saw_hand_over();
  // A commit index without entries was sent early on request, or no further entry is expected soon.
  const auto* append = std::get_if<AppendRequest>(&message.body);
  if (append != nullptr) read_leases_.note_append(message.term);
  if (append != nullptr && append->entries.empty()) expect_entry(core_.commit_index());
}

void MemberRuntime::link_lost(NodeId peer) {
  core_.peer_unreachable(peer);
  forwarder_.handle_link_lost(peer);
  member_client_.handle_link_lost(peer);
  lock_client_.handle_link_lost(peer);
}

void MemberRuntime::drop_links() {
  for (const NodeId peer : services_.network.peers()) link_lost(peer);
  services_.network.keep_peers({});
}

void MemberRuntime::handle_request(net::ConnectionId from, net::Request request) {
  std::visit(Overloaded{
                 [&](net::JoinRequest& join) { handle_join(from, join); },
                 [&](net::ForwardRequest& forward) { forwarder_.handle_request(from, std::move(forward)); },
                 [&](net::MemberRequest& change) { membership_handler_.handle(from, change); },
                 [&](net::Inquiry& inquiry) { state_queries_.handle_inquiry(from, std::move(inquiry)); },
                 [&](net::LockCall& call) { lock_server_.handle(from, call); },
             },
             request);
}

// A replica may vanish before its first hello as a member.
void MemberRuntime::handle_join(net::ConnectionId from, const net::JoinRequest& request) {
  if (request.former_id != 0 && core_.role() == Role::kLeader) {
    const Status allowed = replicas_.check_rejoin(request.former_id, request.instance);
    if (!allowed.is_ok()) return handler_.refuse(from, allowed);
  }

  handler_.handle(from, request);
  if (const Member* member = core_.configuration().find_instance(request.instance))
    replicas_.learn(
        {member->id, request.instance, request.boot_counter, request.feature_level, request.replica});
}

void MemberRuntime::handle_reply(NodeId from, net::Reply reply) {
  std::visit(Overloaded{
                 [&](net::ForwardReply& forward) { forwarder_.handle_reply(from, forward); },
                 [&](net::MemberReply& change) { handle_member_reply(from, change); },
                 [&](net::InquiryReply& inquiry) { state_queries_.handle_reply(from, std::move(inquiry)); },
                 [&](net::LockReply& locks) { lock_client_.handle_reply(locks); },
             },
             reply);
}

void MemberRuntime::handle_member_reply(NodeId from, const net::MemberReply& reply) {
  if (leaving_ && reply.request_id == Leaving::kRequestId) return leaving_->handle_reply(from, reply.status);
  member_client_.handle_reply(from, reply);
}

void MemberRuntime::propose(Proposal proposal) {
  const Origin origin{proposal.id, 0};
  proposer_.propose(origin, std::move(proposal));
}

void MemberRuntime::propose_anywhere(Proposal command, Deadline deadline, IndexCompletion completion) {
  if (is_removed()) return completion->complete(refusal_of_removed());
  forwarder_.begin(std::move(command), deadline, std::move(completion));
}

void MemberRuntime::ask_locks(codec::LockRequest request, Deadline deadline, LocksCompletion completion) {
  if (is_removed()) return completion->complete(refusal_of_removed());
  request.weight = services_.handshake.placement_of(core_.self()).value_or(Placement{}).weight;
  lock_client_.begin(std::move(request), deadline, std::move(completion));
}

void MemberRuntime::change_members(const MemberChange& change, Deadline deadline,
                                   MemberCompletion completion) {
  if (is_removed()) return completion->complete(refusal_of_removed());
  member_client_.begin(change, deadline, std::move(completion));
}

void MemberRuntime::raise_feature_level(uint32_t level, Deadline deadline, MemberCompletion completion) {
  if (core_.committed_configuration().feature_level >= level) return completion->complete(MemberAnswer());
  change_members({.action = MemberAction::kRaiseFeatureLevel, .address = "", .feature_level = level},
                 deadline, std::move(completion));
}

void MemberRuntime::confirm_leadership(Term term, const StatusCompletion& completion) {
  if (term == 0)
    return completion->complete(
        {Code::kNotLeader, "this node is not the leader: no election has taken place yet"});
  confirm_term(term, [completion](const Status& status) { completion->complete(status); });
}

void MemberRuntime::confirm_term(Term term, std::function<void(const Status&)> done) {
  const uint64_t id = next_read_++;
  reads_[id] = [done = std::move(done)](const Status& status, Index) { done(status); };
  core_.read(id, term);
}

void MemberRuntime::read_index(const IndexCompletion& completion) {
  if (is_removed()) return completion->complete(refusal_of_removed());
  begin_read([completion](const Status& status, Index index) {
    completion->complete(status ? Result<Index>(index) : Result<Index>(status));
  });
}

void MemberRuntime::begin_read(std::function<void(const Status&, Index)> done, Term term) {
  const uint64_t id = next_read_++;
  reads_[id] = [this, done = std::move(done)](const Status& status, Index index) {
    if (status) expect_entry(index);
    done(status, index);
  };
  core_.read(id, term);
}

void MemberRuntime::prepare_stop(LeaveStep step, Deadline until, StatusCompletion completion) {
  if (is_removed() || is_excluded_) return completion->complete(Status::ok());

  const std::chrono::milliseconds election_timeout(services_.options.election_ticks *
                                                   services_.options.tick_ms);
  if (!leaving_)
    leaving_.emplace(Leaving::Parts{core_, services_.network, services_.loop, role_manager_, lock_client_,
                                    election_timeout, !first_sync_.is_complete()});
  leaving_->await(step, until, std::move(completion));
  if (leaving_->may_lead()) return;

  core_.set_may_campaign(false);
  read_leases_.stop();
}

void MemberRuntime::tick() {
  core_.tick();
  read_leases_.tick();
  sender_.tick();
  receiver_.tick();
  compactor_.tick();
  forwarder_.try_waiting();
  member_client_.tick();
  state_queries_.tick();
  lock_server_.tick(services_.shared.fitness.load() == Fitness::kWaiting);
  if (!removed_) lock_client_.tick();
  role_manager_.tick(services_.shared.awaits_second_voter.load());
  if (leaving_) leaving_->tick();
  replacement_.tick();
  replicas_.tick();
  quorum_probe_.tick();
  peer_records_.tick();
  departures_.tick();
  if (!removed_ && links_.check_for_removal()) become_excluded();
  if (space_.tick()) compactor_.ask();
  watch_progress();
  watch_copy();
  give_way();
  leader_changes_.tick();
  links_.tick(replicas_.records());
  if (lags_.tick() && core_.role() == Role::kLeader) tell_lags();
  handler_.announce_moves(services_.handshake);
}

void MemberRuntime::soon() {
  core_.tell_commit();
  applies_.set_late();
}

std::vector<Member> MemberRuntime::reachable_members() const {
  const net::Network& network = services_.network;
  std::vector<Member> members;
  for (const NodeId id : network.peers()) {
    if (network.answers(id) || !network.link_refusal(id).is_ok())
      members.push_back({id, 0, network.address_of(id)});
  }
  return members;
}

void MemberRuntime::ask_survivor(const Member& member, const std::function<void(const Survivor&)>& done) {
  const Result<base::Address> address = base::parse_address(member.address);
  if (!address || !services_.identify) return done({member});
  services_.identify(*address, [this, member, done](const Result<net::ProbeAnswer>& answer) {
    const net::Hello hello = answer ? answer->hello : net::Hello();
    Survivor survivor{.member = member,
                      .has_departed = services_.handshake.shows_departure(member.id, hello)};
    const bool is_member =
        hello.node_id == member.id && hello.cluster_id == services_.handshake.identity().cluster_id;
    if (is_member && hello.peer_record) survivor.last = hello.peer_record->last;
    done(survivor);
  });
}

NewClusterPlan MemberRuntime::new_cluster_plan() const {
  NewClusterPlan plan;
  plan.self = Member{core_.self(), 0, own_address_};
  plan.kept = std::max(core_.last().index, held_);
  plan.committed = std::max(core_.commit_index(), held_);
  plan.lost = lost_;
  plan.last = core_.last();
  for (const Member& member : core_.configuration().members) {
    if (member.id != core_.self()) plan.forgotten.push_back(member);
  }
  return plan;
}

Result<Index> MemberRuntime::force_new_cluster(const Identity& identity, uint32_t feature_level) {
  drop_links();
  // Members of the old cluster are refused on connections that exist already.
  services_.network.refuse_members(
      [this](const net::Hello& hello) { return services_.handshake.judge_hello(hello); });
  sender_.cancel_all();
  log_->set_cluster_id(identity.cluster_id.high, identity.cluster_id.low);
  handler_.set_cluster(identity.cluster_id);
  peer_records_.change_cluster(identity.cluster_id);
  return core_.force_new_cluster(identity.instance, own_address_, feature_level);
}

// --- outputs ---

void MemberRuntime::iterate() {
  tell_core_persisted();
  applies_.tell_core();
  if (!removed_ && first_sync_.begin_read())
    begin_read([this](const Status& status, Index index) { first_sync_.end_read(status, index); });
  read_leases_.before_outputs();
  if (read_leases_.applies_at_once()) expect_entry(core_.commit_index());
  if (!process_outputs()) return;

  role_manager_.advance();
  if (leaving_) leaving_->advance();
  if ((leaving_ || role_manager_.has_leaving_members()) && !process_outputs()) return;

  // `process` has only queued the messages. The log writer is woken first: that is quicker than a send.
  if (leads_others()) services_.writer.wake();
  space_.iteration_ended();
  handler_.answer_committed();
  membership_handler_.answer_committed();
  if (!removed_ && core_.was_removed(core_.self())) become_excluded();
  compactor_.maybe_begin();
  update_shared_state();
  read_leases_.after_outputs(first_sync_.is_complete());
  if (core_.checks().has_failed()) return services_.poison(core_.checks().failure());

  // Followers learn of the commit soon. Mostly the next transaction carries it before.
  if (core_.has_commit_to_tell()) services_.loop.call_soon(kLazyMs);
}

// Returns false if this member has failed.
bool MemberRuntime::process_outputs() {
  lock_server_.set_leaving(role_manager_.leaving_members());
  do {
    for (Output output = core_.take(); !output.empty(); output = core_.take()) {
      if (output.poisoned) {
        services_.poison(*output.poisoned);
        return false;
      }
      process(output);
    }
  } while (lock_server_.answer_confirmed());
  return true;
}

// True for a leader of several members: its loop takes in their answers while the log is written. The loop of
// any other member has little to do before the sync, so its thread may write the log itself.
bool MemberRuntime::leads_others() const {
  return core_.role() == Role::kLeader && core_.configuration().members.size() > 1;
}

// Called when this iteration's messages, for which other members wait, are on the wire. The log writer of a
// leader that has followers was woken before that, by `iterate`.
void MemberRuntime::wake_threads() {
  catch_up_.store_admission(services_.writer);
  if (!leads_others()) services_.writer.wake_by(services_.loop);
  applies_.maybe_wake(kLazyMs);
}

void MemberRuntime::tell_core_persisted() {
  const uint64_t durable = services_.writer.durable_token();
  while (!outstanding_.empty() && outstanding_.front().token <= durable) {
    core_.persisted(outstanding_.front().token);
    if (core_.checks().has_failed()) return;
    for (const Message& message : outstanding_.front().after) services_.network.send(message);
    outstanding_.pop_front();
  }
}

// Order that the state machine relies on [A1]: a loss of leadership comes before what the next leader
// commits, and a proposal's entry is announced before it is cut off or applied.
void MemberRuntime::process(Output& output) {
  catch_up_.track_admission();
  if (output.configuration_changed) process_configuration();
  if (output.restored) peer_records_.found_out(*output.restored);
  if (output.repaired) repaired();
  for (const LeadershipEvent& event : output.leadership) process_leadership(event);
  for (const ProposalOutcome& outcome : output.proposals) proposer_.handle_outcome(outcome);
  for (Persist& persist : output.persist) {
    if (!process_persist(persist)) return;
  }
  for (const Message& message : output.send) services_.network.send(message);
  if (output.apply_to != 0) applies_.apply_to(output.apply_to);
  if (core_.checks().has_failed()) return;

  for (const ReadOutcome& read : output.reads) {
    const auto found = reads_.find(read.id);
    if (found == reads_.end()) continue;
    found->second(read.status, read.index);
    reads_.erase(found);
  }
  if (output.transfer) {
    if (*output.transfer) leader_changes_.handed_over();
    services_.shared.node_state.store(node_state());  // before anybody is told that another member leads
    if (leaving_) leaving_->transfer_ended();
    membership_handler_.transfer_ended(*output.transfer);
    if (output.transfer->code() == Code::kRefused) fitness_.hand_over_refused();
  }
  for (const LogReadRequest& request : output.log_reads) read_log(request);
  for (const SnapshotRequest& request : output.snapshots) sender_.begin(request.peer);
  for (const Message& chunk : output.snapshot_chunks) receiver_.handle_chunk(chunk);
  for (const Message& ack : output.snapshot_acks) sender_.handle_ack(ack);
}

void MemberRuntime::process_configuration() {
  const Configuration& configuration = core_.configuration();
  services_.handshake.set_configuration(configuration);
  const Member* own = configuration.find(core_.self());
  services_.shared.has_its_role.store(own != nullptr && (own->role == MemberRole::kVoter || !own->promote));
  links_.configuration_changed();
  peer_records_.dial_unheard();
  if (!has_followers()) compactor_.ask();
}

// True if members other than this one get the log from whoever leads.
bool MemberRuntime::has_followers() const {
  const std::vector<Member>& members = core_.configuration().members;
  return std::any_of(members.begin(), members.end(), [this](const Member& member) {
    return member.id != core_.self() && member.role != MemberRole::kSpare;
  });
}

void MemberRuntime::handle_boot_report(NodeId from, const net::BootReport& report) {
  replacement_.note_alive(report);
  for (const ReplicaRecord& record : report.replicas) replicas_.learn(record);
  const Status learned = links_.learn(from, report);
  if (!learned) services_.poison(learned);
}

// True if the leader was heard lately. A leader's name is not enough: a member that does not campaign
// believes in its last leader, whatever comes.
bool MemberRuntime::hears_leader() const {
  for (const PeerStatus& peer : core_.peers()) {
    if (peer.is_leader) return peer.ticks_since_contact < 2 * services_.options.election_ticks;
  }
  return false;
}

void MemberRuntime::watch_progress() {
  const SharedNodeState& shared = services_.shared;
  if (!removed_) silence_.tick(core_.configuration());
  progress_.tick({.known = std::max(core_.last().index, lag_report().value_or(net::LagReport{}).commit),
                  .applicable = applies_.sent(),
                  .applied = shared.applied.load(),
                  .is_writing = !outstanding_.empty(),
                  .written_token = services_.writer.durable_token()});
  if (first_sync_.is_complete()) slow_disk_.tick(core_.commit_index(), core_.durable_index());
  if (core_.log_start().index >= unreadable_from_) log_read_failure_.clear();
  fitness_.tick({.fitness = shared.fitness.load(),
                 .apply_stall_ticks = progress_.apply_stall_ticks(),
                 .is_disk_full = space_.is_full(),
                 .is_long_short_of_space = space_.is_lasting(),
                 .is_corrupt = !corruption_.empty() || !log_read_failure_.empty(),
                 .has_other_voters = core_.configuration().voter_count() > 1,
                 .hears_leader = hears_leader()});
}

// A leader may ask this member to take over before the next tick.
void MemberRuntime::set_corruption(const std::string& reason) {
  if (corruption_.empty() && !reason.empty() && core_.configuration().voter_count() > 1)
    core_.set_may_campaign(false);
  corruption_ = reason;
}

void MemberRuntime::give_way() {
  const bool takes_part = !removed_ && !is_excluded_ && (!leaving_ || leaving_->may_lead());
  core_.set_may_campaign(takes_part && departures_.may_campaign() && fitness_.may_campaign());
  if (departures_.is_fenced()) core_.resign();
  if (core_.role() == Role::kLeader && fitness_.begin_hand_over()) membership_handler_.hand_over();
}

// A member that may rejoin counts as leaderless until the leader has decided, so that its writes wait instead of failing.
void MemberRuntime::become_excluded() {
  if (!may_have_expired()) return become_removed();
  is_excluded_ = true;
}

void MemberRuntime::rejoin_as(NodeId id) {
  // The links carry the former id, and remember its refusals.
  drop_links();

  removed_ = is_excluded_ = false;
  core_.rejoin_as(id);
  state_queries_.set_self(id);
  first_sync_.restart();
  catch_up_.rejoined();
}

void MemberRuntime::become_removed() {
  removed_ = true;
  core_.set_may_campaign(false);
  member_client_.handle_own_removal(refusal_of_removed());
  lock_client_.fail_all(refusal_of_removed());
  services_.removed();
}

void MemberRuntime::process_leadership(const LeadershipEvent& event) {
  noop_ = event.gained ? event.noop : 0;
  leader_changes_.set_leading(event.gained);
  lags_.forget_replies();
  if (event.gained) peer_records_.elected();
  if (!event.gained) sender_.cancel_all();
  services_.applier.change_leadership(event);
}

// Returns false if a check has failed.
bool MemberRuntime::process_persist(Persist& persist) {
  Checks& checks = core_.checks();
  // With an older token, the messages that wait for this write would leave before it.
  DQLITE_CHECK(checks, persist.token > (outstanding_.empty() ? services_.writer.durable_token()
                                                             : outstanding_.back().token));
  DQLITE_CHECK(checks, persist.truncate_from == 0 || persist.truncate_from > applies_.sent());
  if (checks.has_failed()) return false;

  if (persist.truncate_from != 0) {
    services_.applier.truncated(persist.truncate_from);
    catch_up_.log_ends_at(persist.truncate_from - 1);
  }
  outstanding_.push_back({persist.token, std::move(persist.after)});
  services_.writer.put(std::move(persist));
  return true;
}

void MemberRuntime::read_log(const LogReadRequest& request) {
  services_.reader.post([this, request] {
    Result<std::vector<Entry>> read = log_->read(request.from, request.to, request.max_bytes);
    auto entries = std::make_shared<std::vector<Entry>>();
    if (read) *entries = std::move(*read);
    services_.loop.post([this, request, entries, outcome = read.status()] {
      note_log_read(request.from, outcome);
      core_.entries_read(request.peer, std::move(*entries));
    });
  });
}

// A leader that cannot read its log would stall the follower, so it gives way. It does not fail, because it can still
// commit, and may be the only voter.
void MemberRuntime::note_log_read(Index from, const Status& outcome) {
  if (outcome && from == unreadable_from_) log_read_failure_.clear();
  if (!is_file_damage(outcome)) return;
  unreadable_from_ = from;
  log_read_failure_ =
      "cannot send Raft log entries to another member: " + outcome.message() +
      "; if there are other voters, restart this node, which then repairs its Raft log from them";
}

void MemberRuntime::read_committed(Index from, size_t max_bytes, const EntriesCompletion& completion) {
  const Index to = std::min(core_.commit_index(), core_.durable_index());
  if (from > to) return completion->complete(std::vector<Entry>());
  services_.reader.post([log = log_, from, to, max_bytes, completion] {
    completion->complete(log->read(from, to, max_bytes));
  });
}

void MemberRuntime::installed(const LogStart& start) {
  applies_.skip_to(start.last.index);
  catch_up_.log_ends_at(start.last.index);
  core_.snapshot_installed(start);
}

void MemberRuntime::restored(const RepairMarker& marker) {
  damage_ = being_repaired(marker);
  lost_ = marker.damage;
  catch_up_.restored();
}

// Ends the repair. The marker goes last: if the process ends before that, the next start finds
// the vote suspended, and resumes voting at once.
void MemberRuntime::repaired() {
  damage_.clear();
  lost_.clear();
  catch_up_.repaired();
  services_.reader.post([this] {
    Status removed = remove_repair_marker(services_.disk, services_.options.directory);
    if (!removed) services_.loop.post([this, removed] { services_.poison(removed); });
  });
}

void MemberRuntime::fail_all(const Status& reason) {
  read_leases_.end();
  forwarder_.fail_all(reason);
  member_client_.fail_all(reason);
  quorum_probe_.fail_all(reason);
  state_queries_.fail_all(reason);
  lock_client_.fail_all(reason);
  compactor_.fail_all(reason);
  proposer_.forget_waiting();
  for (const auto& [id, answer] : reads_) answer(reason, 0);
  if (leaving_) leaving_->fail_all(reason);
  for (const StatusCompletion& waiter : leading_waiters_) waiter->complete(reason);
  reads_.clear();
  leading_waiters_.clear();
}

}  // namespace dqlite::raft
