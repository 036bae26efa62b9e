// Ends the nodes whose directory is gone [G33].
//
// Such a node is first retired, so that no open finds it, and then stopped without a checkpoint. It is destroyed when
// its last user has left and its threads have ended.
#include <algorithm>
#include <exception>
#include <system_error>
#include <thread>
#include <utility>

#include "codec/base/fork.h"
#include "codec/base/log_queue.h"
#include "codec/base/memory_retry.h"
#include "codec/base/thread.h"
#include "extension/process/exit_handler.h"
#include "extension/process/node_registry.h"

namespace dqlite::extension {
namespace {

constexpr std::chrono::seconds kSweepInterval{1};

// Called with the registry's own pointer, under its mutex.
bool is_used(const std::shared_ptr<NodeEntry>& entry) {
  return entry.use_count() > 1 || entry->has_guests();
}

void retire_entry(NodeEntry& entry) {
  base::queue_log("stopping the node of " + entry.directory() + ": its directory was deleted or replaced",
                  base::Level::kInfo);
  entry.retire();
}

Status directory_is_lost(const NodeEntry& entry) {
  return {Code::kRefused,
          entry.directory() +
              "/dqlite-node was deleted or moved while this process was using it; move it back, "
              "or restart the program"};
}

// True if the node may be stopped so that an open of `name` can start another one at its path.
bool may_replace(const NodeEntry& entry, bool has_users, const std::string& name) {
  if (entry.is_serving()) return false;
  if (!has_users) return entry.is_deleted() || entry.is_parent_replaced();
  // If only `dqlite-node` is gone, a new node would adopt a file that lacks what the connections have committed.
  return entry.is_deleted() &&
         (entry.is_parent_replaced() || base::inode_at(entry.directory() + "/" + name) == 0);
}

}  // namespace

// Returns when no node of an earlier directory at that path runs, because it would write into the new directory.
Status NodeRegistry::free_path(const std::string& directory, const std::string& name) {
  Entries former;
  {
    const MutexLock lock(mutex_);
    for (const std::shared_ptr<NodeEntry>& entry : entries_) {
      if (entry->directory() != directory) continue;
      if (!entry->is_retired()) {
        if (entry->is_in_place()) return Status::ok();
        if (!may_replace(*entry, is_used(entry), name)) return directory_is_lost(*entry);
        retire_entry(*entry);
      }
      former.push_back(entry);
    }
  }
  for (const std::shared_ptr<NodeEntry>& entry : former) stop(*entry, Clock::now() + kExitTime);
  return Status::ok();
}

void NodeRegistry::sweep() {
  Entries retired;
  {
    const MutexLock lock(mutex_);
    for (const std::shared_ptr<NodeEntry>& entry : entries_) {
      if (!entry->is_retired() && entry->is_deleted()) {
        if (!is_used(entry) && !entry->is_serving()) {
          retire_entry(*entry);
        } else if (entry->server() != nullptr && base::inode_at(entry->directory() + "/dqlite-node") != 0) {
          // Another process has started a node there, into whose directory this one must not write.
          entry->server()->node().consensus().fail(directory_is_lost(*entry));
        }
      }
      if (entry->is_retired()) retired.push_back(entry);
    }
  }
  if (retired.empty()) return;
  for (const std::shared_ptr<NodeEntry>& entry : retired) stop(*entry, Clock::now() + kExitTime);
  Entries ended;  // destroyed after the mutex is released
  ended.reserve(retired.size());
  retired.clear();
  const base::NoFork no_fork;
  const MutexLock lock(mutex_);
  for (std::shared_ptr<NodeEntry>& entry : entries_) {
    if (ended.size() < ended.capacity() && entry->is_retired() && entry.use_count() == 1 &&
        entry->has_ended())
      ended.push_back(std::move(entry));
  }
  std::erase(entries_, nullptr);
}

// Without the thread, nodes are still swept whenever another one starts.
void NodeRegistry::start_sweeper() {
  const auto run = [this] {
    base::have_thread_data();
    for (;;) {
      std::this_thread::sleep_for(kSweepInterval);
      try {
        sweep();
      } catch (const std::exception&) {
        // Memory has run out. The next sweep repeats the work.
      }
      const MutexLock lock(mutex_);
      has_sweeper_ = std::ranges::any_of(
          entries_, [](const auto& entry) { return entry->is_retired() || !entry->has_left(); });
      if (!has_sweeper_) return;
    }
  };
  const MutexLock lock(mutex_);
  try {
    if (!has_sweeper_) base::start_thread("dqlite-sweep", run).detach();
    has_sweeper_ = true;
  } catch (const std::system_error&) {
    // The next node tries again.
  }
}

}  // namespace dqlite::extension
