// The answers of Formation. None of these functions changes its state.
#include <algorithm>

#include "extension/node/formation/formation.h"

namespace dqlite::extension::formation {
namespace {

using enum Verdict::Kind;

Verdict wait_for(std::string cause) {
  return {kWait, {Code::kNoQuorum, std::move(cause)}};
}

Verdict run_first(Effect effect) {
  return {kAwaitWork, {Code::kBusy, "this node is preparing to create or join a cluster"}, std::move(effect)};
}

Verdict refuse_stopping() {
  return {kRefuse, {Code::kRefused, "cannot create a cluster: the node is stopping"}};
}

}  // namespace

Verdict Formation::admit(const Request& request) const {
  switch (request.kind) {
    case Request::Kind::kRead:
      return admit_read();
    case Request::Kind::kCommit:
      return admit_commit();
    case Request::Kind::kMembership:
      if (is_member()) return {};
      return {is_join_pending() && !has_failed_join() ? kWait : kRefuse,
              {Code::kNoQuorum, membership_obstacle()}};
    case Request::Kind::kRestore:
      return admit_restore(request);
    case Request::Kind::kOpen:
      return admit_open(request);
    case Request::Kind::kOpenFile:
      return admit_file(request);
    case Request::Kind::kFound:
      if (is_join_pending()) return {kRefuse, {Code::kNoQuorum, membership_obstacle()}};
      return admit_founding(request);
    case Request::Kind::kJoin:
      return admit_join(request);
    case Request::Kind::kCheckJoin:
      if (!checks_listed_ || seen_.has_asked_listed) return {};
      return wait_for("waiting for the nodes in join= to say whether they belong to another cluster");
    case Request::Kind::kForce:
      return admit_force(request);
    case Request::Kind::kRelease:
      return after_storing(0, Effect::Kind::kAllowCommits);
    case Request::Kind::kFirstState:
      break;
  }
  return admit_first_state(request);
}

// --- statements ---

// If the store denies access, reads proceed, so that a write fails at once.
Verdict Formation::admit_read() const {
  std::string joining = "this node is joining a cluster and has not received its data yet";
  if (is_join_pending()) return wait_for(joining + ": " + membership_obstacle());
  if (seen_.replays_history) {
    if (seen_.state >= raft::NodeState::kRemoved) joining += ": " + seen_.obstacle;
    return wait_for(joining);
  }

  const std::string obstacle = is_member() ? "" : archive_obstacle();
  if (obstacle.empty()) return {};
  if (archive_.answer.is_denied) return {kProceed, {Code::kNotLeader, obstacle}};
  return wait_for("this node has no data yet: " + obstacle);
}

Verdict Formation::admit_commit() const {
  if (phase() == Phase::kOtherCluster) {
    if (seen_.other_cluster.empty()) return admit({.kind = Request::Kind::kCheckJoin});
    return wait_for(seen_.other_cluster);
  }

  if (phase() != Phase::kAwaitingVoters) return {};
  return wait_for(
      "waiting for voters: the new cluster cannot commit until it has " + std::to_string(required_voters()) +
      " voters, as required by join=; a machine votes once it has copied the data, unless it has role=standby");
}

// Returns an empty text if the first write may found a cluster.
std::string Formation::membership_obstacle() const {
  if (phase() == Phase::kJoining) {
    if (checks_files_) return "this node is checking its existing databases";
    return seen_.obstacle.empty() ? "the nodes in join= have not answered yet" : seen_.obstacle;
  }

  if (phase() != Phase::kSavingTarget) return archive_obstacle();
  if (!has_failed_join()) return "this node is storing its join address";

  const std::string cause = join_failure_.is_ok() ? "" : ": " + join_failure_.message();
  return "an open with join= has failed" + cause +
         "; retry that open or, to create a separate cluster, run dqlite-ctl found";
}

bool Formation::has_failed_join() const {
  return phase() == Phase::kSavingTarget && joins_ == 0 && storing_.kind == Effect::Kind::kNone;
}

std::string Formation::archive_obstacle() const {
  if (!uses_archive()) return {};
  if (is_downloading()) return archive_.progress;
  if (archive_.activity == Activity::kDownloaded)
    return "this node has restored its databases, and has not installed them yet";
  if (archive_.was_empty) return {};

  if (archive_.activity == Activity::kListing) return ask_archive(false).cause.message();
  return archive_.answer.outcome.status().message();
}

// --- opens ---

Verdict Formation::admit_restore(const Request& request) const {
  const RestoreRequest& wanted = request.restore;
  if (is_member() || wanted == archive_.wanted) return {};
  if (storing_.kind != Effect::Kind::kNone || is_founding_) return run_first({});

  const bool gives_up_listing = archive_.activity == Activity::kListing && wanted.at == "none";
  if (archive_.wanted.at.empty() || archive_.activity == Activity::kIdle || gives_up_listing)
    return run_first({.kind = Effect::Kind::kStoreRestore, .restore = wanted});
  return {kRefuse,
          {Code::kRefused,
           formatted("cannot apply {}: this node has begun with {}; restart the process that runs it",
                     wanted.text(), archive_.wanted.text())}};
}

Verdict Formation::admit_open(const Request& request) const {
  if (is_member() || is_join_pending() || !uses_archive()) return {};
  return archive_.wanted.at.empty() ? admit_empty_open(request) : admit_founding(request);
}

// The open fails only if it would adopt a file, or if its connection could neither wait for the store nor call dqlite_join().
// Once the store has failed to answer, each Tick retries, and later opens do not wait again.
Verdict Formation::admit_empty_open(const Request& request) const {
  if (archive_.was_empty || adopts_beside_archive(request)) return {};

  const bool is_silent = archive_.silent_since < (request.has_timed_out ? Deadline::max() : request.began);
  Verdict answer = ask_archive(archive_.answered_at >= request.began);
  if (is_silent) answer = {kRefuse, archive_.answer.outcome.status()};
  if (answer.kind != kRefuse) return answer;
  if (request.name.empty()) return {};

  const bool is_final = answer.cause.code() == Code::kNotLeader && !archive_.answer.is_denied;
  const bool would_adopt = request.file != StartFacts::File::kEmpty;
  if (is_final && (would_adopt || !has_address_)) return {kRefuse, {Code::kRefused, answer.cause.message()}};
  return {would_adopt ? kRefuse : kProceed, answer.cause};
}

// A node that cannot commit at all leaves the error to the adoption.
Verdict Formation::admit_file(const Request& request) const {
  if (seen_.state >= raft::NodeState::kRemoved || seen_.is_spare) return {};
  if (has_failed_join()) return {kRefuse, {Code::kRefused, membership_obstacle()}};
  if (is_join_pending()) return wait_for(membership_obstacle());
  if (seen_.replays_history) return wait_for("waiting for the cluster's databases to arrive");
  if (Verdict commit = admit_commit(); commit.kind != kProceed) return commit;
  return request.reservation.is_ok() ? Verdict() : Verdict{kWait, request.reservation};
}

// --- founding and joining ---

// This is the only place that lets a node found a cluster by itself.
Verdict Formation::admit_founding(const Request& request) const {
  if (is_founding_)
    return {installs_data(request) ? kAwaitWork : kWait, {Code::kTimeout, "this node is creating a cluster"}};
  if (is_member()) return {};
  if (has_adopted_) return run_first({.kind = Effect::Kind::kFound, .machines = machines_, .resumes = true});

  const bool is_forced = request.kind == Request::Kind::kForce;
  const bool is_open = request.kind == Request::Kind::kOpen;
  if (!is_forced) {
    // A claim may arrive during the download. The node is then to join that cluster, so an open succeeds.
    if (address_checked_at_ < std::max(request.began, archive_.answered_at))
      return run_first({.kind = Effect::Kind::kCheckAddress});
    if (is_open && address_.code() == Code::kNotLeader) return {};
    if (!address_.is_ok()) return {kRefuse, address_};
  }

  if (!adopts_beside_archive(request)) {
    // A guest repeats its write while it waits, and would miss a denial that arrives between two attempts.
    const bool is_denied = !is_open && archive_.answer.is_denied && request.began < archive_.valid_until;
    Verdict answer = ask_archive(is_denied || archive_.answered_at >= request.began);
    if (is_open && is_downloading()) answer.kind = kAwaitWork;
    if (answer.kind != kProceed || (is_open && restored_index() == 0)) return answer;
  }
  return after_storing(is_forced ? 0 : 1, Effect::Kind::kFound);
}

// The consensus answers for a member, and refuses a join that follows a founding.
Verdict Formation::admit_join(const Request& request) const {
  if (is_member()) return run_first({.kind = Effect::Kind::kJoin});
  if (is_founding_) return admit_founding(request);

  const bool repeats_join = is_released_ && request.targets == list_ && phase() == Phase::kJoining;
  return after_storing(repeats_join ? 0 : machines_for(request.targets), Effect::Kind::kJoin);
}

Verdict Formation::admit_force(const Request& request) const {
  if (is_member()) {
    const bool awaits_force = admit_commit().kind != kProceed || machines_ > 1 || do_files_differ_;
    if (awaits_force) return after_storing(0, Effect::Kind::kAllowCommits);
    return run_first({.kind = Effect::Kind::kForce});
  }

  if (phase() == Phase::kJoining) {
    // A choice between files leaves no machine out, so the first commit still waits for the voters.
    const bool is_choice = request.has_shared_names && !seen_.lacks_founders;
    return after_storing(is_choice ? machines_ : 0, Effect::Kind::kForce);
  }

  if (joins_ > 0) return run_first({});
  return admit_founding(request);
}

// The consensus repeats this request with each tick, so an answer counts for some time.
Verdict Formation::admit_first_state(const Request& request) const {
  if (checks_files_) return wait_for("this node is checking its existing databases");
  if (is_stopping_) return refuse_stopping();
  if (storing_.kind != Effect::Kind::kNone) return run_first({});
  return ask_archive(request.began < archive_.valid_until);
}

// Proceeds if the archive is empty, or its databases are here.
Verdict Formation::ask_archive(bool has_answer) const {
  if (!uses_archive() || archive_.activity == Activity::kDownloaded) return {};
  if (is_downloading()) return {kWait, {Code::kBusy, archive_.progress}};

  const Status last = archive_.answer.outcome.status();
  if (has_answer) return {last.is_ok() ? kProceed : kRefuse, last};
  if (is_stopping_) return refuse_stopping();

  Verdict verdict =
      wait_for(last.is_ok() ? "waiting for the archive " + asked_location() + " to answer" : last.message());
  if (archive_.activity == Activity::kIdle && storing_.kind != Effect::Kind::kStoreRestore)
    verdict.effect = {
        .kind = Effect::Kind::kAskArchive, .restore = archive_.wanted, .resumes = archive_.was_interrupted};
  return verdict;
}

// The caller whose effect has stored the number repeats its request before any other event, so two callers cannot alternate.
Verdict Formation::after_storing(size_t machines, Effect::Kind kind) const {
  if (storing_.kind != Effect::Kind::kNone) return run_first({});
  return run_first(
      {.kind = machines == stored_machines_ ? kind : Effect::Kind::kStoreMachines, .machines = machines});
}

}  // namespace dqlite::extension::formation
