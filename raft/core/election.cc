// Terms, votes and campaigns (dissertation 3.4, 9.6).
#include <algorithm>
#include <utility>

#include "raft/core/core_state.h"

namespace dqlite::raft {

void Core::State::reset_election_timer() {
  election_began_at = now;
  const auto shortest = static_cast<uint64_t>(options.election_ticks);
  election_timeout = shortest + random.below(shortest);
}

void Core::State::become_follower(Term new_term, NodeId new_leader) {
  const bool was_leader = role == Role::kLeader;
  const Term led = term;
  if (new_term != term || new_leader != 0) is_resuming = false;
  if (new_term != term) {
    term = new_term;
    vote = 0;
    storage.set_hard_state({term, vote});
  }
  role = Role::kFollower;
  leader = new_leader;
  votes.clear();
  consents.clear();
  if (leader != 0) leader_heard_at = now;
  if (leader != 0 || was_leader) reset_election_timer();
  if (was_leader) step_down(led);
  if (transfer && leader != 0) {
    end_transfer(leader == transfer->target
                     ? Status::ok()
                     : Status(Code::kBusy, "leadership transfer failed: member " + std::to_string(leader) +
                                               " was elected instead of member " +
                                               std::to_string(transfer->target)));
  }
}

// A member whose disk lost entries that it may have acknowledged has its vote suspended: it neither votes nor
// campaigns [C4]. With its vote a candidate could win that lacks a committed entry, one that was stored only
// by this member and by others outside that majority.
//
// When may it vote again? Let M be `vote_suspended_below`. M is above every term in which this member ever acknowledged
// or voted: it is the term that was stored when the damage was found, plus one (for a member that was
// restored: plus kUnheardTerms). The member adopted term M itself at that moment, so it never follows a
// leader of a lower term again; such a leader, if it still runs, steps down when it hears of M. The condition
// is one durable entry of a term T >= M in this member's log (or a snapshot that ends with one):
//   1. The leader of T was elected without this member's vote: before the damage it took part in no term as
//      high as M, and since then its vote has been suspended. So the majority that elected the leader overlaps every
//      majority that ever stored an entry with this member's help in ANOTHER member, which had the entry when
//      it voted. Hence the leader of T holds everything that was committed in a term below T, and whatever an
//      old acknowledgement of this member may still help to commit (dissertation 3.6.3, where the member in
//      both majorities is the one that must not have forgotten).
//   2. By log matching, this member's log equals that leader's up to the entry, so nothing is missing any
//      more.
//
// Neither the highest index that this member ever acknowledged is needed for this, nor what earlier leaders
// believed it to hold: acknowledgements from before the damage are of terms below M, and do not count for a
// leader of M or later.
//
// A member whose vote is suspended stores entries and acknowledges them. That acknowledgement counts like any
// other: it is about what is on the disk now, and a leader of T counts it for entries of its own term only,
// so beyond the point where this member is repaired. Tests: `faulty_node_does_not_vote_until_repaired`, and
// the simulation, whose disks corrupt data.
void Core::State::maybe_resume_voting() {
  if (!is_vote_suspended() || log.term_at(storage.durable_index()).value_or(0) < vote_suspended_below) return;
  vote_suspended_below = 0;
  former_end = {};
  out.repaired = true;
}

bool Core::State::is_sole_voter() const {
  return configuration().voter_count() == 1 && configuration().is_voter(options.self);
}

// A removal that is not committed may still be undone, and until then the cluster may need this member's log
// (dissertation 4.2.2). So a member that is being removed still campaigns, without a vote of its own.
bool Core::State::may_campaign_now() const {
  const bool is_member =
      configuration().is_voter(options.self) || configurations.at(commit).second.is_voter(options.self);
  // What a candidate claims of its log must be on its disk [E13], and a disk that does not answer would only
  // make the term grow.
  const bool would_vote = vouches_for(log.last()) || consents_to(log.last());
  return is_member && may_campaign && would_vote && !installing && storage.is_idle();
}

bool Core::State::hears_leader() const {
  if (role == Role::kLeader) return true;
  return leader != 0 && now - leader_heard_at < static_cast<uint64_t>(options.election_ticks);
}

// An id is the index of a configuration entry and is never used again. So a member that should be in the
// committed configuration by its id, and is not, was removed for good.
bool Core::State::was_removed(NodeId id) const {
  const auto& [index, committed] = configurations.at(commit);
  return id <= index && committed.find(id) == nullptr;
}

bool Core::State::has_quorum(const std::function<bool(NodeId)>& agrees) const {
  size_t count = 0;
  for (const Member& member : configuration().members) {
    if (member.role == MemberRole::kVoter && agrees(member.id)) count++;
  }
  return count >= configuration().quorum();
}

void Core::State::tick_follower() {
  if (!has_waited_for_others()) return;
  if (is_sole_voter()) {
    // There is no other voter to wait for.
    if (may_campaign_now()) campaign(false);
    return;
  }
  if (now - election_began_at < election_timeout) return;
  if (may_campaign_now()) return campaign_pre_vote();
  // The old leader is forgotten, so that clients are not sent to a member that is gone.
  if (leader != 0) become_follower(term, 0);
}

void Core::State::campaign_pre_vote() {
  role = Role::kPreCandidate;
  leader = 0;
  votes.clear();
  consents.clear();
  vote_for_itself();
  reset_election_timer();
  for (const Member& member : configuration().members) {
    if (member.role != MemberRole::kVoter || member.id == options.self) continue;
    send(member.id, term + 1, VoteRequest{.pre_vote = true, .transfer = false, .last = log.last()});
  }
  count_votes();
}

void Core::State::campaign(bool transfer_asked) {
  DQLITE_CHECK(checks, storage.durable_index() == log.last_index());  // [E13]
  is_resuming = false;
  role = Role::kCandidate;
  leader = 0;
  term += 1 + std::exchange(options.skipped_terms, 0);
  vote = options.self;
  votes.clear();
  consents.clear();
  reset_election_timer();
  storage.set_hard_state({term, vote});
  // Votes are requested only when the own vote is durable: after a crash, no answer can then count in a
  // second campaign of the same term.
  for (const Member& member : configuration().members) {
    if (member.role != MemberRole::kVoter || member.id == options.self) continue;
    answer(member.id, term, 0,
           VoteRequest{.pre_vote = false, .transfer = transfer_asked, .last = log.last()});
  }
}

void Core::State::count_votes() {
  if (role == Role::kCandidate) {
    // The own vote counts when it is durable, like every other.
    if (storage.durable_hard_state() != HardState{term, options.self}) return;
    vote_for_itself();
  }
  const auto has_granted = [this](NodeId id) {
    const auto found = votes.find(id);
    return found != votes.end() && found->second;
  };
  if (!has_quorum(has_granted) && !is_unanimous()) return;
  is_elected_by_consent =
      !has_quorum([&](NodeId id) { return has_granted(id) || knowing_former_end.contains(id); });
  if (role == Role::kPreCandidate) {
    campaign(false);
  } else if (role == Role::kCandidate) {
    become_leader();
  }
}

void Core::State::vote_for_itself() {
  if (vouches_for(log.last())) {
    votes[options.self] = true;
  } else {
    consents.insert(options.self);
  }
}

// True if every voter grants or consents. Each one compared the candidate with its own log when it answered,
// and takes part in no earlier term any more, so the candidate's log has whatever is left of what was
// committed.
bool Core::State::is_unanimous() const {
  const auto& members = configuration().members;
  return std::all_of(members.begin(), members.end(), [this](const Member& member) {
    const auto found = votes.find(member.id);
    return member.role != MemberRole::kVoter || consents.contains(member.id) ||
           (found != votes.end() && found->second);
  });
}

void Core::State::become_leader() {
  DQLITE_CHECK(checks, storage.durable_hard_state() == HardState(term, options.self));
  // Nothing is left of a term that this member led before.
  DQLITE_CHECK(checks, stored_told == 0 && lease_holders.members.empty() && !reads.is_pending());

  role = Role::kLeader;
  leader = options.self;
  votes.clear();
  consents.clear();
  peers.clear();
  quorum_checked_at = heartbeat_at = promises_told_at = progress_at = now;
  uncommitted_bytes = 0;
  sync_peers();
  noop = log.last_index() + 1;
  append_precondition.begin_term(noop);
  // The no-op also commits the entries of earlier terms (dissertation 3.6.2).
  append_as_leader(EntryKind::kNoop, nullptr);
  out.leadership.push_back({true, term, noop});
  for (const uint64_t id : asked.take_all()) reads.add({0, id});
  if (transfer) end_transfer({Code::kBusy, "leadership transfer failed: this member was elected again"});
}

void Core::State::handle_vote_request(const Message& message, const VoteRequest& request) {
  if (was_removed(message.from) || is_restored) return;
  if (!has_waited_for_others()) {
    held_requests[message.from] = message;
    return;
  }
  // A leader that asks for votes leads no more.
  const bool withheld = !request.transfer && hears_leader() && leader != message.from;
  const bool is_longer = request.last.term > log.last().term ||
                         (request.last.term == log.last().term && request.last.index >= log.last_index());
  // A member whose vote is suspended has forgotten entries, and cannot tell whether the candidate has them.
  const bool up_to_date = is_longer && vouches_for(request.last);
  const bool consents_only =
      is_longer && !up_to_date && told_ends.contains(message.from) && consents_to(request.last);
  const bool vote_is_free = vote == message.from || (vote == 0 && leader == 0);

  if (request.pre_vote) {
    // A pre-vote changes nothing here. A rejection carries this member's own term: a candidate with a longer
    // log but an older term would not learn of it otherwise, and nobody could win.
    const bool may_vote = !withheld && (message.term > term || (message.term == term && vote_is_free));
    if (may_vote && consents_only) return answer(message.from, message.term, 0, VoteConsent{true});
    const bool granted = up_to_date && may_vote;
    if (!is_longer && message.from == leader && message.term > term) return_entries(leader, request.last);
    return answer(message.from, granted ? message.term : term, 0,
                  VoteResponse{.pre_vote = true, .granted = granted});
  }
  if (message.term > term) {
    if (withheld) return;  // a live leader is not deposed (dissertation 4.2.3)
    become_follower(message.term, 0);
  }
  // This member's own role does not matter: a learner that does not know of its promotion must vote [E12].
  const bool granted = message.term == term && (up_to_date || consents_only) &&
                       (vote == message.from || (vote == 0 && leader == 0));
  if (granted && vote == 0) {
    vote = message.from;
    storage.set_hard_state({term, vote});
  }
  if (granted) reset_election_timer();
  if (granted && consents_only) return answer(message.from, term, 0, VoteConsent{false});
  answer(message.from, term, 0, VoteResponse{.pre_vote = false, .granted = granted});
}

void Core::State::handle_vote_response(const Message& message, const VoteResponse& response) {
  const bool granted_pre_vote = response.pre_vote && response.granted;
  if (message.term > term && !granted_pre_vote) return become_follower(message.term, 0);
  if (response.pre_vote) {
    // The answer carries the term that it was asked for, so an answer to an older campaign never counts.
    const bool counts = role == Role::kPreCandidate && message.term == (response.granted ? term + 1 : term);
    if (!counts) return;
  } else if (role != Role::kCandidate || message.term != term) {
    return;
  }
  votes[message.from] = response.granted;
  count_votes();
}

void Core::State::handle_vote_consent(const Message& message, const VoteConsent& consent) {
  const bool counts = consent.pre_vote ? role == Role::kPreCandidate && message.term == term + 1
                                       : role == Role::kCandidate && message.term == term;
  if (!counts) return;
  consents.insert(message.from);
  count_votes();
}

}  // namespace dqlite::raft
