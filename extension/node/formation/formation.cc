// The transitions of Formation.
#include "extension/node/formation/formation.h"

#include <algorithm>
#include <utility>

namespace dqlite::extension::formation {
namespace {

using raft::NodeState;

// Must be longer than the pause between two rounds of a list's founder, which would otherwise miss the answer.
constexpr std::chrono::seconds kAnswerLifetime{2};
// After a failed download the founder of a list pauses this many times as long, because a store may charge for it.
constexpr int kDownloadPauseFactor = 10;
constexpr std::chrono::hours kNoticeLifetime{24};

bool is_transition(Phase from, Phase to) {
  using enum Phase;
  if (from == to || to == kStopped) return true;

  switch (from) {
    case kUndecided:
    case kCheckingArchive:
    case kRestoring:
      return to <= kSavingTarget || to == kFounding;
    case kJoining:
      return to != kFounding;
    case kSavingTarget:
    case kFounding:
      return true;
    case kAwaitingVoters:
    case kOtherCluster:
      return to >= kAwaitingVoters;
    case kServing:
      return to == kOtherCluster;
    case kStopped:
      break;
  }
  return false;
}

}  // namespace

Formation::Formation(const Start& start, Checks& checks)
    : checks_(checks),
      voters_(start.voters),
      has_adopted_(start.plan.completes_adoption),
      takes_over_(start.takes_over),
      has_address_(start.has_address),
      must_join_(start.plan.must_join),
      archive_{.location = start.plan.archive, .was_interrupted = start.plan.continues_restore},
      machines_(start.awaited_machines) {
  if (start.plan.action == StartPlan::Action::kResume) {
    seen_.state = NodeState::kLeaderless;
  } else {
    archive_.wanted = start.plan.restore;
  }

  if (!is_member() && !start.target.empty() && start.has_address) {
    seen_.state = NodeState::kJoining;
    list_ = start.target;
    machines_ = machines_for(list_);
    knows_join_ = true;
  } else if ((is_member() || has_adopted_) && !start.join.empty()) {
    list_ = start.join;
    // A server that has worked alone must not come to depend on one newcomer (raft/core/role_policy.h).
    keeps_only_vote_ = machines_ == 1 && list_.size() == 2 && voters_ > 2;
    if (machines_ != 0 && list_.size() > 1 && !keeps_only_vote_) machines_ = list_.size();
    begin_check(list_);
  }
  stored_machines_ = machines_;

  if (start.downloaded == 0) return;
  archive_.activity = Activity::kDownloaded;
  archive_.answer.outcome = start.downloaded;
}

Effect Formation::step(Event event, Deadline now) {
  const Phase before = phase();
  Effect effect;
  if (const auto* request = std::get_if<Request>(&event)) {
    effect = handle(*request, now);
  } else if (std::holds_alternative<Tick>(event)) {
    effect = handle(Tick(), now);
  } else {
    note(event, now);
  }

  settle();
  DQLITE_CHECK(checks_, is_transition(before, phase()));
  return effect;
}

Phase Formation::phase() const {
  if (seen_.state >= NodeState::kPoisoned) return Phase::kStopped;
  if (is_member()) {
    if (may_be_second_cluster()) return Phase::kOtherCluster;
    return required_voters() > 1 ? Phase::kAwaitingVoters : Phase::kServing;
  }

  if (seen_.state == NodeState::kJoining) return Phase::kJoining;
  if (is_founding_) return Phase::kFounding;
  if (joins_ > 0 || must_join_) return Phase::kSavingTarget;
  if (founds_alone_) return Phase::kFounding;
  if (!uses_archive() || archive_.activity == Activity::kIdle) return Phase::kUndecided;
  return archive_.activity == Activity::kListing ? Phase::kCheckingArchive : Phase::kRestoring;
}

// --- events ---

Effect Formation::handle(const Request& request, Deadline now) {
  if (request.kind == Request::Kind::kJoin && request.is_parameter) must_join_ = true;
  if (request.kind == Request::Kind::kCheckJoin && !knows_join_) begin_check(request.targets);

  Verdict verdict = admit(request);
  if (request.has_timed_out && verdict.kind == Verdict::Kind::kWait && phase() == Phase::kCheckingArchive) {
    archive_.answer.outcome = archive_unanswered(asked_location(), "timed out");
    archive_.silent_since = std::min(archive_.silent_since, now);
  }

  begin(verdict.effect, request, now);
  return std::move(verdict.effect);
}

Effect Formation::handle(Tick, Deadline now) {
  Effect effect;
  if (phase() == Phase::kUndecided) {
    // No write asks the archive while reads are refused, and no open does after a takeover.
    const bool must_ask = takes_over_ || !archive_.answer.outcome.is_ok();
    if (must_ask && !archive_.was_empty && archive_.wanted.at.empty())
      effect = ask_archive(now < archive_.valid_until).effect;
  } else if (seen_.state != NodeState::kNew && phase() != Phase::kStopped) {
    // A start without `join=` must not wait for the list of another cluster. A start with it stores its size again.
    const bool is_wrong_list = checks_listed_ && !seen_.other_cluster.empty() && machines_ > 1;
    effect = after_storing(is_wrong_list ? 1 : machines_, Effect::Kind::kNone).effect;
  }

  begin(effect, {}, now);
  return effect;
}

void Formation::begin(const Effect& effect, const Request& request, Deadline now) {
  using enum Effect::Kind;
  if (effect.kind == kStoreMachines || effect.kind == kStoreRestore) storing_ = Effect(effect);
  if (effect.kind == kAskArchive) {
    archive_.asked = effect.restore;
    archive_.asked_at = now;
    archive_.activity = Activity::kListing;
  }
  if (!effect.is_last()) return;

  if (effect.kind == kJoin && !is_member()) {
    list_ = request.targets;
    knows_join_ = true;
  }
  if (effect.kind == kJoin) joins_++;
  if (effect.kind == kFound) {
    DQLITE_CHECK(checks_, joins_ == 0 && (!must_join_ || request.kind == Request::Kind::kForce));
    is_founding_ = founds_alone_ = true;
    skips_archive_ = adopts_beside_archive(request);
  }

  if (is_member() && effect.kind != kAllowCommits) return;
  machines_ = effect.machines;
  is_released_ = machines_ == 0 && !effect.resumes;
  if (is_released_) do_files_differ_ = false;
}

void Formation::note(Event& event, Deadline now) {
  if (auto* ended = std::get_if<Ended>(&event)) return note(*ended, now);
  if (auto* answered = std::get_if<ArchiveAnswered>(&event)) return note(*answered, now);

  if (auto* observed = std::get_if<Observed>(&event)) {
    if (observed->state == NodeState::kJoining) founds_alone_ = skips_archive_ = false;
    seen_ = std::move(*observed);
  } else if (const auto* leadership = std::get_if<LeadershipChanged>(&event)) {
    term_ = leadership->term;
    commit_term_ = 0;
  } else if (auto* progress = std::get_if<RestoreProgressed>(&event)) {
    archive_.activity = progress->text.empty() ? Activity::kDownloaded : Activity::kDownloading;
    archive_.progress = std::move(progress->text);
  } else if (const auto* checked = std::get_if<FilesChecked>(&event)) {
    checks_files_ = !checked->has_ended;
  } else if (const auto* opened = std::get_if<FileOpened>(&event)) {
    const bool will_join = opened->has_join && !is_member();
    if (will_join || opened->is_undecided || admit_file({}).kind == Verdict::Kind::kWait)
      early_files_.insert(opened->name);
  } else if (const auto* adopted = std::get_if<FileAdopted>(&event)) {
    early_files_.erase(adopted->name);
  } else if (std::holds_alternative<FilesDiffer>(event)) {
    do_files_differ_ = true;
  } else {
    is_stopping_ = true;
  }
}

void Formation::note(Ended& ended, Deadline now) {
  const Code code = ended.result.code();
  switch (ended.effect) {
    case Effect::Kind::kCheckAddress:
      address_ = std::move(ended.result);
      address_checked_at_ = now;
      break;
    case Effect::Kind::kStoreRestore:
      if (code == Code::kOk) archive_.wanted = std::move(storing_.restore);
      archive_.answered_at = archive_.valid_until = Deadline::min();
      storing_ = {};
      break;
    case Effect::Kind::kStoreMachines:
      // After a failure, the disk may have either value.
      stored_machines_ = code == Code::kOk ? storing_.machines : SIZE_MAX;
      if (must_join_) join_failure_ = std::move(ended.result);
      storing_ = {};
      break;
    case Effect::Kind::kFound:
      is_founding_ = false;
      if (code != Code::kOk && code != Code::kTimeout && code != Code::kUnknown)
        founds_alone_ = skips_archive_ = false;
      break;
    case Effect::Kind::kJoin:
      joins_--;
      if (code == Code::kUnknown) must_join_ = true;
      join_failure_ = std::move(ended.result);
      break;
    case Effect::Kind::kForce:
      if (code != Code::kRefused || is_member()) break;
      is_released_ = false;
      machines_ = machines_for(list_);
      break;
    default:
      break;
  }
}

void Formation::note(ArchiveAnswered& answered, Deadline now) {
  const Result<raft::Index>& outcome = answered.outcome;
  if (archive_.asked == archive_.wanted) {
    archive_.answered_at = now;
    archive_.valid_until = now + kAnswerLifetime;
  }
  if (is_downloading()) {
    archive_.valid_until += (now - archive_.asked_at) * kDownloadPauseFactor;
    archive_.was_interrupted = true;
  }

  const bool has_data = outcome.is_ok() && *outcome != 0;
  archive_.activity = has_data ? Activity::kDownloaded : Activity::kIdle;
  if (outcome.status().code() == Code::kNoQuorum) {
    archive_.silent_since = std::min(archive_.silent_since, now);
  } else {
    archive_.silent_since = Deadline::max();
    archive_.was_empty = outcome.is_ok() && !has_data;
  }
  archive_.answer = std::move(answered);
}

// --- committing ---

// A list alone does not stop a cluster that was complete, or was founded by dqlite_found(), because the mistake is on the other machine.
void Formation::begin_check(const base::Addresses& join) {
  knows_join_ = true;
  checks_listed_ = machines_ != 0 || join.size() == 1;
}

// A configuration counts from the moment it is in the Raft log: every later entry needs a majority of its voters.
void Formation::settle() {
  if (!is_member() || seen_.id == 0) return;

  const bool is_alone = seen_.is_alone && !seen_.replays_history && seen_.state < NodeState::kRemoved;
  if (!is_alone || is_released_) checks_listed_ = false;

  // A join has stored its list after the founding had timed out, and was refused.
  if (founds_alone_ && !has_adopted_) machines_ = std::min<size_t>(machines_, 1);
  const size_t enough = machines_ == 1 && !keeps_only_vote_ ? 2 : required_voters();
  if (!checks_listed_ && (seen_.id != kFounderId || seen_.voters >= enough)) machines_ = 0;

  commit_term_ = phase() == Phase::kServing ? term_ : 0;
}

// A leader that has begun to commit continues until it has an answer.
bool Formation::may_be_second_cluster() const {
  if (!checks_listed_) return false;
  return !seen_.other_cluster.empty() || (!seen_.has_asked_listed && commit_term_ == 0);
}

// A node with one address founds a cluster only if that is the name of a service with `voters` machines.
size_t Formation::machines_for(const base::Addresses& targets) const {
  return targets.size() > 1 ? targets.size() : voters_;
}

size_t Formation::required_voters() const {
  size_t machines = machines_;
  for (const std::string& replica : seen_.replicas) {
    if (machines > 0 && std::ranges::contains(list_, replica, &base::Address::text)) machines--;
  }

  return std::min(machines, voters_);
}

// --- the archive ---

bool Formation::uses_archive() const {
  return !asked_location().empty() && archive_.wanted.at != "none" && !skips_archive_;
}

const std::string& Formation::asked_location() const {
  return archive_.location.empty() ? archive_.wanted.from : archive_.location;
}

// The file may be the only copy of newer data, so it is adopted even if the store does not answer.
bool Formation::adopts_beside_archive(const Request& request) const {
  return request.file == StartFacts::File::kUnrecorded && archive_.wanted.at.empty();
}

RestoreRequest Formation::restore() const {
  const RestoreRequest& wanted = archive_.wanted;
  return {wanted.at, wanted.from.empty() ? archive_.location : wanted.from};
}

raft::Index Formation::restored_index() const {
  const Result<raft::Index>& outcome = archive_.answer.outcome;
  return uses_archive() && outcome.is_ok() ? *outcome : 0;
}

std::string Formation::notice(Deadline now) const {
  return seen_.id == kFounderId && now < archive_.answered_at + kNoticeLifetime ? archive_.answer.notice : "";
}

}  // namespace dqlite::extension::formation
