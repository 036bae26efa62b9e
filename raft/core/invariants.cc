// Invariants that span several parts of one member's state. They are checked before each output leaves. All other invariants are checked
// where their state changes. Only tests check those of the whole cluster (tests/raft/core/observer.h), and those that a faulty peer can
// break (tests/raft/core/core_invariants.h).
#include <algorithm>

#include "raft/core/core_state.h"

namespace dqlite::raft {

void Core::State::check_log() {
  const Index durable = storage.durable_index();
  DQLITE_CHECK(checks, log.start().index <= applied && applied <= apply_told);
  DQLITE_CHECK(checks, apply_told <= std::min(commit, durable));
  DQLITE_CHECK(checks, std::max(commit, durable) <= log.last_index());

  // A change that the disk is not told of would count as durable.
  DQLITE_CHECK(checks, storage.last_index() == log.last_index());
  DQLITE_CHECK(checks, storage.hard_state() == HardState(term, vote));
}

void Core::State::check_role() {
  DQLITE_CHECK(checks, !installing || role == Role::kFollower);
  if (role != Role::kLeader) {
    DQLITE_CHECK(checks, leader == 0 || leader != options.self);
    DQLITE_CHECK(checks, peers.empty());
    return;
  }

  DQLITE_CHECK(checks, leader == options.self && vote == options.self);
  DQLITE_CHECK(checks, noop <= log.last_index() && log.last().term == term);
  DQLITE_CHECK(checks, held.empty() || *held.begin() > applied);
}

void Core::State::check_progress(const Progress& peer) {
  DQLITE_CHECK(checks, peer.match < peer.next && peer.next <= log.last_index() + 1);
  DQLITE_CHECK(checks, peer.state == Progress::State::kReplicate || peer.inflights.empty());
  // Otherwise ReadIndex would miss an early commit of this follower.
  DQLITE_CHECK(checks, peer.stored_told <= stored_told);
}

}  // namespace dqlite::raft
