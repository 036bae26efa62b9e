#include "raft/pipeline/shared_node_state.h"

namespace dqlite::raft {

void SharedNodeState::changed() {
  if (waiters_.load() == 0) return;
  MutexLock lock(mutex_);
  condition_.notify_all();
}

Status SharedNodeState::wait(const std::function<bool()>& condition, Deadline deadline,
                             const std::string& what) {
  waiters_.fetch_add(1);
  Status result;
  {
    MutexLock lock(mutex_);
    while (true) {
      if (!ended_.is_ok()) {
        result = ended_;
        break;
      }
      if (condition()) break;
      if (!condition_.wait_until(mutex_, deadline) && !condition()) {
        result = ended_.is_ok() ? Status(Code::kTimeout, "timed out waiting for " + what) : ended_;
        break;
      }
    }
  }
  waiters_.fetch_sub(1);
  return result;
}

void SharedNodeState::end(NodeState final_state, const Status& reason) {
  MutexLock lock(mutex_);
  leader_term.store(0);
  node_state.store(final_state);
  if (ended_.is_ok()) ended_ = reason;
  condition_.notify_all();
}

Status SharedNodeState::ended() const {
  MutexLock lock(mutex_);
  return ended_;
}

void SharedNodeState::set_warning(const std::string& warning) {
  MutexLock lock(mutex_);
  warning_ = warning;
}

std::string SharedNodeState::warning() const {
  MutexLock lock(mutex_);
  return warning_;
}

void SharedNodeState::set_details(const NodeStatus& details) {
  MutexLock lock(mutex_);
  details_ = details;
  details_at_ = Clock::now();
}

NodeStatus SharedNodeState::details() const {
  MutexLock lock(mutex_);
  NodeStatus status = details_;
  status.node_state = node_state.load();
  status.age_ms = static_cast<uint64_t>((Clock::now() - details_at_) / std::chrono::milliseconds(1));
  // The NodeState changes within an iteration of the loop, and the details at its end.
  const bool names_another = status.leader != 0 && status.leader != status.identity.node_id;
  if (status.node_state == NodeState::kFollower && !names_another) status.node_state = NodeState::kLeaderless;
  return status;
}

}  // namespace dqlite::raft
