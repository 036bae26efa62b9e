#include "raft/membership/quorum_probe.h"

#include <utility>

namespace dqlite::raft {

namespace {

// Length of a probe, in shortest election time-outs. By then a leader without a majority has stepped down,
// and every link has tried to connect.
constexpr int kTimeout = 4;

}  // namespace

void QuorumProbe::begin(Done done) {
  if (waiting_.empty()) ticks_ = 0;
  waiting_.push_back(std::move(done));
  wake_all();
}

void QuorumProbe::tick() {
  if (waiting_.empty()) return;
  ticks_++;
  const bool is_over = ticks_ >= kTimeout * election_ticks_;
  Status refusal = judge();
  // A leader may not have noticed yet that it has lost the others.
  if (core_.role() == Role::kLeader && core_.configuration().voter_count() > 1 && !is_over)
    refusal = Status::ok();
  if (!refusal.is_ok() || is_over) return finish(refusal);
  if (ticks_ % election_ticks_ == 0) wake_all();
}

void QuorumProbe::wake_all() {
  for (const Member& member : core_.configuration().members) network_.wake(member.id);
}

bool QuorumProbe::answers(const Member& member) const {
  if (member.id == core_.self()) return !core_.is_vote_suspended();
  const Status refusal = network_.link_refusal(member.id);
  // A new node at the address of a member answers kNoQuorum, and is not that member any more.
  const bool refuses = !refusal.is_ok() && refusal.code() != Code::kNoQuorum;
  return refuses || network_.answers(member.id) || handshake_.is_heard(member);
}

Status QuorumProbe::judge() const {
  Status judged = judge_leader();
  // Voters are judged after the first election time-out. By then a leader was heard, if there is one, and the
  // links have tried to connect.
  if (ticks_ < election_ticks_) return judged;
  if (judged) judged = judge_voters(core_.configuration());
  // The newest configuration may not be committed, and then the others may continue with the committed one.
  if (judged) judged = judge_voters(core_.committed_configuration());
  return judged;
}

Status QuorumProbe::judge_leader() const {
  if (core_.role() == Role::kLeader) {
    return {Code::kRefused, "nothing to recover: this node is the leader of a working cluster"};
  }
  for (const PeerStatus& peer : core_.peers()) {
    const bool is_heard =
        peer.is_leader && peer.ticks_since_contact >= 0 && peer.ticks_since_contact < ticks_;
    if (!is_heard) continue;
    return {Code::kRefused, "nothing to recover: the cluster has a leader, " + text(peer.member) +
                                ", and this node is in contact with it"};
  }
  return Status::ok();
}

Status QuorumProbe::judge_voters(const Configuration& configuration) const {
  Configuration answering;
  bool others = false;
  for (const Member& member : configuration.members) {
    if (member.role != MemberRole::kVoter || !answers(member)) continue;
    answering.members.push_back(member);
    others = others || member.id != core_.self();
  }
  if (!others || answering.members.size() < configuration.quorum()) return Status::ok();
  return {Code::kRefused,
          "a majority of the voters is reachable (" + text(answering) +
              ") and can elect a leader; wait a moment, and check the problem column of "
              "dqlite_cluster. If no leader can ever be elected, stop the other nodes first, and "
              "call this function on the node with the highest last_term and, among those, last_index"};
}

void QuorumProbe::finish(const Status& refusal) {
  std::vector<Done> waiting;
  waiting.swap(waiting_);
  for (const Done& done : waiting) done(refusal);
}

}  // namespace dqlite::raft
