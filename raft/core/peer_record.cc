// Peer records: what others remember of this member, and this member of others (peer_record.h).
#include "raft/core/peer_record.h"

#include <algorithm>
#include <limits>
#include <tuple>

#include "raft/core/core_state.h"

namespace dqlite::raft {

namespace {

bool is_newer(EntryId one, EntryId other) {
  return std::tie(one.term, one.index) > std::tie(other.term, other.index);
}

// These messages carry the term that they ask about, or answer for an earlier one. A ReadRequest to a new
// leader leaves before that leader's term is stored.
bool promises_nothing(const Body& body) {
  const auto* request = std::get_if<VoteRequest>(&body);
  const auto* response = std::get_if<VoteResponse>(&body);
  const auto* consent = std::get_if<VoteConsent>(&body);
  return (request != nullptr && request->pre_vote) ||
         (response != nullptr && response->pre_vote && response->granted) ||
         (consent != nullptr && consent->pre_vote) || std::holds_alternative<SnapshotAck>(body) ||
         std::holds_alternative<ReadRequest>(body);
}

// Returns the index up to which a message says that its sender's log is durable.
Index promised_index(const Body& body) {
  if (const auto* stored = std::get_if<LeaderStored>(&body)) return stored->index;
  const auto* append = std::get_if<AppendResponse>(&body);
  return append != nullptr && !append->rejected ? append->match : 0;
}

}  // namespace

// --- what this member remembers ---

void Core::State::note_promise(const Message& message) {
  if (promises_nothing(message.body)) return;
  const Promise heard_now{message.term, promised_index(message.body)};
  Promise& known = promises[message.from];
  known = std::max(known, heard_now);
}

// Records a promise that this process makes. When the oldest term is dropped to limit memory, `kept` covers
// everything in it, so that no report of it is taken for a lost promise.
void Core::State::note_own_promise(Term in, const Body& body) {
  if (promises_nothing(body)) return;
  Index& known = made[in];
  known = std::max(known, promised_index(body));
  constexpr size_t kMostTerms = 1000;
  if (made.size() <= kMostTerms) return;
  kept = std::max(kept, {made.begin()->first, std::numeric_limits<Index>::max()});
  made.erase(made.begin());
}

bool Core::State::is_promise_durable(const Body& body) const {
  return storage.is_durable(promised_index(body)) || promises_nothing(body);
}

HeardCommit Core::State::newest_committed() const {
  if (heard.entry.index > commit && !is_void(heard)) return heard;
  return {{commit, log.term_at(commit).value_or(0)}, term};
}

PeerRecord Core::State::peer_record_for(NodeId peer) const {
  const Index durable = storage.durable_index();
  const auto known = promises.find(peer);
  return {.term = storage.durable_hard_state().term,
          .last = {durable, log.term_at(durable).value_or(0)},
          .committed = newest_committed(),
          .promised = known == promises.end() ? Promise() : known->second,
          .knows_former_end = former_end.index != 0};
}

// The leader tells its followers what it remembers, so that those who outlive it can recognise a member that
// was restored. The leader's own log is included: it counts for a majority when it is durable.
void Core::State::tell_promises() {
  PromiseReport report{.committed = newest_committed()};
  made[term] = std::max(made[term], storage.durable_index());
  report.promises.push_back({options.self, {term, storage.durable_index()}});
  for (const auto& [id, promise] : promises) report.promises.push_back({id, promise});
  for (const auto& [id, peer] : peers) {
    if (told_ends.contains(id)) send(id, term, report);
  }
}

// --- what this member is told ---

void Core::State::handle_promises(const Message& message, const PromiseReport& report) {
  hear_committed(report.committed);
  for (const auto& [id, promise] : report.promises) {
    if (id == options.self) {
      check_promise(promise, message.from);
    } else {
      promises[id] = std::max(promises[id], promise);
    }
  }
}

void Core::State::hello_received(NodeId peer, const PeerRecord& peer_record, bool is_new_process) {
  if (fault) return;
  attended.insert(peer);
  // A restarted follower must acknowledge its entries once more: its disk may be another one.
  if (const auto found = peers.find(peer); is_new_process && found != peers.end()) found->second.start_over();

  knowing_former_end.erase(peer);
  if (peer_record.knows_former_end) knowing_former_end.insert(peer);
  told_ends[peer] = peer_record.last;
  hear_committed(peer_record.committed);
  check_promise(peer_record.promised, peer);

  // A restarted leader that lacks a committed entry does not even ask for votes.
  if (is_new_process && peer == leader && peer_record.term == term) return_entries(peer, peer_record.last);
  answer_held_requests();
}

bool Core::State::is_void(const HeardCommit& commit_heard) const {
  return log.last().term > commit_heard.in;
}

void Core::State::hear_committed(const HeardCommit& told) {
  if (told.entry.index <= commit || is_void(told)) return;
  if (is_void(heard) || told.entry.index > heard.entry.index) heard = told;
}

// True if that member's committed entry is not in this history. A log with an entry of a later term than the
// one in which another entry was known to be committed has that entry, too, unless disks have lost entries.
bool Core::State::contradicts(const PeerRecord& told) const {
  const EntryId entry = told.committed.entry;
  if (entry.index > told.last.index) return false;  // it has only heard of the entry
  const std::optional<Term> own = log.term_at(entry.index);
  if (!own) return entry.index > log.last_index() && is_void(told.committed);
  return entry.term != 0 && *own != entry.term && (entry.index <= commit || is_void(told.committed));
}

// Checks a promise that another member remembers against what this member knows to have promised. Promises of
// this very process are checked, too: a virtual machine may have been restored together with its memory.
void Core::State::check_promise(const Promise& promise, NodeId heard_by) {
  if (is_restored || !(kept < promise)) return;
  const auto own = made.find(promise.term);
  if (own != made.end() && own->second >= promise.index) return;
  become_restored(
      promise.term,
      formatted("this node's directory is older than what the node had acknowledged, as if it had been "
                "restored from a disk snapshot or a backup: member {} knows that the node was in term {} "
                "with all entries up to {}, but the node restarted in term {} with entries up to {}",
                heard_by, promise.term, promise.index, kept.term, kept.index));
}

void Core::State::become_restored(Term seen, const std::string& reason) {
  is_restored = true;
  out.restored = Restored{std::max(term, seen) + kUnheardTerms, reason};
  if (role != Role::kFollower) become_follower(term, 0);
}

void Core::State::restore_recorded(Term below) {
  if (fault || !std::exchange(is_restored, false)) return;
  vote_suspended_below = below;
  may_consent = true;
  former_end = {};
  kept = {below, 0};
  if (term < below) become_follower(below, 0);
}

// --- votes ---

// True if all members that may know better were heard, or had the time to speak.
bool Core::State::has_waited_for_others() const {
  if (now >= static_cast<uint64_t>(options.election_ticks)) return true;
  return unheard().empty();
}

std::vector<NodeId> Core::State::unheard() const {
  std::vector<NodeId> missing;
  for (const Member& member : configuration().members) {
    const bool has_log = member.role != MemberRole::kSpare && member.id != options.self;
    if (has_log && !attended.contains(member.id)) missing.push_back(member.id);
  }
  return missing;
}

void Core::State::answer_held_requests() {
  if (held_requests.empty() || !has_waited_for_others()) return;
  for (const auto& [from, request] : std::exchange(held_requests, {})) step(request);
}

// True if this member can vote for a candidate whose log ends with `candidate`: no committed entry is known
// that the candidate lacks. A leader of a later term holds everything that is committed, so as long as no
// disk loses entries this never refuses a member that could be elected.
bool Core::State::vouches_for(EntryId candidate) const {
  return !is_restored && !is_vote_suspended() && !lacks_committed(candidate);
}

bool Core::State::lacks_committed(EntryId candidate) const {
  return candidate.term <= heard.in &&
         (candidate.index < heard.entry.index || candidate.term < heard.entry.term);
}

// True if this member consents to a candidate although entries were lost, here or there. If every voter says
// so of itself or has nothing newer, nobody is left that could bring the entries back, and the newest log is
// the best there is.
//
// A member with a corrupt log consents only if nothing is lost. It gives no ordinary vote even then, because a copy of a
// running node's directory looks the same, and ends before what the node has acknowledged.
bool Core::State::consents_to(EntryId candidate) const {
  const bool loses_nothing =
      former_end.index != 0 && !is_newer(former_end, candidate) && !lacks_committed(candidate);
  if (is_restored || (is_vote_suspended() && !may_consent && !loses_nothing)) return false;
  return std::none_of(told_ends.begin(), told_ends.end(),
                      [&](const auto& told) { return is_newer(told.second, candidate); });
}

// --- Core: the public interface ---

PeerRecord Core::peer_record_for(NodeId peer) const {
  return state_->peer_record_for(peer);
}
void Core::hello_received(NodeId peer, const PeerRecord& peer_record, bool is_new_process) {
  state_->hello_received(peer, peer_record, is_new_process);
}
void Core::found_restored(const std::string& reason) {
  State& s = *state_;
  if (!s.fault && !s.is_restored && !s.is_vote_suspended()) s.become_restored(s.term, reason);
}
void Core::restore_recorded(Term vote_suspended_below) {
  state_->restore_recorded(vote_suspended_below);
}
bool Core::is_recording_restore() const {
  return state_->is_restored;
}
HeardCommit Core::heard_commit() const {
  return state_->is_void(state_->heard) ? HeardCommit() : state_->heard;
}
bool Core::contradicts(const PeerRecord& told) const {
  return state_->contradicts(told);
}
std::vector<NodeId> Core::unheard() const {
  return state_->has_waited_for_others() ? std::vector<NodeId>() : state_->unheard();
}
bool Core::leads_by_consent() const {
  return state_->role == Role::kLeader && state_->is_elected_by_consent;
}

}  // namespace dqlite::raft
