// Periodic duties of a leader, and the commit rule (dissertation 3.6, 6.2).
#include <algorithm>

#include "raft/core/core_state.h"

namespace dqlite::raft {

void Core::State::tick_leader() {
  if (now - quorum_checked_at >= static_cast<uint64_t>(options.election_ticks)) check_quorum();
  if (role != Role::kLeader) return;
  // `sync_peers` comes first: a follower that learns in this tick that its removal is committed keeps its
  // connection until that message is sent.
  sync_peers();
  if (now - heartbeat_at >= static_cast<uint64_t>(options.heartbeat_ticks)) {
    heartbeat_at = now;
    broadcast_heartbeats();
    maybe_send_timeout_now();
  }
  if (now - promises_told_at >= static_cast<uint64_t>(options.election_ticks)) {
    promises_told_at = now;
    tell_promises();
  }
  for (auto& [id, peer] : peers) note_catch_up(peer);
  forget_vote_checks();
  maybe_promote();
}

// A leader that has not heard from a majority may have been replaced without knowing it, and steps down.
void Core::State::check_quorum() {
  quorum_checked_at = now;
  const bool alive = has_quorum([this](NodeId id) {
    const auto peer = peers.find(id);
    return id == options.self || (peer != peers.end() && peer->second.active);
  });
  for (auto& [id, peer] : peers) peer.active = false;
  if (!alive || (is_stalled() && !is_irreplaceable())) become_follower(term, 0);
}

// True if every majority has a follower that cannot lead, as with full disks. Such a follower may be unable to store a vote, so no
// other leader might be elected, whereas this one still confirms reads.
bool Core::State::is_irreplaceable() const {
  return !has_quorum([this](NodeId id) {
    const auto peer = peers.find(id);
    return peer == peers.end() || !peer->second.cannot_lead;
  });
}

// Followers with a hung disk still answer heartbeats, so a quorum is no proof that anything can be committed
// [C13].
bool Core::State::is_stalled() {
  if (commit == log.last_index()) progress_at = now;
  return now - progress_at >
         static_cast<uint64_t>(options.stall_timeouts) * static_cast<uint64_t>(options.election_ticks);
}

void Core::State::broadcast_heartbeats() {
  if (disk_hangs()) return;
  for (auto& [id, peer] : peers) {
    send_heartbeat(id, peer);
    // A heartbeat refers to the last entry that is known to match, so it cannot show that later ones were
    // lost. If nothing was acknowledged since the last heartbeat, an empty message at the end of the window
    // can: it is refused, and probing begins. This works with a full window, too [R8].
    if (peer.state == Progress::State::kReplicate && !peer.inflights.empty() &&
        peer.match == peer.match_at_heartbeat) {
      if (peer.next <= log.start().index) {
        // The log was compacted beyond what the follower needs: only a snapshot helps.
        peer.become_probe(peer.match + 1);
      } else {
        send_entries(id, peer, {});
      }
    }
    peer.match_at_heartbeat = peer.match;
  }
}

// A leader whose disk hangs would keep its followers by heartbeats and commit nothing. So it falls silent,
// and the others elect a member whose disk works.
//
// Followers that could do so also commit the no-op without this disk. Until then the leader goes on, because all disks may be full, and
// its silence would then only stop the reads.
bool Core::State::disk_hangs() const {
  if (commit < noop) return false;

  const std::optional<uint64_t> since = storage.waits_since();
  return since && now - *since > static_cast<uint64_t>(options.disk_timeout_ticks);
}

EntryId Core::State::append_as_leader(EntryKind kind, SharedBytes payload) {
  Entry entry{log.last_index() + 1, term, kind, std::move(payload)};
  const EntryId id = entry.id();
  uncommitted_bytes += entry.size_bytes();
  storage.append(entry);
  log.append(std::move(entry));
  return id;
}

void Core::State::advance_commit() {
  if (!DQLITE_CHECK(checks, role == Role::kLeader)) return;

  std::vector<Index> matches;
  for (const Member& member : configuration().members) {
    if (member.role != MemberRole::kVoter) continue;
    const auto peer = peers.find(member.id);
    // This member's own copy counts like every other: when it is durable.
    matches.push_back(member.id == options.self ? storage.durable_index()
                      : peer == peers.end()     ? 0
                                                : peer->second.match);
  }
  if (matches.empty()) return;
  std::sort(matches.begin(), matches.end(), std::greater<>());
  const Index agreed = matches[configuration().quorum() - 1];
  // Entries of earlier terms are never committed by counting (dissertation 3.6.2, figure 3.7); the first
  // entry of this term commits them.
  if (agreed <= commit || log.term_at(agreed) != term) return;
  // A commit by counting includes the no-op, and only followers can commit an entry that this member's disk lacks.
  if (!DQLITE_CHECK(checks, agreed >= noop && (agreed <= storage.durable_index() || !peers.empty()))) return;

  const bool changes_members = configurations.newest_index() > commit;
  commit_to(agreed);
  confirm_reads();
  // A removed member gets nothing from this moment on: the next tick would be too late.
  if (changes_members) sync_peers();
  leave_if_removed();
  // While there are two voters, either one stops the cluster: the third does not wait for a tick.
  if (changes_members) maybe_promote();
}

// A leader that is no longer a voter leads until that change is committed, and then steps down (dissertation
// 4.2.2).
void Core::State::leave_if_removed() {
  if (configurations.newest_index() > commit || configuration().is_voter(options.self)) return;
  commit_asked = true;
  replicate();  // tells the others the commit index
  const NodeId successor = best_successor();
  if (successor != 0 && peers.at(successor).match == log.last_index()) send(successor, term, TimeoutNow{});
  become_follower(term, 0);
}

void Core::State::step_down(Term led) {
  out.leadership.push_back({false, led, 0});
  fail_own_reads(led);
  peers.clear();
  vote_checks.clear();
  lease_holders = {};
  lease_bans.clear();
  stored_told = 0;
  prefaces.clear();
  last_mark.reset();
  held.clear();
  noop = 0;
  uncommitted_bytes = 0;
}

}  // namespace dqlite::raft
