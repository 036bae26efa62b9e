#include "extension/node/waiting_opens.h"

#include "extension/start/backoff.h"

namespace dqlite::extension {
namespace {

// Must be shorter than the margin that a guest adds to the time-out of its open.
constexpr std::chrono::milliseconds kWaitOfOneOpen{500};

// An adoption that has failed for good must not look like a wait.
Status as_final(Status adopted) {
  if (adopted.code() == WaitingOpens::kWaits) return {Code::kBusy, adopted.message()};
  return adopted;
}

}  // namespace

// False for a file that is put into a running cluster, whose adoption times out like any other write.
bool WaitingOpens::is_older_than_cluster(const vfs::OpenRequest& request) {
  const raft::NodeState state = node_.node_state();
  if (state == raft::NodeState::kNew) return request.parameters.join.has_value();
  return state == raft::NodeState::kJoining || node_.replays_history() || gate_.is_closed() ||
         !data_.reserved_names().holders_of(request.path.name).empty();
}

// Returns what the open has to wait for, or an empty text.
std::string WaitingOpens::obstacle(const std::string& name) {
  const raft::NodeState state = node_.node_state();
  if (state >= raft::NodeState::kRemoved || node_.is_spare()) return {};

  const raft::NodeStatus status = node_.recent_status();
  if (state <= raft::NodeState::kJoining)
    return status.warning.empty() ? "waiting for the nodes in join=" : status.warning;
  if (node_.replays_history()) return "waiting for the cluster's databases to arrive";
  if (gate_.is_closed()) return gate_.reason();

  const std::vector<Reservations::Machine> holders = data_.reserved_names().holders_of(name);
  if (holders.size() == 1 && holders.front().instance == status.identity.instance) return {};
  return data_.reserved_files().check(name).message();
}

// An import is no choice between different files, and must not wait for one.
Status WaitingOpens::await_comparison(const std::string& name, int timeout_ms) {
  const Deadline deadline = Clock::now() + std::chrono::milliseconds(timeout_ms);
  for (Backoff backoff; data_.reserved_names().holders_of(name).size() > 1;) {
    const bool has_failed = data_.reserved_files().has_just_failed(name);
    Status reserved = data_.reserved_files().check(name);
    if (reserved.is_ok() || has_failed || !backoff.pause(deadline)) return reserved;
  }
  return Status::ok();
}

Status WaitingOpens::adopt(const vfs::OpenRequest& request, int timeout_ms,
                           const std::function<Status()>& join) {
  const std::string& name = request.path.name;
  const bool has_file = adopter_.is_needed(name);
  bool waits = has_file && !request.is_import && is_older_than_cluster(request);
  {
    // A founder has adopted its file before the cluster can commit.
    const MutexLock lock(mutex_);
    if (waits) waiting_.insert(name);
    waits = !request.is_import && waiting_.contains(name);
  }
  if (!has_file && !waits) return Status::ok();

  DQLITE_TRY(join());
  if (request.is_import) DQLITE_TRY(await_comparison(name, timeout_ms));

  const bool has_given_up_join = node_.node_state() == raft::NodeState::kNew && !request.parameters.join;
  if (!waits || has_given_up_join) return as_final(adopter_.adopt(request, timeout_ms));

  const Deadline end = Clock::now() + kWaitOfOneOpen;
  Backoff backoff;
  for (std::string cause = obstacle(name); !cause.empty(); cause = obstacle(name)) {
    if (!backoff.pause(end)) return {kWaits, cause};
  }

  Status adopted = adopter_.adopt(request, timeout_ms);
  if (adopted.code() == Code::kNoQuorum || adopted.code() == Code::kTimeout)
    return {kWaits, adopted.message()};

  const MutexLock lock(mutex_);
  waiting_.erase(name);
  return as_final(std::move(adopted));
}

void WaitingOpens::await_holder(const std::string& name, int timeout_ms) {
  if (node_.node_state() <= raft::NodeState::kJoining) return;

  const Deadline deadline = Clock::now() + std::chrono::milliseconds(timeout_ms);
  for (Backoff backoff; !data_.reserved_files().check(name).is_ok() && backoff.pause(deadline);) {
  }
}

}  // namespace dqlite::extension
