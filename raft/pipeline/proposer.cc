#include "raft/pipeline/proposer.h"

namespace dqlite::raft {

namespace {

// Largest command: one frame must hold it (net::kMaxFrameBody).
constexpr size_t kMaxCommandBytes = 256 << 20;

// Marks a proposal's id as a ticket of the node itself. The state machine counts its ids from 1, and gets
// them back unchanged.
constexpr ProposalId kTicketBit = 1ULL << 63;

}  // namespace

void Proposer::propose(Origin origin, Proposal proposal) {
  const size_t size = proposal.size_bytes();
  if (size > kMaxCommandBytes) {
    return applier_.dropped(origin, {Code::kInvalid, "command too large: " + std::to_string(size) +
                                                         " bytes exceed the limit for one Raft log entry (" +
                                                         std::to_string(kMaxCommandBytes) + " bytes)"});
  }
  // Proposals of term 0 are small and the cluster's own: they pass even if space is short.
  if (proposal.term != 0 && core_.role() == Role::kLeader && (!waiting_.empty() || !space_.admit(size))) {
    if (waiting_.empty()) compactor_.ask([this] { admit_waiting(); });
    waiting_.emplace_back(origin, std::move(proposal));
    return;
  }
  propose_to_core(origin, std::move(proposal));
}

// Called when the log has dropped what it can: there is space for the waiting proposals, or nobody can make
// any here [B5].
void Proposer::admit_waiting() {
  for (auto& [origin, proposal] : std::exchange(waiting_, {})) {
    const size_t size = proposal.size_bytes();
    const Status room = core_.role() == Role::kLeader ? space_.admit(size) : Status::ok();
    if (room) {
      propose_to_core(origin, std::move(proposal));
    } else {
      applier_.dropped(origin, room);
    }
  }
}

void Proposer::propose_to_core(Origin origin, Proposal proposal) {
  proposal.id = origin.ticket != 0 ? kTicketBit | origin.ticket : origin.proposal_id;
  core_.propose(std::move(proposal));
}

void Proposer::handle_outcome(const ProposalOutcome& outcome) {
  const bool is_nodes_own = (outcome.id & kTicketBit) != 0;
  const Origin origin = is_nodes_own ? Origin{0, outcome.id & ~kTicketBit} : Origin{outcome.id, 0};
  if (outcome.status) {
    applier_.appended(outcome.entry, origin);
  } else {
    applier_.dropped(origin, outcome.status);
  }
}

}  // namespace dqlite::raft
