#include "extension/node_condition.h"

#include "codec/base/event_log.h"
#include "extension/running_node.h"

namespace dqlite::extension {

const char* standing_name(raft::Standing standing) {
  switch (standing) {
    case raft::Standing::kNew:
      return "new";
    case raft::Standing::kJoining:
      return "joining";
    case raft::Standing::kLeader:
      return "leader";
    case raft::Standing::kFollower:
      return "follower";
    case raft::Standing::kLeaderless:
      return "leaderless";
    case raft::Standing::kRemoved:
      return "removed";
    case raft::Standing::kPoisoned:
      return "failed";
    case raft::Standing::kStopped:
      break;
  }
  return "stopped";
}

std::vector<std::string> warnings_of(RunningNode& node, const raft::NodeStatus& status) {
  std::vector<std::string> warnings = {status.warning, node.security().warning(), node.doubt(), node.notice(),
                                       base::event_log_trouble()};
  for (vfs::Database* database : node.databases().databases())
    warnings.push_back(database->long_wait(Clock::now()));
  std::erase(warnings, "");
  return warnings;
}

std::string long_writers(RunningNode& node) {
  std::vector<std::string> writers;
  for (vfs::Database* database : node.databases().databases()) {
    const std::string holder = database->turn().long_holder();
    if (!holder.empty()) writers.push_back(database->name() + ": " + holder);
  }
  return joined(writers);
}

std::string joined(const std::vector<std::string>& sentences) {
  std::string all;
  for (const std::string& sentence : sentences) all += (all.empty() ? "" : "; ") + sentence;
  return all;
}

}  // namespace dqlite::extension
