#include "raft/pipeline/proposer.h"

namespace dqlite::raft {
namespace {

// Largest command: one frame must hold it (net::kMaxFrameBody).
constexpr size_t kMaxCommandBytes = 256 << 20;

// Marks a proposal's id as a ticket of the node itself. The state machine counts its ids from 1, and gets
// them back unchanged.
constexpr ProposalId kTicketBit = 1ULL << 63;

// True if the command certainly had no effect, and another moment or node may do better.
bool may_be_tried_again(Code code) {
  return code == Code::kNotLeader || code == Code::kNotCommitted || code == Code::kBusy ||
         code == Code::kNoQuorum;
}

}  // namespace

void Proposer::propose(Origin origin, Proposal proposal) {
  const size_t size = proposal.size_bytes();
  if (size > kMaxCommandBytes) {
    return applier_.dropped(
        origin, {Code::kInvalid,
                 formatted("command too large: {} bytes exceed the limit for one Raft log entry ({} bytes)",
                           size, kMaxCommandBytes)});
  }
  // Proposals of term 0 are small and the cluster's own: they pass even if space is short.
  if (proposal.term != 0 && core_.role() == Role::kLeader && must_wait_for_space(size)) {
    if (waiting_.empty()) compactor_.ask([this] { admit_waiting(); });
    waiting_.emplace_back(origin, std::move(proposal));
    return;
  }
  propose_to_core(origin, std::move(proposal));
}

bool Proposer::must_wait_for_space(size_t size) {
  for (const auto& [origin, proposal] : waiting_) size += proposal.size_bytes();
  return space_.maybe_grow(size) || !waiting_.empty() || !space_.admit(size);
}

// Called when the log has grown, and dropped what it can: there is space for the waiting proposals, or nobody can make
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

void Forwarder::begin(Proposal proposal, Deadline deadline, IndexCompletion completion) {
  const uint64_t id = next_id_++;
  Command& command = commands_[id];
  command.proposal = std::move(proposal);
  command.deadline = deadline;
  command.completion = std::move(completion);
  try_now(id, command);
}

void Forwarder::try_now(uint64_t id, Command& command) {
  if (command.proposed || command.sent_to != 0) return;
  if (core_.role() == Role::kLeader) {
    command.proposed = true;
    proposer_.propose({0, id}, command.proposal);
    return;
  }
  const NodeId leader = core_.leader();
  if (leader == 0) return;
  net::ForwardRequest request;
  request.request_id = id;
  request.payload = *command.proposal.payload;
  request.ended_stream = command.proposal.ended_stream;
  request.fence = command.proposal.fences.first;
  if (network_.send_forward(leader, request)) command.sent_to = leader;
}

void Forwarder::try_waiting() {
  const Deadline now = loop_.now();
  std::vector<uint64_t> late;
  for (auto& [id, command] : commands_) {
    if (now >= command.deadline) {
      late.push_back(id);
    } else {
      try_now(id, command);
    }
  }
  for (uint64_t id : late) {
    const Command& command = commands_.at(id);
    const bool is_open = command.proposed || command.sent_to != 0;
    const std::string reason =
        command.last_refusal.is_ok() ? "no leader is known" : command.last_refusal.message();
    finish(id, is_open ? Status(Code::kUnknown,
                                "timed out waiting for the leader: the command may or may not take effect")
                       : Status(Code::kNoQuorum, "timed out proposing the command: " + reason));
  }
}

void Forwarder::handle_request(net::ConnectionId from, net::ForwardRequest request) {
  const uint64_t ticket = next_id_++;
  guests_[ticket] = {from, request.request_id};
  proposer_.propose({0, ticket}, {.payload = std::make_shared<const Bytes>(std::move(request.payload)),
                                  .ended_stream = request.ended_stream,
                                  .fences = {request.fence}});
}

void Forwarder::decided(uint64_t ticket, const Result<Index>& outcome) {
  const auto guest = guests_.find(ticket);
  if (guest == guests_.end()) return refused(ticket, outcome);
  net::ForwardReply reply;
  reply.request_id = guest->second.request_id;
  reply.status = outcome.status();
  if (outcome) reply.index = *outcome;
  network_.reply(guest->second.from, reply);
  guests_.erase(guest);
}

void Forwarder::handle_reply(NodeId from, const net::ForwardReply& reply) {
  const auto found = commands_.find(reply.request_id);
  if (found == commands_.end() || found->second.sent_to != from) return;
  refused(reply.request_id, reply.status ? Result<Index>(reply.index) : Result<Index>(reply.status));
}

// Ends one attempt: the command is done, or is tried again at the next tick.
void Forwarder::refused(uint64_t id, const Result<Index>& outcome) {
  const auto found = commands_.find(id);
  if (found == commands_.end()) return;
  if (outcome || !may_be_tried_again(outcome.status().code())) return finish(id, outcome);
  found->second.proposed = false;
  found->second.sent_to = 0;
  found->second.last_refusal = outcome.status();
}

void Forwarder::handle_link_lost(NodeId peer) {
  std::vector<uint64_t> lost;
  for (const auto& [id, command] : commands_) {
    if (command.sent_to == peer) lost.push_back(id);
  }
  for (uint64_t id : lost) {
    finish(id, Status(Code::kUnknown,
                      "the connection to the leader was lost after the command was sent: the command may "
                      "or may not take effect"));
  }
}

void Forwarder::finish(uint64_t id, const Result<Index>& outcome) {
  const auto found = commands_.find(id);
  if (found == commands_.end()) return;
  found->second.completion->complete(outcome);
  commands_.erase(found);
}

void Forwarder::fail_all(const Status& reason) {
  for (auto& [id, command] : commands_) command.completion->complete(reason);
  commands_.clear();
  guests_.clear();
}

}  // namespace dqlite::raft
