#include "extension/server/process/node_registry.h"

#include <algorithm>
#include <cerrno>
#include <climits>
#include <csignal>
#include <cstdlib>
#include <exception>
#include <list>
#include <map>
#include <optional>
#include <set>
#include <system_error>
#include <thread>
#include <utility>

#include "codec/base/clock.h"
#include "codec/base/fork.h"
#include "codec/base/io/descriptor_table.h"
#include "codec/base/io/descriptors.h"
#include "codec/base/io/file_error.h"
#include "codec/base/io/node_files.h"
#include "codec/base/io/node_names.h"
#include "codec/base/io/standard_streams.h"
#include "codec/base/log/log_queue.h"
#include "codec/base/system/memory_budget.h"
#include "codec/base/text/quoting.h"
#include "codec/base/threads/memory_retry.h"
#include "codec/base/threads/thread.h"
#include "codec/node/separate_node.h"
#include "codec/options/ctl_timeout.h"
#include "extension/node/start/backoff.h"
#include "extension/node/start/node_start.h"
#include "extension/node/start/start_inspection.h"
#include "extension/server/gateway/guest_session.h"
#include "extension/server/process/process_handlers.h"
#include "extension/server/process/signal_watch.h"
#include "extension/server/process/unused_node_limit.h"
#include "raft/log/directory_lock.h"
#include "raft/log/identity.h"
#include "vfs/file/directory_tree.h"
#include "vfs/os/launcher.h"
#include "vfs/replica/node_permissions.h"

