#include "extension/sharing/host_review.h"

#include <exception>
#include <string>

#include "codec/base/memory_retry.h"
#include "codec/base/thread.h"
#include "extension/process/node_registry.h"

namespace dqlite::extension {

void HostReview::check(LocalNode& node) noexcept {
  if (is_resigning_) return;
  try {
    const Deadline now = Clock::now();
    const bool refuses_guests = node.lease_server().refusals().are_lasting(now);
    const raft::NodeState node_state = node.consensus().node_state();
    const bool has_leader =
        node_state == raft::NodeState::kLeader || node_state == raft::NodeState::kFollower;
    ResignationCause cause = ResignationCause::kNone;
    if (refuses_guests || !has_leader) cause = resignation_cause(node.consensus().status(), refuses_guests);
    HostWatcher* watcher = node_registry().watcher_of(node.access());
    if (watcher != nullptr && !watcher->backoff().allows(cause, now)) cause = ResignationCause::kNone;
    if (cause == ResignationCause::kNone) return announcement_.reset();
    const std::string node_directory = node.directory() + "/dqlite-node";
    if (!announcement_) announcement_.emplace(node_directory);
    announcement_->announce(cause);
    if (has_volunteer(node_directory)) resign(node, cause);
  } catch (const std::exception&) {
    is_resigning_ = false;  // there was no memory or no thread; the next look tries again
  }
}

// Uses another thread, because stopping the node waits for this one.
void HostReview::resign(LocalNode& node, ResignationCause cause) {
  is_resigning_ = true;
  base::start_thread("dqlite-resign", [this, &node, cause] {
    base::have_thread_data();
    base::wait_for_memory();  // a node that is half stopped would keep the lock of its directory
    try {
      node_registry().resign(node, cause);
    } catch (const std::exception&) {
      is_resigning_ = false;
    }
  }).detach();
}

}  // namespace dqlite::extension
