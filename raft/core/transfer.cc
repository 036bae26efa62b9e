// Leadership transfer (dissertation 3.10).
//
// The leader refuses proposals, sends the rest of its log to the target, and then asks it to campaign at
// once. If the target does not lead within an election time-out, this leader continues. Voters answer the
// target although they hear a leader; nobody votes twice.
#include "raft/core/core_state.h"

namespace dqlite::raft {

void Core::State::begin_transfer(NodeId target) {
  if (fault) return;
  if (role != Role::kLeader) {
    out.transfer = Status(Code::kNotLeader, "only the leader can transfer leadership");
    return;
  }
  if (target == 0) target = best_successor();
  if (target == 0) {
    out.transfer =
        Status(Code::kRefused, "cannot transfer leadership: no other voter is reachable and able to lead");
    return;
  }
  if (target == options.self) {
    out.transfer = Status::ok();
    return;
  }
  if (!configuration().is_voter(target)) {
    out.transfer = Status(Code::kRefused,
                          "cannot transfer leadership: member " + std::to_string(target) + " is not a voter");
    return;
  }
  if (const auto peer = peers.find(target); peer != peers.end() && peer->second.cannot_lead) {
    out.transfer =
        Status(Code::kBusy,
               "cannot transfer leadership: member " + std::to_string(target) +
                   " cannot lead now because its data may be corrupt, its disk is full, or its Raft log "
                   "is being repaired; see dqlite_status on that member");
    return;
  }
  if (transfer && transfer->target == target) return;
  transfer = Transfer{target, now};
  maybe_send_timeout_now();
}

void Core::State::maybe_send_timeout_now() {
  if (!transfer || role != Role::kLeader || disk_hangs()) return;
  const auto peer = peers.find(transfer->target);
  if (peer != peers.end() && peer->second.match == log.last_index())
    send(transfer->target, term, TimeoutNow{});
}

void Core::State::tick_transfer() {
  if (!transfer || now - transfer->began_at < static_cast<uint64_t>(options.election_ticks)) return;
  if (const auto peer = peers.find(transfer->target); peer != peers.end()) peer->second.failed_transfers++;
  end_transfer({Code::kTimeout, "leadership transfer timed out: member " + std::to_string(transfer->target) +
                                    " did not become the leader within an election timeout"});
}

void Core::State::end_transfer(const Status& status) {
  transfer.reset();
  out.transfer = status;
}

// Returns a voter that is able to lead: of those that have all committed entries one that is not slow, with the lowest
// weight, and otherwise the most up-to-date one. A voter that did not take leadership over when asked comes after those
// that were asked less often, or it would be asked for ever.
NodeId Core::State::best_successor() const {
  const auto is_better = [this](const Progress& one, const Progress& other) {
    if (one.is_stopping != other.is_stopping) return other.is_stopping;
    if (one.failed_transfers != other.failed_transfers) return one.failed_transfers < other.failed_transfers;
    if (one.is_slow != other.is_slow && (one.is_slow ? other : one).match >= commit) return other.is_slow;
    if (one.weight != other.weight && one.match >= commit && other.match >= commit)
      return one.weight < other.weight;
    return one.match > other.match;
  };
  NodeId best = 0;
  for (const auto& [id, peer] : peers) {
    if (!configuration().is_voter(id) || !is_in_contact(peer) || peer.cannot_lead) continue;
    if (best == 0 || is_better(peer, peers.at(best))) best = id;
  }
  return best;
}

}  // namespace dqlite::raft