namespace dqlite::extension {
namespace {

// Resolves links, so that a directory has one name whatever path leads to it.
Result<std::string> canonical(const std::string& directory) {
  char resolved[PATH_MAX];
  if (::realpath(directory.c_str(), resolved) != nullptr) return std::string(resolved);
  if (errno == ENOENT) {
    return Status(Code::kNotFound, "the directory " + directory +
                                       " does not exist; create it first (mkdir -p " +
                                       base::shell_word(directory) + ")");
  }
  return Status(Code::kIo, base::file_failure_text("access the directory", directory, errno));
}

// File descriptors that a new node needs until it has its first table. With fewer it would fail somewhere on
// the way, and libuv aborts the whole process if it cannot have its own.
constexpr int kDescriptors = 19;

Status too_few_descriptors() {
  return {Code::kFull,
          "too many open files: a node needs " + std::to_string(kDescriptors) +
              " free file descriptors; raise the limit of this process (ulimit -n) or close some files, "
              "then retry"};
}

// How long the kernel may take to close the port of a killed host after it has freed its lock [G31].
constexpr std::chrono::seconds kPortTimeout{1};
// How long the last guest of a node without a host may take to start it, before its time to end begins.
constexpr std::chrono::seconds kLastTakeOver{5};
constexpr std::chrono::seconds kResignationDrain{1};

Status holder_does_not_listen(const std::string& node_directory, pid_t holder) {
  return {Code::kBusy, raft::DirectoryLock::held_by(node_directory, holder).message() +
                           "; that process is not responding on the guest socket: it is starting or exiting, "
                           "or runs on another machine (a node directory must be on a local "
                           "file system)"};
}

// A running node follows a change of its databases' permissions, or of their directory's owner, within a second.
Status await_permissions(const vfs::NodePaths& paths, const std::string& name) {
  // An entry point starts the program right after its chown, and a failure would end the container.
  const bool may_get_node = vfs::may_get_node(paths.directory, paths.node_directory);
  const Deadline deadline = Clock::now() + std::chrono::seconds(may_get_node ? 4 : 2);
  for (Backoff backoff;;) {
    Status permitted = vfs::check_permissions(paths.directory + "/" + name, paths.node_directory);
    if (permitted.is_ok() || (permitted.code() != Code::kBusy && !may_get_node)) return permitted;
    if (!backoff.pause(deadline)) return {Code::kRefused, permitted.message()};
  }
}

bool brings_file_to_cluster(const vfs::OpenRequest& request) {
  if (!request.parameters.join || request.path.name == vfs::kNodeOnly) return false;
  return vfs::bytes_to_adopt(vfs::posix_files(), request.path.directory + "/" + request.path.name) != 0;
}

// The statics that this initializes have locks, which a child must not inherit.
void prepare_process() {
  const base::NoFork no_fork;
  base::fill_standard_streams();
  install_exit_handler();
  if (Gateway::may_call_sqlite()) lock_sqlite_around_forks();
}

std::vector<NodeServer*> servers_in(const std::vector<std::shared_ptr<NodeEntry>>& entries) {
  std::vector<NodeServer*> servers;
  for (const std::shared_ptr<NodeEntry>& entry : entries) {
    if (NodeServer* server = entry->server()) servers.push_back(server);
  }
  return servers;
}

void stop_each(const std::vector<std::shared_ptr<NodeEntry>>& entries, Deadline begin, Deadline deadline) {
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

Status was_stopped(const std::string& directory) {
  return {Code::kRefused,
          "the node of " + directory +
              " was shut down by dqlite_stop(); to restart it, close its connections, and call "
              "dqlite_start(" +
              base::sql_literal(directory) + ") on a connection to :memory:"};
}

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

// The threads of a node notice within a second that their sockets are gone. This leaves time for a busy machine.
constexpr std::chrono::seconds kLostStopTime{10};

Status descriptors_are_lost(const NodeEntry& entry) {
  return {Code::kRefused,
          "this process has left the node of " + entry.directory() + ": " + base::kLostDescriptorsText};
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

// Repeats the open of an existing file that waits for its cluster (extension/node/database_opener.h).
Result<vfs::OpenedNode> NodeRegistry::open(const vfs::OpenRequest& request, bool create) {
  // A guest does not send all its values to the host, and would otherwise notice a mistake only when it takes over.
  DQLITE_TRY(check_node_values(request.parameters));
  DQLITE_TRY(stop_lost());

  // An interpreter's handler only sets a flag, so Ctrl-C has no effect until the open returns.
  std::optional<SignalWatch> interrupt;
  const auto watch_interrupt = [&interrupt] {
    if (!interrupt && !SignalWatch::has_default_action(SIGINT)) interrupt.emplace(SIGINT);
  };
  if (request.parameters.join && find_entry(request.path.directory) == nullptr &&
      brings_file_to_cluster(request))
    watch_interrupt();

  const Deadline deadline =
      codec::kCtlTimeout ? Clock::now() + codec::kCtlTimeout->duration : Deadline::max();
  std::set<std::string> reported;
  bool is_first_loss = true;  // the host may end before it has said that the open waits
  for (Backoff backoff;; backoff.pause(Deadline::max())) {
    Result<vfs::OpenedNode> opened = open_once(request, create);
    const Code code = opened.status().code();
    const bool lacks_host = code == Code::kUnknown || code == Code::kTimeout;
    const bool waits =
        code == DatabaseOpener::kWaits || (lacks_host && !reported.empty()) ||
        (code == Code::kUnknown && std::exchange(is_first_loss, false) && brings_file_to_cluster(request));
    if (!waits) return opened;

    const std::string cause = opened.status().message();
    if (interrupt && interrupt->has_arrived())
      return Status(Code::kBusy, "the open of " + request.path.name + " was interrupted by SIGINT: " + cause);
    if (Clock::now() >= deadline)
      return Status(Code::kBusy, "timed out opening " + request.path.name + ": " + cause);

    watch_interrupt();
    if (!lacks_host && reported.insert(cause).second) vfs::report_warning_to_launcher(cause);
  }
}

Result<vfs::OpenedNode> NodeRegistry::open_once(const vfs::OpenRequest& request, bool create) {
  DQLITE_TRY_VALUE(std::string path, canonical(request.path.directory));
  const bool is_for_node = request.path.name == vfs::kNodeOnly;
  if (is_for_node) DQLITE_TRY(allow_restart(path));
  bool is_first = false;
  DQLITE_TRY_VALUE(const std::shared_ptr<NodeEntry> entry, enter_once(path, request, create, is_first));
  const bool is_guest = entry->is_guest();
  HostWatcher* watcher = entry->watcher();
  NodeServer* server = entry->server();
  if (is_guest ? watcher->is_stopped() : server->node().shutdown().has_left()) return was_stopped(path);

  const auto use = std::make_shared<NodeUse>(entry);
  if (is_for_node) entry->keep();
  if (request.parameters.values.boolean(parameter::kSubdirectories) == true)
    DQLITE_TRY(vfs::mark_subdirectories(vfs::posix_files(), path, true));
  if (is_guest) {
    Result<vfs::OpenedNode> opened = watcher->open(request, create);
    if (opened) opened->owner = use;
    return opened;
  }
  if (request.parameters.values.boolean(parameter::kMayHost) == false) {
    return Status(Code::kRefused, "cannot apply may_host=0: this process is already running the node of " +
                                      path +
                                      "; pass the parameter in the first open, or set DQLITE_MAY_HOST");
  }
  LocalNode& node = server->node();
  Status status =
      is_first ? Status::ok() : node.check_parameters(request.parameters, vfs::Origin::kOwnProcess);
  if (status) status = node.opener().open(request, create);
  if (!status) return status;

  if (const std::string warning = node.opener().warning_about(request.path.name); !warning.empty())
    vfs::report_warning_to_launcher(warning);
  return vfs::OpenedNode{
      .node = &node.access(), .timeout_ms = node.settings().timeout_ms_of(request.parameters), .owner = use};
}

std::shared_ptr<NodeEntry> NodeRegistry::current(const std::string& canonical_directory) {
  for (const std::shared_ptr<NodeEntry>& entry : entries_) {
    if (!entry->is_retired() && entry->directory() == canonical_directory && entry->access() != nullptr)
      return entry;
  }
  return nullptr;
}

// Sets `is_first` unless this process has the node already.
Result<std::shared_ptr<NodeEntry>> NodeRegistry::enter_once(const std::string& directory,
                                                            const vfs::OpenRequest& request, bool create,
                                                            bool& is_first) {
  const auto find_or_claim = [&](bool claims) {
    const MutexLock lock(mutex_);
    while (opening_.contains(directory)) opened_.wait(mutex_);
    std::shared_ptr<NodeEntry> known = current(directory);
    if (known == nullptr && claims) opening_.insert(directory);
    return known;
  };
  if (auto known = find_or_claim(false); known != nullptr && known->is_in_place()) return known;
  DQLITE_TRY(free_path(directory, request.path.name));
  // The new node may need the port of a deleted one. A client of the gateway creates nothing, and must not destroy the
  // node that owns its thread.
  if (create) sweep(!base::can_open(2 * kDescriptors));
  const auto entry = std::make_shared<NodeEntry>(directory);
  if (auto known = find_or_claim(true)) return known;
  struct Opening {
    ~Opening() {
      const base::NoFork no_fork;
      const MutexLock lock(registry.mutex_);
      if (entry->access() == nullptr) std::erase(registry.entries_, entry);
      registry.opening_.erase(entry->directory());
      registry.opened_.notify_all();
    }
    NodeRegistry& registry;
    const std::shared_ptr<NodeEntry>& entry;
  } opening{*this, entry};
  {
    const base::NoFork no_fork;
    const MutexLock lock(mutex_);
    entries_.push_back(entry);
  }

  const vfs::NodePaths paths{directory, base::node_directory_in(directory)};
  DQLITE_TRY(check_not_stopped(directory));
  DQLITE_TRY(await_permissions(paths, request.path.name));
  const bool is_new = base::inode_at(paths.node_directory) == 0;
  if (is_new) DQLITE_TRY(codec::check_no_separate_node(directory));
  Status entered = enter(*entry, request, create);
  if (entered) {
    is_first = true;
    entry->identify_directory();
    if (const MutexLock lock(mutex_); !is_new) ended_.note_restart(directory);
    start_sweeper();
    return entry;
  }
  // A directory that a failed first start leaves behind must not lock other users out.
  if (is_new && !raft::DirectoryLock::holder(paths.node_directory)) {
    vfs::NodePermissions permissions(paths.directory, paths.node_directory);
    permissions.remember(request.path.name);
    permissions.refresh();
  }
  return entered;
}

// Takes the lock or connects to the host, whichever is possible first [G1]. Neither is while another process
// starts or stops the node.
Status NodeRegistry::enter(NodeEntry& entry, const vfs::OpenRequest& request, bool create) {
  const std::string& directory = entry.directory();
  prepare_process();
  if (!base::can_open(kDescriptors)) return too_few_descriptors();
  base::memory_limit = base::read_memory_limit();

  const std::string node_directory = base::node_directory_in(directory);
  const int remembered_ms = raft::remembered_timeout_ms(raft::posix_disk(), node_directory);
  const Deadline begin = Clock::now();
  Deadline deadline =
      begin + std::chrono::milliseconds(request.parameters.timeout_ms.value_or(remembered_ms));
  const StartCaller caller =
      caller_of(request, create ? StartCaller::Kind::kOpenOrCreate : StartCaller::Kind::kOpenExisting);
  Status failure = holder_does_not_listen(node_directory, 0);
  Backoff backoff;
  do {
    if (const std::optional<pid_t> holder = raft::DirectoryLock::holder(node_directory)) {
      failure = holder_does_not_listen(node_directory, *holder);
      Result<vfs::HeldDescriptor> socket = GuestListener::connect_to_host(node_directory);
      if (!socket) continue;
      failure = attach(entry, std::move(*socket), request, create);
      if (failure.code() != Code::kUnknown) return failure;
    } else if (request.parameters.values.boolean(parameter::kMayHost) == false) {
      failure = may_not_host(directory);
    } else if (Clock::now() >= std::min(deadline, begin + kHoldBack) ||
               !has_guests(node_directory, Rank::kUnable)) {
      const Deadline planned = Clock::now();
      const Result<NodeServer*> server = start(entry, request.parameters, caller);
      if (server && *server == nullptr) {
        // A wait for the archive must not use up the time to reach the host.
        deadline += Clock::now() - planned;
        continue;
      }
      failure = server.status();
      const bool may_pass = failure.code() == Code::kBusy && GuestListener::exists(node_directory);
      if (!may_pass || Clock::now() >= begin + kPortTimeout) return failure;
    }
  } while (backoff.pause(deadline));
  return failure;
}

// Returns null if another process has the lock, or if this one may be about to be killed.
Result<NodeServer*> NodeRegistry::start(NodeEntry& entry, const vfs::OpenParameters& parameters,
                                        const StartCaller& caller) {
  if (pending_kills_ > 0) return static_cast<NodeServer*>(nullptr);
  (void)base::descriptor_epoch();
  if (entry.has_lost_descriptors()) return descriptors_are_lost(entry);

  const base::NoFork no_fork;     // until a child can find all descriptors to close
  base::fill_standard_streams();  // a guest may have closed them since its open
  if (!base::can_open(kDescriptors)) return too_few_descriptors();
  const auto may_resign = [&entry](LocalNode&, ResignationCause cause) {
    HostWatcher* watcher = entry.watcher();
    return watcher == nullptr || watcher->backoff().allows(cause, Clock::now());
  };

  // The timeout of dqlite-ctl is not meant for the application's clients, and must not replace a stored one.
  vfs::OpenParameters of_node = parameters;
  if (codec::kCtlTimeout) of_node.timeout_ms.reset();
  DQLITE_TRY_VALUE(
      std::unique_ptr<NodeServer> started,
      NodeServer::open(entry.directory(), of_node, caller,
                       {may_resign, std::bind_front(&NodeRegistry::resign, this, std::ref(entry))}));
  if (started == nullptr) return nullptr;
  base::fill_reserve();
  return entry.add(std::move(started));
}

std::unique_ptr<HostWatcher> NodeRegistry::new_watcher(NodeEntry& entry,
                                                       std::optional<vfs::HeldDescriptor> socket) {
  const std::string& directory = entry.directory();
  const auto take_over = [this, &entry](const vfs::OpenParameters& parameters) {
    return start(entry, parameters, {StartCaller::Kind::kTakeOver});
  };
  const int timeout_ms = raft::remembered_timeout_ms(raft::posix_disk(), base::node_directory_in(directory));
  return std::make_unique<HostWatcher>(directory, std::move(socket), timeout_ms, take_over);
}

Status NodeRegistry::attach(NodeEntry& entry, vfs::HeldDescriptor socket, const vfs::OpenRequest& request,
                            bool create) {
  std::unique_ptr<HostWatcher> watcher = new_watcher(entry, std::move(socket));
  Status attached = watcher->attach(request, create);
  if (attached) entry.add(std::move(watcher));
  return attached;
}

// Called for every file that SQLite asks about through this VFS. Most paths are canonical already, and are
// compared first without resolving them.
std::shared_ptr<NodeEntry> NodeRegistry::find_entry(const std::string& directory) {
  {
    const MutexLock lock(mutex_);
    if (std::shared_ptr<NodeEntry> entry = current(directory); entry != nullptr || entries_.empty())
      return entry;
  }
  const Result<std::string> path = canonical(directory);
  const MutexLock lock(mutex_);
  return path ? current(*path) : nullptr;
}

std::shared_ptr<vfs::NodeAccess> NodeRegistry::find(const std::string& directory) {
  const std::shared_ptr<NodeEntry> entry = find_entry(directory);
  if (entry == nullptr) return nullptr;
  return {entry, entry->access()};
}

base::Path NodeRegistry::split_at_node(const std::string& path) {
  const base::Path found = base::split_at_nearest(path, [this](const std::string& directory) {
    const MutexLock lock(mutex_);
    return current(directory) != nullptr;
  });
  return found.directory.empty() ? base::split_path(path) : found;
}

bool NodeRegistry::runs(const std::string& directory) {
  const std::shared_ptr<NodeEntry> entry = find_entry(directory);
  return entry != nullptr && entry->is_in_place() && !entry->has_left();
}

// The count is raised first. So a start that has not seen it is itself seen by `exit_stops_node_except`.
bool NodeRegistry::prepare_kill(const std::string& kept) {
  pending_kills_++;
  try {
    if (!exit_stops_node_except(kept)) return true;
  } catch (const std::exception&) {
    // Memory has run out, so the answer is unknown.
  }
  pending_kills_--;
  return false;
}

// Returns a copy, because a watcher opens files, which must not happen under the mutex.
NodeRegistry::Entries NodeRegistry::all_entries() {
  const MutexLock lock(mutex_);
  return entries_;
}

bool NodeRegistry::exit_stops_node_except(const std::string& directory) {
  return std::ranges::any_of(all_entries(), [&](const std::shared_ptr<NodeEntry>& entry) {
    if (entry->directory() == directory) return false;
    if (entry->access() == nullptr) return true;  // its first open may be starting the node
    if (entry->is_guest() && entry->watcher()->exit_stops_node()) return true;
    // A host that resigns is a guest before its node has stopped.
    return entry->server() != nullptr && !entry->server()->has_ended();
  });
}

bool NodeRegistry::has_host_in_group() {
  return std::ranges::any_of(all_entries(), [](const std::shared_ptr<NodeEntry>& entry) {
    return entry->access() != nullptr && entry->is_guest() && entry->watcher()->has_host_in_group();
  });
}

bool NodeRegistry::has_other_members(const std::string& directory) {
  const auto stored = raft::IdentityFile::inspect(raft::posix_disk(), base::node_directory_in(directory));
  return stored.is_ok() && (*stored)->knows_peers();
}

bool NodeRegistry::has_ended_node_with(const std::string& path) {
  const base::Path found = base::split_at_nearest(path, [&](const std::string& directory) {
    const MutexLock lock(mutex_);
    return ended_.had_database(directory, path.substr(directory.size() + 1));
  });
  return !found.directory.empty() && base::has_node(found.directory);
}

NodeEntry& NodeRegistry::entry_of(const vfs::NodeAccess& access) {
  const MutexLock lock(mutex_);
  return **std::ranges::find_if(entries_, [&](const auto& entry) { return entry->contains(access); });
}

NodeServer* NodeRegistry::server_of(const vfs::NodeAccess& access) {
  NodeServer* server = entry_of(access).server();
  return server != nullptr && server->node().access().successor() == nullptr ? server : nullptr;
}

void NodeRegistry::stop(const vfs::NodeAccess& access, Deadline deadline) {
  NodeEntry& entry = entry_of(access);
  const std::optional<uint64_t> instance = instance_in(entry.directory());
  if (instance && !entry.is_retired() && entry.is_in_place()) {
    const MutexLock lock(mutex_);
    ended_.note_stop(entry.directory(), *instance);
  }
  stop(entry, deadline);
}

// Retires a stopped node, so that the open which follows starts another.
Status NodeRegistry::allow_restart(const std::string& directory) {
  const MutexLock lock(mutex_);
  if (is_exiting_ || !ended_.stopped_instance(directory)) return Status::ok();

  if (const std::shared_ptr<NodeEntry> entry = current(directory); entry != nullptr && entry->is_in_place()) {
    if (entry->has_uses()) return was_stopped(directory);
    entry->retire();
  }
  ended_.forget_stop(directory);
  return Status::ok();
}

// The entry of a stopped node may have been destroyed by now.
Status NodeRegistry::check_not_stopped(const std::string& directory) {
  if (const MutexLock lock(mutex_); !ended_.stopped_instance(directory)) return Status::ok();

  const std::optional<uint64_t> instance = instance_in(directory);
  const MutexLock lock(mutex_);
  if (instance && ended_.stopped_instance(directory) == instance) return was_stopped(directory);
  ended_.forget_stop(directory);
  return Status::ok();
}

void NodeRegistry::stop(NodeEntry& entry, Deadline deadline) {
  const Deadline begin = Clock::now();
  const MutexLock lock(stopping_);
  if (HostWatcher* watcher = entry.watcher()) watcher->leave(begin + kLastTakeOver);
  deadline += Clock::now() - begin;
  if (NodeServer* server = entry.server()) server->stop(deadline);
}

// The connections are sent to the watcher first, so that the change of hosts finds them as guests.
void NodeRegistry::resign(NodeEntry& entry, NodeServer& server, ResignationCause cause) {
  const MutexLock lock(stopping_);
  LocalNode& node = server.node();
  if (node.shutdown().has_begun()) return;
  base::queue_log("this process is transferring the node of " + node.directory() +
                  " to another process: " + describe(cause));
  HostWatcher* watcher = entry.watcher();
  if (watcher == nullptr || !watcher->cancel_take_over()) {
    std::unique_ptr<HostWatcher> fresh = new_watcher(entry, std::nullopt);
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
void NodeRegistry::stop_all(Deadline deadline) {
  for (Backoff backoff; !mutex_.try_lock();) {
    if (!backoff.pause(deadline)) return;
  }
  Entries entries;
  {
    const MutexLock lock(mutex_, std::adopt_lock);
    is_exiting_ = true;
    retire_lost();
    entries.assign(entries_.rbegin(), entries_.rend());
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

void NodeRegistry::close_after_fork() DQLITE_THREAD_ATTRIBUTE(no_thread_safety_analysis) {
  for (const std::shared_ptr<NodeEntry>& entry : entries_) {
    for (NodeServer* server = entry->server(); server != nullptr; server = server->next)
      server->close_after_fork();
  }
}

NodeRegistry& node_registry() {
  static NodeRegistry& registry = *new NodeRegistry;
  return registry;
}

// Ends the nodes whose directory is gone [G33], and the unused nodes for which resources are short.
//
// Such a node is first retired, so that no open finds it, and then stopped without a checkpoint. It is destroyed when
// its last user has left and its threads have ended. An open in this process waits for the stop, and starts another
// node. To other processes, the stop is like an exit.

// Returns the unused and the stopped nodes, the most recently used first.
std::vector<NodeEntry*> NodeRegistry::unused_entries() {
  std::vector<NodeEntry*> unused;
  for (const std::shared_ptr<NodeEntry>& entry : entries_) {
    if (entry->is_retired() || is_used(entry) || entry->is_guest() || entry->server() == nullptr) continue;
    if (entry->has_left() ? ended_.stopped_instance(entry->directory()).has_value() : entry->may_idle())
      unused.push_back(entry.get());
  }
  std::ranges::sort(unused, std::greater(), &NodeEntry::last_use);
  return unused;
}

size_t NodeRegistry::affordable_unused_nodes() {
  size_t unused = 0;
  size_t restarts = 0;
  {
    const MutexLock lock(mutex_);
    unused = unused_entries().size();
    restarts = ended_.restarts();
  }
  if (unused <= kFewestUnusedNodes) return SIZE_MAX;
  return unused_node_limit(read_process_resources(), unused, restarts);
}

// Retires the oldest idle nodes beyond `limit`. A stopped node serves nobody, so it is retired as soon as it is not among the
// most recent.
void NodeRegistry::retire_unused(size_t limit, bool lacks_descriptors) {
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
      if (!entry.is_in_place() || !node.usage().is_idle()) continue;

      base::queue_log("stopping the unused node of " + entry.directory() +
                          ": this process has resources for " + std::to_string(limit) +
                          " unused nodes; to keep one running, call dqlite_start()",
                      base::Level::kInfo);
      ended_.note_idle_end(entry.directory());
      node.shutdown().expect_idle();
    }

    for (const vfs::SharedDatabase& database : node.databases().all())
      ended_.note_database(entry.directory(), database->name());
    entry.retire();
  }
}

// Retires the nodes whose descriptors the program has closed [G43]. Their locks are gone, so they stop without a checkpoint.
void NodeRegistry::retire_lost() {
  (void)base::descriptor_epoch();
  for (const std::shared_ptr<NodeEntry>& entry : entries_) {
    if (entry->is_retired() || !entry->has_lost_descriptors() || opening_.contains(entry->directory()))
      continue;

    const Status reason = descriptors_are_lost(*entry);
    if (!entry->has_left()) base::queue_log(reason.message());
    if (NodeServer* server = entry->server()) {
      server->node().consensus().fail(reason);
      for (const vfs::SharedDatabase& database : server->node().databases().all())
        ended_.note_database(entry->directory(), database->name());
    }
    entry->retire();
  }
}

// Returns when those nodes have stopped, because no other node can start before.
Status NodeRegistry::stop_lost() {
  if (base::descriptor_epoch() == 0) return Status::ok();

  Entries lost;
  {
    const MutexLock lock(mutex_);
    retire_lost();
    for (const std::shared_ptr<NodeEntry>& entry : entries_) {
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

void NodeRegistry::sweep(bool lacks_descriptors) {
  const size_t limit = lacks_descriptors ? 0 : affordable_unused_nodes();
  Entries retired;
  {
    const MutexLock lock(mutex_);
    retire_lost();
    retire_unused(limit, lacks_descriptors);
    for (const std::shared_ptr<NodeEntry>& entry : entries_) {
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
