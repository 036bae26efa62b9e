#include "extension/server/process/node_usage.h"

#include <algorithm>
#include <chrono>
#include <exception>

#include "extension/node/health/node_condition.h"
#include "extension/server/sharing/generation_file.h"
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
  if (users_++ == 0 && settings_.is_private()) storage_.checkpointer().resume();
}

void NodeUsage::remove_user() noexcept {
  const auto may_write = [this] { return !is_unused() || shutdown_.has_begun(); };
  if (--users_ != 0 || may_write()) return;

  try {
    // The replay after a start writes files, too.
    const std::chrono::milliseconds timeout(settings_.timeout_ms);
    (void)storage_.replication().leadership().wait_timed_out(timeout);
    storage_.checkpointer().pause(timeout, may_write);
    // The application may remove the directory next, which a new segment of the Raft log would make fail.
    consensus_.wait_until_log_is_idle(Clock::now() + timeout);
  } catch (const std::exception&) {
    // Memory has run out. The node continues as if it was in use.
  }
}

bool NodeUsage::is_unused() const {
  return settings_.is_private() && users_ == 0 && lease_server_.guest_count() == 0;
}

bool NodeUsage::is_idle() const {
  if (!settings_.is_private() || shutdown_.has_begun()) return false;
  if (lease_server_.guest_count() != 0 || has_guests(storage_.databases().paths().node_directory))
    return false;
  // Only a running node takes the deletion of a file for a drop.
  if (storage_.database_set().on_delete() == vfs::OnDelete::kDrop) return false;

  const raft::NodeState state = consensus_.node_state();
  const bool is_alone = state == raft::NodeState::kLeader && consensus_.is_caught_up() &&
                        is_only_member(consensus_.recent_status());
  if (state != raft::NodeState::kNew && !is_alone) return false;
  return std::ranges::all_of(storage_.databases().all(), has_complete_file);
}

}  // namespace dqlite::extension
