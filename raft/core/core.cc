#include "raft/core/core.h"

#include <algorithm>
#include <limits>

#include "raft/core/core_state.h"

namespace dqlite::raft {

bool Output::empty() const {
  return persist.empty() && send.empty() && apply_to == 0 && leadership.empty() && proposals.empty() &&
         reads.empty() && log_reads.empty() && snapshots.empty() && snapshot_chunks.empty() &&
         snapshot_acks.empty() && !transfer && !configuration_changed && !restored && !repaired && !poisoned;
}

Core::State::State(const CoreOptions& core_options, const Recovered& recovered)
    : options(core_options),
      // Members may have been given the same seed, and must not time out together.
      random(member_seed(core_options.seed, core_options.self)),
      term(recovered.hard_state.term),
      vote(recovered.hard_state.vote),
      log(recovered.start.last, recovered.term_runs, recovered.last_index),
      configurations(recovered.start, recovered.configurations),
      storage(recovered.hard_state, recovered.last_index, checks),
      commit(std::max(recovered.commit, recovered.start.last.index)),
      applied(recovered.start.last.index),
      apply_told(recovered.start.last.index),
      vote_suspended_below(recovered.vote_suspended_below),
      kept{recovered.hard_state.term, recovered.last_index},
      heard(recovered.heard),
      may_consent(recovered.was_restored),
      former_end(recovered.former_end),
      asked(core_options.first_question) {
  // `poison` must wait for `take`, because the step that has failed may be iterating over `peers`.
  checks.on_failure([this](const Status& reason) { fault = fault.value_or(reason); });

  if (recovered.last_index < commit) {
    poison({Code::kPoisoned, formatted("committed entries were lost: the Raft log ends at index {}, but "
                                       "index {} is known to be committed; {}",
                                       recovered.last_index, commit, kJoinAnew)});
    return;
  }
  // The log's start may come from elsewhere (a snapshot, an adopted state) and have a higher term than the
  // stored one; the log's own entries may not.
  if (term < log.last().term && log.last_index() > log.start().index) {
    poison(
        {Code::kPoisoned,
         formatted(
             "a vote may have been lost: the last entry of the Raft log is {}, but the stored term is {}; {}",
             text(log.last()), term, kJoinAnew)});
    return;
  }
  if (term < vote_suspended_below) {
    poison({Code::kPoisoned,
            "the stored term is too old: this member's Raft log was corrupt, so it must not "
            "participate in any term below " +
                std::to_string(vote_suspended_below) + ", but the stored term is " + std::to_string(term)});
    return;
  }
  if (term < log.start().term) become_follower(log.start().term, 0);
  if (!configuration().members.empty()) set_configuration_changed();
  reset_election_timer();
  is_resuming = options.resumes_leadership && (vote == options.self || is_sole_voter());
}

void Core::State::step(const Message& message) {
  if (fault || message.to != options.self || message.from == options.self || message.from == 0) return;
  note_promise(message);
  if (const auto* report = std::get_if<PromiseReport>(&message.body))
    return handle_promises(message, *report);
  if (const auto* request = std::get_if<VoteRequest>(&message.body)) {
    return handle_vote_request(message, *request);
  }
  if (const auto* response = std::get_if<VoteResponse>(&message.body)) {
    return handle_vote_response(message, *response);
  }
  if (const auto* consent = std::get_if<VoteConsent>(&message.body)) {
    return handle_vote_consent(message, *consent);
  }
  const bool from_leader = std::holds_alternative<AppendRequest>(message.body) ||
                           std::holds_alternative<SnapshotChunk>(message.body) ||
                           std::holds_alternative<TimeoutNow>(message.body);
  if (message.term < term) {
    // The answer tells an outdated leader of the newer term, even if nobody else does. With pre-vote and
    // check-quorum it is what lets that leader, and a member stuck at a higher term, join the others again.
    if (from_leader && !std::holds_alternative<TimeoutNow>(message.body)) {
      answer(message.from, term, 0, AppendResponse{.rejected = true, .last = log.last_index()});
    }
    return;
  }
  const bool is_overtaken =
      role == Role::kLeader && message.term > term && std::holds_alternative<AppendResponse>(message.body);
  if (message.term > term) become_follower(message.term, from_leader ? message.from : 0);
  // The higher term came from a follower that did not campaign, such as one that was restored. Most often
  // nobody else leads and this log is the longest, so this member campaigns soon; if another one leads, its
  // heartbeat arrives first.
  if (is_overtaken) election_timeout = static_cast<uint64_t>(options.heartbeat_ticks) + 1;
  if (fault) return;

  if (const auto* append = std::get_if<AppendRequest>(&message.body)) handle_append(message, *append);
  if (const auto* response = std::get_if<AppendResponse>(&message.body)) {
    handle_append_response(message, *response);
    if (!vote_checks.empty()) maybe_promote();
  }
  if (const auto* returned = std::get_if<ReturnedEntries>(&message.body)) handle_returned_entries(*returned);
  if (std::holds_alternative<TimeoutNow>(message.body)) handle_timeout_now(message);
  if (const auto* stored = std::get_if<LeaderStored>(&message.body)) handle_leader_stored(message, *stored);
  if (const auto* chunk = std::get_if<SnapshotChunk>(&message.body)) handle_chunk(message, *chunk);
  if (const auto* request = std::get_if<ReadRequest>(&message.body)) handle_read_request(message, *request);
  if (const auto* response = std::get_if<ReadResponse>(&message.body)) handle_read_response(*response);
  if (std::holds_alternative<SnapshotAck>(message.body)) {
    if (auto peer = peers.find(message.from); peer != peers.end()) note_contact(peer->second);
    progress_at = now;
    out.snapshot_acks.push_back(message);
  }
}

void Core::State::tick() {
  if (fault) return;
  now++;
  if (role == Role::kLeader) {
    tick_leader();
  } else {
    tick_follower();
  }
  tick_transfer();
  give_up_forwarded_reads();
  answer_held_requests();
}

Output Core::State::take() {
  if (!fault) complete_output();
  if (checks.has_failed()) poison(checks.failure());
  if (!fault) return std::exchange(out, {});

  Output last;
  if (!std::exchange(fault_told, true)) last.poisoned = fault;
  return last;
}

void Core::State::complete_output() {
  started = true;
  if (is_resuming) maybe_resume();
  if (role == Role::kLeader) {
    begin_read_round();
    replicate();
  } else {
    ask_leader();
  }
  commit_asked = commit_hurried = false;
  maybe_resume_voting();
  release_held_chunk();
  out.persist = storage.take(commit, now);
  // An entry is applied only when it is durable on this member's own disk: otherwise the databases could be
  // ahead of the log after a crash [R11].
  const Index ready = std::min(commit, storage.durable_index());
  if (ready > apply_told) out.apply_to = apply_told = ready;

  check_log();
  check_role();
}

void Core::State::persisted(uint64_t token) {
  if (fault) return;
  storage.persisted(token, now);
  if (role == Role::kCandidate) count_votes();
  if (role == Role::kLeader) {
    progress_at = now;
    advance_commit();
  }
  commit_early();
  evict_handed_out();
}

void Core::State::applied_to(Index index) {
  if (fault) return;
  // Before the first output, `index` is what the state machine holds from an earlier run. Perhaps only the
  // state machine knows that this is committed.
  if (index > commit && !started && index <= storage.durable_index()) commit_to(index);
  if (index > std::min(commit, storage.durable_index())) {
    return poison({Code::kPoisoned, formatted("index {} was applied, but only {} is committed and {} durable",
                                              index, commit, storage.durable_index())});
  }
  applied = std::max(applied, index);
  apply_told = std::max(apply_told, applied);
  if (!held.empty() && *held.begin() <= applied) {
    held.erase(held.begin(), held.upper_bound(applied));
    commit_asked = commit_hurried = true;
  }
  evict_handed_out();
}

// Drops entries from memory that the driver was told to apply: it has taken them, or reads them from the log,
// where they are durable. A state machine that lags must not keep them in memory a second time. `take` does
// not call this, because the driver asks for the cached entries after it.
//
// Few entries stay unless a follower lacks them. Short-lived threads allocate them in ever different heaps of the C library,
// and with a full cache each of those heaps would in time grow to its size.
void Core::State::evict_handed_out() {
  constexpr size_t kUnneededCacheBytes = 1 << 20;  // for the followers of a new leader
  Index unneeded = std::min(apply_told, storage.durable_index());
  log.evict(unneeded, options.cache_bytes);

  for (const auto& [id, peer] : peers) {
    if (is_in_contact(peer)) unneeded = std::min(unneeded, peer.match);
  }
  log.evict(unneeded, kUnneededCacheBytes);
  DQLITE_CHECK(checks, log.cache_begin() <= storage.durable_index() + 1);
}

void Core::State::poison(const Status& reason) {
  if (!fault) fault = reason;
  role = Role::kFollower;
  leader = 0;
  peers.clear();
}

void Core::State::send(NodeId to, Term message_term, Body body) {
  DQLITE_CHECK(checks, is_promise_durable(body));
  note_own_promise(message_term, body);
  out.send.push_back({options.self, to, message_term, std::move(body)});
}

void Core::State::answer(NodeId to, Term message_term, Index index, Body body) {
  DQLITE_CHECK(checks, index <= log.last_index());
  if (auto* response = std::get_if<AppendResponse>(&body))
    response->cannot_lead = !may_campaign || is_vote_suspended();
  if (storage.is_durable(index)) return send(to, message_term, std::move(body));
  note_own_promise(message_term, body);
  storage.after({options.self, to, message_term, std::move(body)});
}

void Core::State::commit_to(Index index) {
  if (index <= commit) return;
  if (!DQLITE_CHECK(checks, index <= log.last_index())) return;

  if (role == Role::kLeader) {
    for (Index i = std::max(commit + 1, noop); i <= index; i++) {
      // An uncommitted entry was never handed out to be applied, so it is still in memory.
      const Entry* entry = log.cached(i);
      if (!DQLITE_CHECK(checks, entry != nullptr && entry->size_bytes() <= uncommitted_bytes)) return;
      uncommitted_bytes -= entry->size_bytes();
    }
    DQLITE_CHECK(checks, index < log.last_index() || uncommitted_bytes == 0);
  }
  commit = index;
}

// --- Core: the public interface ---

Core::Core(const CoreOptions& options, const Recovered& recovered)
    : state_(std::make_unique<State>(options, recovered)) {}
Core::~Core() = default;

void Core::tick() {
  state_->tick();
}
void Core::step(const Message& message) {
  state_->step(message);
}

void Core::heard_from(NodeId peer) {
  State& s = *state_;
  if (s.fault || peer == 0) return;
  if (s.role == Role::kLeader) {
    if (auto found = s.peers.find(peer); found != s.peers.end()) s.note_contact(found->second);
    s.progress_at = s.now;
  } else if (peer == s.leader) {
    s.leader_heard_at = s.now;
    s.reset_election_timer();
  }
}

void Core::persisted(uint64_t token) {
  state_->persisted(token);
}
void Core::applied(Index index) {
  state_->applied_to(index);
}
void Core::propose(Proposal proposal) {
  state_->propose(std::move(proposal));
}
void Core::read(uint64_t id, Term term) {
  state_->read(id, term);
}
void Core::transfer(NodeId target) {
  state_->begin_transfer(target);
}
void Core::set_max_voters(size_t count) {
  state_->options.max_voters = count;
}
void Core::set_weight(NodeId peer, uint64_t weight) {
  if (const auto found = state_->peers.find(peer); found != state_->peers.end())
    found->second.weight = weight;
}

void Core::set_leaving(NodeId peer, bool is_leaving) {
  if (const auto found = state_->peers.find(peer); found != state_->peers.end())
    found->second.is_stopping = is_leaving;
}

void Core::set_slow(NodeId peer, bool is_slow) {
  if (const auto found = state_->peers.find(peer); found != state_->peers.end())
    found->second.is_slow = is_slow;
}

NodeId Core::best_successor() const {
  return state_->best_successor();
}

Status Core::bootstrap(uint64_t instance, const std::string& address, uint32_t feature_level) {
  return state_->bootstrap(instance, address, feature_level);
}
Result<Index> Core::add_member(uint64_t instance, const std::string& address, bool pinned) {
  return state_->add_member(instance, address, pinned);
}
Result<Index> Core::change_role(NodeId id, MemberRole role, bool pinned) {
  return state_->change_role(id, role, pinned);
}
Result<Index> Core::share_only_vote(NodeId id) {
  return state_->share_only_vote(id);
}
Result<Index> Core::change_addresses(const std::map<NodeId, std::string>& addresses) {
  return state_->change_addresses(addresses);
}
Result<Index> Core::demote_until_caught_up(NodeId id) {
  return state_->demote_until_caught_up(id);
}
Result<Index> Core::remove_member(NodeId id, const std::vector<NodeId>& replicas) {
  return state_->remove_member(id, replicas);
}
bool Core::majority_answers_without(NodeId id) {
  return state_->majority_answers_without(id);
}

Result<Index> Core::raise_feature_level(uint32_t level) {
  return state_->raise_feature_level(level);
}

Result<Index> Core::set_lock(HeldLock holder) {
  return state_->set_lock(std::move(holder));
}

Result<Index> Core::force_new_cluster(uint64_t instance, const std::string& address, uint32_t feature_level) {
  return state_->force_new_cluster(instance, address, feature_level);
}

void Core::entries_read(NodeId peer, std::vector<Entry> entries) {
  state_->entries_read(peer, std::move(entries));
}
void Core::snapshot_sent(NodeId peer, EntryId last, bool ok) {
  state_->snapshot_sent(peer, last, ok);
}
void Core::snapshot_installed(const LogStart& start) {
  state_->snapshot_installed(start);
}
void Core::snapshot_failed() {
  state_->snapshot_failed();
}

void Core::compacted(const LogStart& start) {
  State& s = *state_;
  if (s.fault || start.last.index <= s.log.start().index) return;
  if (start.last.index > std::min(s.commit, s.storage.durable_index()) || !s.log.holds(start.last)) {
    return s.poison({Code::kPoisoned,
                     formatted("the Raft log was compacted up to entry {}, but it is committed up to {}, "
                               "durable up to {} and ends at {}",
                               text(start.last), s.commit, s.storage.durable_index(), text(s.log.last()))});
  }
  // The log drops only entries whose effect is durable outside it, so they are applied.
  s.applied_to(start.last.index);
  s.log.compact_to(start.last);
  s.configurations.compact_to(start.last.index);
}

void Core::resign() {
  State& s = *state_;
  if (s.fault) return;
  if (s.role == Role::kLeader) s.become_follower(s.term, 0);
  // No other member can be elected and overwrite the only voter's entries. Without this, a restart would hide the last
  // transactions that it has acknowledged until it leads again.
  const Configuration& agreed = committed_configuration();
  if (s.is_sole_voter() && agreed.voter_count() == 1 && agreed.is_voter(self()) && s.vouches_for(last()))
    s.commit_to(s.storage.durable_index());
}

void Core::set_may_campaign(bool may_campaign) {
  State& s = *state_;
  if (s.fault) return;
  s.may_campaign = may_campaign;
  if (!may_campaign && (s.role == Role::kPreCandidate || s.role == Role::kCandidate)) {
    s.become_follower(s.term, 0);
  }
}

void Core::peer_unreachable(NodeId peer) {
  State& s = *state_;
  auto found = s.peers.find(peer);
  if (found == s.peers.end() || found->second.state != Progress::State::kReplicate) return;
  // Messages in flight are probably lost.
  found->second.become_probe(found->second.match + 1);
}

Output Core::take() {
  return state_->take();
}

Role Core::role() const {
  return state_->role;
}
Term Core::term() const {
  return state_->term;
}
Term Core::durable_term() const {
  return state_->storage.durable_hard_state().term;
}
void Core::rejoin_as(NodeId id) {
  State& s = *state_;
  if (s.fault) return;

  s.become_follower(s.term, 0);
  s.is_resuming = false;
  s.options.self = id;
  s.set_configuration_changed();
}

NodeId Core::self() const {
  return state_->options.self;
}
NodeId Core::leader() const {
  return state_->leader;
}
Index Core::commit_index() const {
  return state_->commit;
}
Term Core::commit_term() const {
  return state_->log.term_at(state_->commit).value_or(0);
}
void Core::tell_commit() {
  state_->commit_asked = true;
}
void Core::hurry_commit() {
  state_->commit_asked = state_->commit_hurried = true;
}

void Core::set_lease_holders(LeaseHolders holders) {
  if (state_->role == Role::kLeader) state_->lease_holders = std::move(holders);
}
bool Core::may_hold_lease(NodeId id) const {
  return state_->may_hold_lease(id);
}

bool Core::has_commit_to_tell() const {
  const State& s = *state_;
  return s.role == Role::kLeader && std::any_of(s.peers.begin(), s.peers.end(), [&](const auto& peer) {
           return s.can_learn_commit(peer.second);
         });
}

bool Core::is_gathering() const {
  const State& s = *state_;
  return s.role == Role::kLeader && configuration().voter_count() > 1 &&
         std::all_of(s.peers.begin(), s.peers.end(),
                     [&](const auto& peer) { return s.gathers_for(peer.second); });
}

Index Core::applied_index() const {
  return state_->applied;
}
Index Core::first_held() const {
  return state_->held.empty() ? 0 : *state_->held.begin();
}
Index Core::durable_index() const {
  return state_->storage.durable_index();
}
EntryId Core::last() const {
  return state_->log.last();
}
bool Core::is_vote_suspended() const {
  return state_->is_vote_suspended();
}
bool Core::is_installing() const {
  return state_->installing;
}
const Configuration& Core::configuration() const {
  return state_->configuration();
}
const Configuration& Core::committed_configuration() const {
  return state_->configurations.at(state_->commit).second;
}

EntryId Core::log_start() const {
  return state_->log.start();
}

Index Core::committed_configuration_index() const {
  return state_->configurations.at(state_->commit).first;
}

bool Core::is_configuration_committed() const {
  return state_->configurations.newest_index() <= state_->commit;
}

Result<LogStart> Core::log_start_at(Index index) const {
  const State& s = *state_;
  const std::optional<Term> term = s.log.term_at(index);
  if (!term || index > s.commit) {
    return Status(
        Code::kNotFound,
        formatted("cannot start the Raft log at index {}: it begins after index {} and is committed up to {}",
                  index, s.log.start().index, s.commit));
  }
  const auto& [configuration_index, configuration] = s.configurations.at(index);
  return LogStart{{index, *term}, configuration, configuration_index};
}

std::vector<PeerStatus> Core::peers() const {
  const State& s = *state_;
  std::vector<PeerStatus> result;
  for (const Member& member : s.configuration().members) {
    PeerStatus status{.member = member, .is_leader = member.id == s.leader};
    const auto peer = s.peers.find(member.id);
    if (peer != s.peers.end()) {
      status.match = peer->second.match;
      status.is_caught_up = s.is_caught_up(member.id);
      if (peer->second.heard_at)
        status.ticks_since_contact = static_cast<int>(s.now - *peer->second.heard_at);
    } else if (member.id == s.options.self) {
      status.match = s.role == Role::kLeader ? s.storage.durable_index() : 0;
      status.ticks_since_contact = 0;
    } else if (member.id == s.leader) {
      status.ticks_since_contact = static_cast<int>(s.now - s.leader_heard_at);
    }
    result.push_back(std::move(status));
  }
  return result;
}

std::vector<Entry> Core::cached(Index from, Index to) const {
  return state_->log.slice(from, to, std::numeric_limits<size_t>::max());
}

bool Core::has_follower(NodeId id) const {
  return state_->peers.contains(id);
}
bool Core::was_removed(NodeId id) const {
  return state_->was_removed(id);
}
bool Core::is_in_contact(NodeId id) const {
  if (id == state_->options.self) return true;
  const auto peer = state_->peers.find(id);
  return peer != state_->peers.end() && state_->is_in_contact(peer->second);
}

Checks& Core::checks() const {
  return state_->checks;
}

}  // namespace dqlite::raft
