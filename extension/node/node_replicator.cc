#include "extension/node/node_replicator.h"

#include <algorithm>

#include "codec/command.h"
#include "extension/archive/settings/utc_time.h"
#include "extension/node/health/node_condition.h"
#include "extension/node/import/reserved_files.h"

namespace dqlite::extension {
namespace {

// A member that is silent for kMemberSilence is skipped, and is not asked again for kSilenceRemembered.
constexpr std::chrono::seconds kMemberSilence{2};
constexpr std::chrono::seconds kSilenceRemembered{20};
// A reply of a transfer has 128 KiB, so this allows for links down to 250 kbit/s.
constexpr std::chrono::seconds kTransferSilence{5};

Status not_responding(raft::NodeId member) {
  return {Code::kTimeout, "member " + std::to_string(member) + " did not respond to a recent request"};
}

Status not_open_yet() {
  return {Code::kNoQuorum, "the node is still reading its Raft log"};
}

// Returns the other members, those with the latest contact first.
std::vector<raft::MemberStatus> others_by_contact(std::vector<raft::MemberStatus> members) {
  std::erase_if(members, [](const raft::MemberStatus& each) { return each.is_self; });
  std::ranges::sort(members, {}, [](const raft::MemberStatus& each) {
    // No contact is -1, which becomes the largest number.
    return std::pair(static_cast<uint64_t>(each.last_contact_ms), each.member.id);
  });
  return members;
}

}  // namespace

vfs::NodeState NodeReplicator::node_state() {
  raft::Node* opened = node();
  if (opened == nullptr) return vfs::NodeState::kLeaderless;
  switch (opened->node_state()) {
    case raft::NodeState::kNew:
      return vfs::NodeState::kNew;
    case raft::NodeState::kJoining:
      return vfs::NodeState::kJoining;
    case raft::NodeState::kLeader:
      return vfs::NodeState::kLeader;
    case raft::NodeState::kFollower:
      return opened->is_spare() ? vfs::NodeState::kSpare : vfs::NodeState::kFollower;
    case raft::NodeState::kLeaderless:
      return opened->is_spare() ? vfs::NodeState::kSpare : vfs::NodeState::kLeaderless;
    case raft::NodeState::kRemoved:
      return vfs::NodeState::kRemoved;
    case raft::NodeState::kPoisoned:
    case raft::NodeState::kStopped:
      break;
  }
  return vfs::NodeState::kFailed;
}

Status NodeReplicator::bootstrap(Deadline deadline) {
  return node() == nullptr ? not_open_yet() : formation_->found(deadline);
}

Status NodeReplicator::allow_subdirectories(Deadline deadline) {
  raft::Node* opened = node();
  return opened == nullptr ? not_open_yet()
                           : opened->raise_feature_level(raft::kFeatureLevelSubdirectories, deadline);
}

// Connections and the leader's checkpoint thread propose, and the applier thread aborts what a connection has
// begun. All of this needs an open node, so no proposal is lost if there is none.
void NodeReplicator::propose(vfs::ReplicatedProposal proposal) {
  raft::Node* opened = node();
  if (opened == nullptr) return;
  raft::Proposal translated;
  translated.id = proposal.id;
  translated.term = proposal.term;
  for (const vfs::ProposalBase& base : proposal.bases) {
    translated.bases.push_back({base.database, {base.index, base.term}, base.proposal});
  }
  if (marks_time_ && codec::changes_databases(*proposal.payload)) {
    const auto now = static_cast<uint64_t>(archive::utc_now().time_since_epoch().count());
    translated.mark = std::make_shared<const Bytes>(codec::encode(codec::TimeMark::at(now)));
  }
  translated.payload = std::move(proposal.payload);
  translated.preface = std::move(proposal.preface);
  translated.is_held = proposal.is_held;
  translated.fences = std::move(proposal.fences);
  opened->propose(std::move(translated));
}

Status NodeReplicator::check_fence(const codec::Fence& fence) {
  raft::Node* opened = node();
  return opened == nullptr ? Status::ok() : opened->check_fence(fence);
}

void NodeReplicator::tell_commit() {
  if (raft::Node* opened = node()) opened->tell_commit();
}

void NodeReplicator::expect_entry(uint64_t index) {
  if (raft::Node* opened = node()) opened->expect_entry(index);
}

Status NodeReplicator::confirm_leadership(uint64_t term, Deadline deadline) {
  raft::Node* opened = node();
  return opened == nullptr ? not_open_yet() : opened->confirm_leadership(term, deadline);
}

Status NodeReplicator::read_barrier(Deadline deadline, const Cancel& is_cancelled) {
  if (node_state() == vfs::NodeState::kSpare) return vfs::refusal_of_spare();
  raft::Node* opened = node();
  if (opened == nullptr) return not_open_yet();

  // The leader has changed just at the deadline. Callers would take kNotLeader for the lasting refusal of a spare.
  const Status status = opened->read_barrier(deadline, is_cancelled);
  if (status.code() == Code::kNotLeader) return {Code::kNoQuorum, status.message()};
  if (status.code() == Code::kTimeout && node_state() == vfs::NodeState::kLeaderless)
    return {Code::kTimeout, why_no_leader()};
  return with_refusal(status, *opened);
}

void NodeReplicator::announce_commit() {
  if (raft::Node* opened = node()) opened->announce_commit();
}

void NodeReplicator::await_readers(uint64_t index) {
  if (raft::Node* opened = node()) opened->await_readers(index);
}

uint64_t NodeReplicator::durable_index() {
  raft::Node* opened = node();
  return opened == nullptr ? 0 : opened->durable_index();
}

uint64_t NodeReplicator::applied_index() {
  raft::Node* opened = node();
  return opened == nullptr ? 0 : opened->status().applied_index;
}

bool NodeReplicator::is_caught_up() {
  raft::Node* opened = node();
  return opened != nullptr && opened->is_caught_up();
}

// A member replays the past again when it ceases to be a spare.
Status NodeReplicator::check_first_state() {
  raft::Node* opened = node();
  if (opened == nullptr || (formation_->is_serving() && !opened->replays_history())) return Status::ok();

  const formation::Verdict verdict = formation_->admit(FormationDriver::Kind::kRead);
  if (verdict.kind == formation::Verdict::Kind::kProceed) return Status::ok();
  return {Code::kBusy, verdict.cause.message()};
}

Status NodeReplicator::check_unreserved(const std::string& name) {
  if (node() == nullptr || reserved_files_ == nullptr) return Status::ok();
  return reserved_files_->check(name);
}

Status NodeReplicator::check_creation(const std::string& name, Deadline deadline) {
  if (node() == nullptr || reserved_files_ == nullptr) return Status::ok();
  return reserved_files_->check_creation(*node(), name, deadline);
}

Status NodeReplicator::wait_caught_up(Deadline deadline) {
  raft::Node* opened = node();
  return opened == nullptr ? not_open_yet() : opened->wait_caught_up(deadline);
}

Status NodeReplicator::wait_leader(Deadline deadline) {
  raft::Node* opened = node();
  return opened == nullptr ? not_open_yet() : opened->wait_leader(deadline);
}

Result<uint64_t> NodeReplicator::request_checkpoint(Deadline deadline) {
  if (node_state() == vfs::NodeState::kSpare) return vfs::refusal_of_spare();
  raft::Node* opened = node();
  if (opened == nullptr) return not_open_yet();
  auto payload = std::make_shared<const Bytes>(codec::encode(codec::Command(codec::Checkpoint{})));
  return opened->propose_anywhere(std::move(payload), deadline);
}

void NodeReplicator::checkpoint_done() {
  if (raft::Node* opened = node()) opened->durable_point_moved();
}

void NodeReplicator::report_corrupt_copy(const std::string& reason) {
  if (raft::Node* opened = node()) opened->set_corruption(reason);
}

void NodeReplicator::fail(const Status& reason) {
  if (raft::Node* opened = node()) opened->fail(reason);
}

Result<Bytes> NodeReplicator::ask_others(const Bytes& question, Deadline deadline) {
  Status failure(Code::kRefused, "there is no other member to ask");
  raft::Node* opened = node();
  if (opened == nullptr) return not_open_yet();
  const auto shared = std::make_shared<const Bytes>(question);
  for (const raft::MemberStatus& other : others_by_contact(opened->status().members)) {
    const raft::NodeId id = other.member.id;
    if (was_silent(id)) {
      failure = not_responding(id);
      continue;
    }
    const std::optional<Result<Bytes>> answer = opened->inquire(id, shared, kMemberSilence)->wait(deadline);
    if (!answer) return Status(Code::kTimeout, "timed out waiting for the other members to respond");
    if (*answer) return *answer;
    failure = answer->status();
    if (failure.code() == Code::kTimeout) note_silence(id);
  }
  return failure;
}

std::vector<Result<Bytes>> NodeReplicator::ask_each(const Bytes& question, Deadline deadline) {
  raft::Node* opened = node();
  if (opened == nullptr) return {not_open_yet()};
  const auto shared = std::make_shared<const Bytes>(question);
  std::vector<std::unique_ptr<raft::PendingAnswer>> pending;
  for (const raft::MemberStatus& other : others_by_contact(opened->status().members)) {
    if (other.member.role != raft::MemberRole::kSpare)
      pending.push_back(opened->inquire(other.member.id, shared, kMemberSilence));
  }
  std::vector<Result<Bytes>> answers;
  answers.reserve(pending.size());
  for (const auto& each : pending)
    answers.push_back(each->wait(deadline).value_or(Status::unexplained(Code::kTimeout)));
  return answers;
}

Result<Bytes> NodeReplicator::ask_leader(const Bytes& question, Deadline deadline) {
  DQLITE_TRY_VALUE(const std::vector<uint64_t> leader, members_to_ask(/*only_leader=*/true));
  const auto pending =
      node()->inquire(leader.front(), std::make_shared<const Bytes>(question), kMemberSilence);
  return pending->wait(deadline).value_or(
      Status(Code::kTimeout, "timed out waiting for the leader to respond"));
}

Result<std::vector<uint64_t>> NodeReplicator::members_to_ask(bool only_leader) {
  raft::Node* opened = node();
  if (opened == nullptr) return not_open_yet();

  const raft::NodeStatus status = opened->status();
  if (only_leader) {
    if (status.leader == 0 || status.leader == status.identity.node_id)
      return Status(Code::kNoQuorum, vfs::kNoLeader);
    return std::vector<uint64_t>{status.leader};
  }

  const std::vector<raft::MemberStatus> others = others_by_contact(status.members);
  std::vector<uint64_t> members;
  for (const raft::MemberStatus& other : others) {
    if (!was_silent(other.member.id)) members.push_back(other.member.id);
  }
  if (members.empty() && !others.empty()) return not_responding(others.back().member.id);
  return members;
}

vfs::PendingAnswer NodeReplicator::send_question(uint64_t member, const Bytes& question) {
  raft::Node* opened = node();
  if (opened == nullptr) return [](Deadline) { return not_open_yet(); };

  const std::shared_ptr<raft::PendingAnswer> pending =
      opened->inquire(member, std::make_shared<const Bytes>(question), kTransferSilence);
  return [this, member, pending](Deadline deadline) {
    std::optional<Result<Bytes>> answer = pending->wait(deadline);
    if (answer && answer->status().code() == Code::kTimeout) note_silence(member);
    return answer;
  };
}

bool NodeReplicator::was_silent(raft::NodeId id) {
  const MutexLock lock(mutex_);
  const auto found = silent_until_.find(id);
  return found != silent_until_.end() && Clock::now() < found->second;
}

void NodeReplicator::note_silence(raft::NodeId id) {
  const MutexLock lock(mutex_);
  silent_until_[id] = Clock::now() + kSilenceRemembered;
}

std::string NodeReplicator::fault() {
  raft::Node* opened = node();
  if (opened == nullptr) return not_open_yet().message();
  raft::NodeStatus status = opened->status();
  if (!status.fault.empty()) return status.fault;
  if (status.node_state == raft::NodeState::kRemoved) return status.warning;
  // A node that joins by a list of machines says which of them are missing.
  if (status.identity.join_target.contains(','))
    return formation_->admit(FormationDriver::Kind::kMembership).cause.message();
  // The join may have ended since the caller read the state.
  if (node_state() != vfs::NodeState::kFailed) return "";
  return "it was shut down by dqlite_stop() or by process exit";
}

std::string NodeReplicator::leader_address() {
  raft::Node* opened = node();
  return opened == nullptr ? "" : opened->status().leader_address;
}

std::string NodeReplicator::why_no_leader() {
  raft::Node* opened = node();
  if (opened == nullptr) return vfs::kNoLeader;
  if (std::string obstacle = formation_->commit_obstacle(); !obstacle.empty()) return obstacle;
  return with_refusal({Code::kNoQuorum, vfs::kNoLeader}, *opened).message();
}

}  // namespace dqlite::extension
