#include "extension/server/process/node_stopper.h"

#include <algorithm>
#include <list>
#include <system_error>

#include "codec/base/fork.h"
#include "codec/base/log/log_queue.h"
#include "codec/base/text/quoting.h"
#include "codec/base/threads/memory_retry.h"
#include "codec/base/threads/thread.h"
#include "extension/node/start/backoff.h"
#include "extension/server/gateway/guest_session.h"
#include "extension/server/process/process_handlers.h"
#include "extension/server/process/unused_node_limit.h"

namespace dqlite::extension {
namespace {

// How long the last guest of a node without a host may take to start it, before its time to end begins.
constexpr std::chrono::seconds kLastTakeOver{5};
constexpr std::chrono::seconds kResignationDrain{1};
// A program that returns to its directories in turn is recognized if it has at most so many.
constexpr size_t kRememberedDirectories = 1024;

std::vector<NodeServer*> servers_in(const NodeTable::Entries& entries) {
  std::vector<NodeServer*> servers;
  for (const std::shared_ptr<NodeEntry>& entry : entries) {
    if (NodeServer* server = entry->server()) servers.push_back(server);
  }
  return servers;
}

void stop_each(const NodeTable::Entries& entries, Deadline begin, Deadline deadline) {
  for (const std::shared_ptr<NodeEntry>& entry : entries) {
    for (HostWatcher* each = entry->watcher(); each != nullptr; each = each->next)
      each->leave(begin + kLastTakeOver);
  }
  deadline += Clock::now() - begin;
  for (NodeServer* server : servers_in(entries)) server->gateway().freeze();

  // The nodes in use stop first, and then the others in the order of their last use.
  std::multimap<Deadline, NodeServer*, std::greater<>> servers;
  for (const std::shared_ptr<NodeEntry>& entry : entries) {
    const bool is_unused = entry->may_idle() && !entry->has_uses() && !entry->has_guests();
    if (NodeServer* server = entry->server())
      servers.emplace(is_unused ? entry->last_use() : Deadline::max(), server);
  }

  // Unused nodes may be hundreds, of which only the most recent have anything to write. So the others get no share of the time.
  size_t left = servers.size();
  size_t used = servers.count(Deadline::max());
  for (const auto& [last_use, server] : servers) {
    const size_t shares = std::min(left--, used + kFewestUnusedNodes);
    deadline += server->stop(part_of_time(deadline, 1, static_cast<int>(shares)));
    if (used != 0) used--;
  }
}

constexpr std::chrono::seconds kSweepInterval{1};
// The thread that has closed a node last may be removing its directory for this long. The stop deletes the guest
// socket, and would make that removal fail.
constexpr std::chrono::seconds kRemovalTime{1};

std::optional<uint64_t> instance_in(const std::string& directory) {
  const auto stored = raft::IdentityFile::inspect(raft::posix_disk(), base::node_directory_in(directory));
  if (!stored.is_ok()) return std::nullopt;
  return (*stored)->identity().instance;
}

// Called with the table's own pointer, under its mutex.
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

// The threads of a node notice within a second that their sockets are gone. This leaves time for a busy machine.
constexpr std::chrono::seconds kLostStopTime{10};

// True if the node may be stopped so that an open of `name` can start another one at its path.
bool may_replace(const NodeEntry& entry, bool has_users, const std::string& name) {
  if (entry.is_serving()) return false;
  if (!has_users) return entry.is_deleted() || entry.is_parent_replaced();
  // If only `dqlite-node` is gone, a new node would adopt a file that lacks what the connections have committed.
  return entry.is_deleted() &&
         (entry.is_parent_replaced() || base::inode_at(entry.directory() + "/" + name) == 0);
}

}  // namespace

Status was_stopped(const std::string& directory) {
  return {Code::kRefused, formatted("the node of {} was shut down by dqlite_stop(); to restart it, close its "
                                    "connections, and call dqlite_start({}) on a connection to :memory:",
                                    directory, base::sql_literal(directory))};
}

Status descriptors_are_lost(const NodeEntry& entry) {
  return {Code::kRefused,
          "this process has left the node of " + entry.directory() + ": " + base::kLostDescriptorsText};
}

bool NodeStopper::has_ended_node_with(const std::string& path) {
  const base::Path found = base::split_at_nearest(path, [&](const std::string& directory) {
    const MutexLock lock(table_.mutex);
    const auto names = ended_databases_.find(directory);
    return names != ended_databases_.end() && names->second.contains(path.substr(directory.size() + 1));
  });
  return !found.directory.empty() && base::has_node(found.directory);
}

void NodeStopper::stop_until_restart(NodeEntry& entry, Deadline deadline) {
  const std::optional<uint64_t> instance = instance_in(entry.directory());
  if (instance && !entry.is_retired() && entry.is_in_place()) {
    const MutexLock lock(table_.mutex);
    stopped_[entry.directory()] = *instance;
  }
  stop(entry, deadline);
}

Status NodeStopper::allow_restart(const std::string& directory) {
  const MutexLock lock(table_.mutex);
  if (is_exiting_ || !stopped_.contains(directory)) return Status::ok();

  if (const std::shared_ptr<NodeEntry> entry = table_.current(directory);
      entry != nullptr && entry->is_in_place()) {
    if (entry->has_uses()) return was_stopped(directory);
    entry->retire();
  }
  stopped_.erase(directory);
  return Status::ok();
}

// The entry of a stopped node may have been destroyed by now.
Status NodeStopper::check_not_stopped(const std::string& directory) {
  if (const MutexLock lock(table_.mutex); !stopped_.contains(directory)) return Status::ok();

  const std::optional<uint64_t> instance = instance_in(directory);
  const MutexLock lock(table_.mutex);
  const auto stopped = stopped_.find(directory);
  if (stopped != stopped_.end() && stopped->second == instance) return was_stopped(directory);
  stopped_.erase(directory);
  return Status::ok();
}

void NodeStopper::stop(NodeEntry& entry, Deadline deadline) {
  const Deadline begin = Clock::now();
  const MutexLock lock(stopping_);
  if (HostWatcher* watcher = entry.watcher()) watcher->leave(begin + kLastTakeOver);
  deadline += Clock::now() - begin;
  if (NodeServer* server = entry.server()) server->stop(deadline);
}

// The connections are sent to the watcher first, so that the change of hosts finds them as guests.
void NodeStopper::resign(NodeEntry& entry, NodeServer& server, ResignationCause cause,
                         const NewWatcher& new_watcher) {
  const MutexLock lock(stopping_);
  LocalNode& node = server.node();
  if (node.shutdown().has_begun()) return;
  base::queue_log("this process is transferring the node of " + node.directory() +
                  " to another process: " + describe(cause));
  HostWatcher* watcher = entry.watcher();
  if (watcher == nullptr || !watcher->cancel_take_over()) {
    std::unique_ptr<HostWatcher> fresh = new_watcher();
    fresh->attach_former_host(node, watcher);
    watcher = entry.add(std::move(fresh));
  }
  watcher->note_resignation(cause);
  node.access().supersede(watcher->guest());
  if (node.access().can_write(true)) {
    std::list<vfs::LeasedLock> locks;  // lets the open transactions of this process finish
    (void)node.lease_server().hold_write_locks(locks, Clock::now() + kResignationDrain);
  }
  server.stop(Clock::now() + kExitTime);
}

// The waits for the mutexes are bounded, since a signal handler may call exit() while its thread holds one.
void NodeStopper::stop_all(Deadline deadline) {
  for (Backoff backoff; !table_.mutex.try_lock();) {
    if (!backoff.pause(deadline)) return;
  }
  NodeTable::Entries entries;
  {
    const MutexLock lock(table_.mutex, std::adopt_lock);
    is_exiting_ = true;
    retire_lost();
    entries.assign(table_.entries.rbegin(), table_.entries.rend());
  }
  for (NodeServer* server : servers_in(entries)) server->gateway().freeze();
  GuestSession::freeze_all();
  const Deadline begin = Clock::now();
  for (Backoff backoff; !stopping_.try_lock();) {
    if (!backoff.pause(deadline + kLastTakeOver)) return stop_each(entries, begin, deadline);
  }
  const MutexLock lock(stopping_, std::adopt_lock);
  stop_each(entries, begin, deadline);
}

// Returns the unused and the stopped nodes, the most recently used first.
std::vector<NodeEntry*> NodeStopper::unused_entries() {
  std::vector<NodeEntry*> unused;
  for (const std::shared_ptr<NodeEntry>& entry : table_.entries) {
    if (entry->is_retired() || is_used(entry) || entry->is_guest() || entry->server() == nullptr) continue;
    if (entry->has_left() ? stopped_.contains(entry->directory()) : entry->may_idle())
      unused.push_back(entry.get());
  }
  std::ranges::sort(unused, std::greater(), &NodeEntry::last_use);
  return unused;
}

size_t NodeStopper::affordable_unused_nodes() {
  size_t unused = 0;
  size_t restarts = 0;
  {
    const MutexLock lock(table_.mutex);
    unused = unused_entries().size();
    restarts = restarts_;
  }
  if (unused <= kFewestUnusedNodes) return SIZE_MAX;
  return unused_node_limit(read_process_resources(), unused, restarts);
}

// Retires the oldest idle nodes beyond `limit`. A stopped node serves nobody, so it is retired as soon as it is not among the
// most recent.
void NodeStopper::retire_unused(size_t limit, bool lacks_descriptors) {
  if (is_exiting_) return;

  const std::vector<NodeEntry*> unused = unused_entries();
  for (size_t i = std::min(limit, kFewestUnusedNodes); i < unused.size(); i++) {
    NodeEntry& entry = *unused[i];
    if (i < limit && !entry.has_left()) continue;

    const bool may_be_in_removal =
        entry.last_user() != std::this_thread::get_id() && Clock::now() < entry.last_use() + kRemovalTime;
    if (may_be_in_removal && !lacks_descriptors) continue;

    LocalNode& node = entry.server()->node();
    if (!entry.has_left()) {
      if (!entry.is_in_place() || !entry.server()->usage().is_idle()) continue;

      base::queue_log(formatted("stopping the unused node of {}: this process has resources for {} unused "
                                "nodes; to keep one running, call dqlite_start()",
                                entry.directory(), limit),
                      base::Level::kInfo);
      ended_idle_.push_back(entry.directory());
      if (ended_idle_.size() > kRememberedDirectories) ended_idle_.pop_front();
      node.shutdown().expect_idle();
    }

    for (const vfs::SharedDatabase& database : node.databases().all())
      ended_databases_[entry.directory()].insert(database->name());
    entry.retire();
  }
}

// Retires the nodes whose descriptors the program has closed [G43]. Their locks are gone, so they stop without a checkpoint.
void NodeStopper::retire_lost() {
  (void)base::descriptor_epoch();
  for (const std::shared_ptr<NodeEntry>& entry : table_.entries) {
    if (entry->is_retired() || !entry->has_lost_descriptors() || table_.opening.contains(entry->directory()))
      continue;

    const Status reason = descriptors_are_lost(*entry);
    if (!entry->has_left()) base::queue_log(reason.message());
    if (NodeServer* server = entry->server()) {
      server->node().consensus().fail(reason);
      for (const vfs::SharedDatabase& database : server->node().databases().all())
        ended_databases_[entry->directory()].insert(database->name());
    }
    entry->retire();
  }
}

Status NodeStopper::stop_lost() {
  if (base::descriptor_epoch() == 0) return Status::ok();

  NodeTable::Entries lost;
  {
    const MutexLock lock(table_.mutex);
    retire_lost();
    for (const std::shared_ptr<NodeEntry>& entry : table_.entries) {
      if (entry->is_retired() && entry->has_lost_descriptors() && !entry->has_ended()) lost.push_back(entry);
    }
  }
  for (const std::shared_ptr<NodeEntry>& entry : lost) stop(*entry, Clock::now() + kExitTime);

  const Deadline deadline = Clock::now() + kLostStopTime;
  for (Backoff backoff; !base::may_change_files();) {
    if (backoff.pause(deadline)) continue;
    return {Code::kBusy, std::string("cannot restart the node while its threads are still running: ") +
                             base::kLostDescriptorsText};
  }
  return Status::ok();
}

Status NodeStopper::free_path(const std::string& directory, const std::string& name) {
  NodeTable::Entries former;
  {
    const MutexLock lock(table_.mutex);
    for (const std::shared_ptr<NodeEntry>& entry : table_.entries) {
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

void NodeStopper::sweep(bool lacks_descriptors) {
  const size_t limit = lacks_descriptors ? 0 : affordable_unused_nodes();
  NodeTable::Entries retired;
  {
    const MutexLock lock(table_.mutex);
    retire_lost();
    retire_unused(limit, lacks_descriptors);
    for (const std::shared_ptr<NodeEntry>& entry : table_.entries) {
      if (!entry->is_retired() && entry->is_deleted()) {
        if (!is_used(entry) && !entry->is_serving()) {
          retire_entry(*entry);
        } else if (entry->server() != nullptr &&
                   base::inode_at(base::node_directory_in(entry->directory())) != 0) {
          // Another process has started a node there, into whose directory this one must not write.
          entry->server()->node().consensus().fail(directory_is_lost(*entry));
        }
      }
      if (entry->is_retired()) retired.push_back(entry);
    }
  }
  if (retired.empty()) return;
  for (const std::shared_ptr<NodeEntry>& entry : retired) stop(*entry, Clock::now() + kExitTime);
  NodeTable::Entries ended;  // destroyed after the mutex is released
  ended.reserve(retired.size());
  retired.clear();
  const base::NoFork no_fork;
  const MutexLock lock(table_.mutex);
  for (std::shared_ptr<NodeEntry>& entry : table_.entries) {
    if (ended.size() < ended.capacity() && entry->is_retired() && entry.use_count() == 1 &&
        entry->has_ended())
      ended.push_back(std::move(entry));
  }
  std::erase(table_.entries, nullptr);
}

void NodeStopper::note_start(const std::string& directory, bool is_new) {
  const auto run = [this] {
    base::have_thread_data();
    for (;;) {
      std::this_thread::sleep_for(kSweepInterval);
      try {
        sweep();
      } catch (const std::exception&) {
        // Memory has run out. The next sweep repeats the work.
      }
      const MutexLock lock(table_.mutex);
      has_sweeper_ = std::ranges::any_of(
          table_.entries, [](const auto& entry) { return entry->is_retired() || !entry->has_left(); });
      if (!has_sweeper_) return;
    }
  };
  const MutexLock lock(table_.mutex);
  if (!is_new) ended_databases_.erase(directory);
  if (!is_new && std::erase(ended_idle_, directory) != 0) restarts_++;

  try {
    if (!has_sweeper_) base::start_thread("dqlite-sweep", run).detach();
    has_sweeper_ = true;
  } catch (const std::system_error&) {
    // The next node tries again. Without the thread, nodes are still swept whenever another one starts.
  }
}

}  // namespace dqlite::extension
