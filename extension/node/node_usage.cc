#include "extension/node/node_usage.h"

#include <algorithm>
#include <chrono>
#include <exception>

#include "extension/node/health/node_condition.h"
#include "extension/node/local_node.h"
#include "vfs/replica/checkpointer.h"

namespace dqlite::extension {
namespace {

// True if the file of the database is in its place and has all commits.
bool has_complete_file(const vfs::SharedDatabase& database) {
  if (database->id() == 0) return true;
  return !database->file_lags() && database->versions().file().locate() == vfs::FileState::kInPlace;
}

}  // namespace

void NodeUsage::add_user() {
  if (users_++ == 0 && node_.settings().is_private()) node_.storage().checkpointer().resume();
}

void NodeUsage::remove_user() noexcept {
  const auto may_write = [this] { return !is_unused() || node_.shutdown().has_begun(); };
  if (--users_ != 0 || may_write()) return;

  try {
    // The replay after a start writes files, too.
    const std::chrono::milliseconds timeout(node_.settings().timeout_ms);
    (void)node_.storage().replication().leadership().wait_timed_out(timeout);
    node_.storage().checkpointer().pause(timeout, may_write);
    // The application may remove the directory next, which a new segment of the Raft log would make fail.
    node_.consensus().wait_until_log_is_idle(Clock::now() + timeout);
  } catch (const std::exception&) {
    // Memory has run out. The node continues as if it was in use.
  }
}

bool NodeUsage::is_unused() const {
  return node_.settings().is_private() && users_ == 0 && node_.lease_server().guest_count() == 0;
}

bool NodeUsage::is_idle() const {
  if (!node_.settings().is_private() || node_.shutdown().has_begun()) return false;
  if (node_.lease_server().guest_count() != 0 || has_guests_()) return false;
  // Only a running node takes the deletion of a file for a drop.
  if (node_.storage().database_set().on_delete() == vfs::OnDelete::kDrop) return false;

  raft::Node& consensus = node_.consensus();
  const raft::NodeState state = consensus.node_state();
  const bool is_alone = state == raft::NodeState::kLeader && consensus.is_caught_up() &&
                        is_only_member(consensus.recent_status());
  if (state != raft::NodeState::kNew && !is_alone) return false;
  return std::ranges::all_of(node_.databases().all(), has_complete_file);
}

}  // namespace dqlite::extension
