// Proposals of this node's state machine, and the first entry of a cluster.
#include <algorithm>

#include "raft/core/core_state.h"

namespace dqlite::raft {

void Core::State::propose(Proposal proposal) {
  if (fault) return;
  if (Status status = admit(proposal); !status) {
    out.proposals.push_back({proposal.id, std::move(status), {}});
    return;
  }
  const auto append_preface = [this](SharedBytes payload) {
    prefaces.push_back(append_as_leader(EntryKind::kCommand, std::move(payload)).index);
    if (prefaces.size() > options.max_inflight_messages) prefaces.pop_front();
  };
  if (proposal.mark && (!last_mark || *last_mark != *proposal.mark)) {
    append_preface(proposal.mark);
    last_mark = std::move(proposal.mark);
  }
  if (proposal.preface) append_preface(std::move(proposal.preface));
  const EntryId entry = append_as_leader(EntryKind::kCommand, std::move(proposal.payload));
  if (proposal.is_held) held.insert(entry.index);
  append_precondition.appended(proposal.bases, entry, proposal.id);
  if (proposal.ended_stream != 0) append_precondition.end_stream(proposal.ended_stream, entry);
  out.proposals.push_back({proposal.id, Status::ok(), entry});
}

Status Core::State::admit(const Proposal& proposal) const {
  if (role != Role::kLeader) {
    return {Code::kNotLeader,
            leader == 0 ? std::string("this node is not the leader, and no leader is known")
                        : "this node is not the leader: member " + std::to_string(leader) + " is the leader"};
  }
  if (proposal.term != 0 && proposal.term != term) {
    return {Code::kNotCommitted, formatted("the proposal was computed in term {}, but this node is the "
                                           "leader of term {}; nothing was appended, so retry",
                                           proposal.term, term)};
  }
  DQLITE_TRY(proposal.fences.check([this](const codec::Fence& fence) {
    return configuration().is_current(fence) ? Status::ok() : codec::fenced_off(fence);
  }));
  if (transfer) {
    return {Code::kBusy, "leadership is being transferred to member " + std::to_string(transfer->target) +
                             "; nothing was appended, so retry"};
  }
  if (proposal.ended_stream != 0 &&
      configurations.at(commit).second.feature_level < kFeatureLevelEndedStreams) {
    // A new leader may not know yet that the level is committed.
    const bool is_rising = configuration().feature_level >= kFeatureLevelEndedStreams;
    return {is_rising ? Code::kBusy : Code::kRefused,
            "cannot drop a database: the cluster has not reached feature level " +
                std::to_string(kFeatureLevelEndedStreams)};
  }
  // A proposal that would be the only uncommitted one is never too large.
  const size_t size = proposal.size_bytes();
  if (uncommitted_bytes > 0 && uncommitted_bytes + size > options.max_uncommitted_bytes) {
    return {Code::kBusy,
            std::to_string(uncommitted_bytes) + " bytes are waiting to be committed, and the limit is " +
                std::to_string(options.max_uncommitted_bytes) + "; nothing was appended, so retry"};
  }
  return append_precondition.check(proposal.bases, log);
}

Status Core::State::bootstrap(uint64_t instance, const std::string& address, uint32_t feature_level) {
  if (fault) return {Code::kPoisoned, fault->message()};
  if (instance == 0) return {Code::kInvalid, "bootstrap: the instance number must not be 0"};
  if (options.self > 1) {
    return {Code::kRefused, "bootstrap: this node is member " + std::to_string(options.self) +
                                " of a cluster, but the first member must have id 1"};
  }
  const bool is_empty = log.last_index() == log.start().index && configuration().members.empty();
  const bool is_new_or_adopted = log.start().term <= 1;
  if (!is_empty || !is_new_or_adopted) {
    return {Code::kRefused, "bootstrap: the Raft log is not empty: it begins after " + text(log.start()) +
                                " and ends at " + text(log.last())};
  }
  options.self = 1;
  // Term 1 needs no election and no leader can dispute it: the first election is for the next term.
  if (term == 0) become_follower(1, 0);
  Configuration alone;
  alone.feature_level = feature_level;
  alone.members.push_back({1, instance, address, MemberRole::kVoter, false});
  Entry entry{log.last_index() + 1, term, EntryKind::kConfiguration,
              std::make_shared<const Bytes>(encode(alone))};
  configurations.append(entry.index, std::move(alone));
  set_configuration_changed();
  storage.append(entry);
  log.append(std::move(entry));
  return Status::ok();
}

}  // namespace dqlite::raft
