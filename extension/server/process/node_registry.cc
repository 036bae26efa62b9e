#include "extension/server/process/node_registry.h"

#include <algorithm>
#include <cerrno>
#include <climits>
#include <csignal>
#include <cstdlib>
#include <exception>
#include <optional>
#include <set>
#include <utility>

#include "codec/base/clock.h"
#include "codec/base/fork.h"
#include "codec/base/io/descriptor_table.h"
#include "codec/base/io/descriptors.h"
#include "codec/base/io/file_error.h"
#include "codec/base/io/node_files.h"
#include "codec/base/io/node_names.h"
#include "codec/base/io/standard_streams.h"
#include "codec/base/system/memory_budget.h"
#include "codec/base/text/quoting.h"
#include "codec/node/separate_node.h"
#include "codec/options/ctl_timeout.h"
#include "extension/node/start/backoff.h"
#include "extension/node/start/node_start.h"
#include "extension/node/start/start_inspection.h"
#include "extension/server/process/process_handlers.h"
#include "extension/server/process/signal_watch.h"
#include "extension/server/sharing/remote_call.h"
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
    return Status(Code::kNotFound, formatted("the directory {} does not exist; create it first (mkdir -p {})",
                                             directory, base::shell_word(directory)));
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

}  // namespace

// Repeats the open of an existing file that waits for its cluster (extension/node/database_opener.h).
Result<vfs::OpenedNode> NodeRegistry::open(const vfs::OpenRequest& request, bool create) {
  // A guest does not send all its values to the host, and would otherwise notice a mistake only when it takes over.
  DQLITE_TRY(check_node_values(request.parameters));
  DQLITE_TRY(stopper_.stop_lost());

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
  if (is_for_node) DQLITE_TRY(stopper_.allow_restart(path));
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
  Status status = is_first ? Status::ok() : node.opener().check_parameters(request.parameters);
  if (status) status = node.opener().open(request, create);
  if (!status) return status;

  if (const std::string warning = node.opener().warning_about(request.path.name); !warning.empty())
    vfs::report_warning_to_launcher(warning);
  return vfs::OpenedNode{.node = &node.access(),
                         .timeout_ms = node.settings().timeout_ms_of(request.parameters),
                         .owner = use,
                         .idle_ms = node.settings().client_limits.idle_ms};
}

// Sets `is_first` unless this process has the node already.
Result<std::shared_ptr<NodeEntry>> NodeRegistry::enter_once(const std::string& directory,
                                                            const vfs::OpenRequest& request, bool create,
                                                            bool& is_first) {
  const auto find_or_claim = [&](bool claims) {
    const MutexLock lock(table_.mutex);
    while (table_.opening.contains(directory)) table_.opened.wait(table_.mutex);
    std::shared_ptr<NodeEntry> known = table_.current(directory);
    if (known == nullptr && claims) table_.opening.insert(directory);
    return known;
  };
  if (auto known = find_or_claim(false); known != nullptr && known->is_in_place()) return known;
  DQLITE_TRY(stopper_.free_path(directory, request.path.name));
  // The new node may need the port of a deleted one. A client of the gateway creates nothing, and must not destroy the
  // node that owns its thread.
  if (create) stopper_.sweep(!base::can_open(2 * kDescriptors));
  const auto entry = std::make_shared<NodeEntry>(directory);
  if (auto known = find_or_claim(true)) return known;
  struct Opening {
    ~Opening() {
      const base::NoFork no_fork;
      const MutexLock lock(table.mutex);
      if (entry->access() == nullptr) std::erase(table.entries, entry);
      table.opening.erase(entry->directory());
      table.opened.notify_all();
    }
    NodeTable& table;
    const std::shared_ptr<NodeEntry>& entry;
  } opening{table_, entry};
  {
    const base::NoFork no_fork;
    const MutexLock lock(table_.mutex);
    table_.entries.push_back(entry);
  }

  const vfs::NodePaths paths{directory, base::node_directory_in(directory)};
  DQLITE_TRY(stopper_.check_not_stopped(directory));
  DQLITE_TRY(await_permissions(paths, request.path.name));
  const bool is_new = base::inode_at(paths.node_directory) == 0;
  if (is_new) DQLITE_TRY(codec::check_no_separate_node(directory));
  Status entered = enter(*entry, request, create);
  if (entered) {
    is_first = true;
    entry->identify_directory();
    stopper_.note_start(directory, is_new);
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
  const auto may_resign = [&entry](ResignationCause cause) {
    HostWatcher* watcher = entry.watcher();
    return watcher == nullptr || watcher->backoff().allows(cause, Clock::now());
  };
  const auto resign = [this, &entry](NodeServer& server, ResignationCause cause) {
    stopper_.resign(entry, server, cause, [&] { return new_watcher(entry, std::nullopt); });
  };

  // The timeout of dqlite-ctl is not meant for the application's clients, and must not replace a stored one.
  vfs::OpenParameters of_node = parameters;
  if (codec::kCtlTimeout) of_node.timeout_ms.reset();
  DQLITE_TRY_VALUE(std::unique_ptr<NodeServer> started,
                   NodeServer::open(entry.directory(), of_node, caller, {may_resign, resign}));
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
    const MutexLock lock(table_.mutex);
    if (std::shared_ptr<NodeEntry> entry = table_.current(directory);
        entry != nullptr || table_.entries.empty())
      return entry;
  }
  const Result<std::string> path = canonical(directory);
  const MutexLock lock(table_.mutex);
  return path ? table_.current(*path) : nullptr;
}

std::shared_ptr<vfs::NodeAccess> NodeRegistry::find(const std::string& directory) {
  const std::shared_ptr<NodeEntry> entry = find_entry(directory);
  if (entry == nullptr) return nullptr;
  return {entry, entry->access()};
}

base::Path NodeRegistry::split_at_node(const std::string& path) {
  const base::Path found = base::split_at_nearest(path, [this](const std::string& directory) {
    const MutexLock lock(table_.mutex);
    return table_.current(directory) != nullptr;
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
NodeTable::Entries NodeRegistry::all_entries() {
  const MutexLock lock(table_.mutex);
  return table_.entries;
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

Result<codec::LockAnswer> NodeRegistry::ask_for_lock(vfs::NodeAccess& node, const std::string& database,
                                                     const codec::LockRequest& request, int timeout_ms) {
  const auto claim = admin::kClaim({.database = database, .request = request});
  return claim.read_answer(run_command(node, claim, {.timeout_ms = timeout_ms}));
}

Result<SqlRows> NodeRegistry::run_command(const vfs::NodeAccess& access, const admin::EncodedRequest& request,
                                          const CommandCall& call) {
  if (NodeServer* server = server_of(access)) return run_locally(request, server->node(), call);
  return call_host(watcher_of(access)->guest(), request, call);
}

NodeEntry& NodeRegistry::entry_of(const vfs::NodeAccess& access) {
  const MutexLock lock(table_.mutex);
  return **std::ranges::find_if(table_.entries, [&](const auto& entry) { return entry->contains(access); });
}

NodeServer* NodeRegistry::server_of(const vfs::NodeAccess& access) {
  NodeServer* server = entry_of(access).server();
  return server != nullptr && server->node().access().successor() == nullptr ? server : nullptr;
}

void NodeRegistry::close_after_fork() DQLITE_THREAD_ATTRIBUTE(no_thread_safety_analysis) {
  for (const std::shared_ptr<NodeEntry>& entry : table_.entries) {
    for (NodeServer* server = entry->server(); server != nullptr; server = server->next)
      server->close_after_fork();
  }
}

NodeRegistry& node_registry() {
  static NodeRegistry& registry = *new NodeRegistry;
  return registry;
}

}  // namespace dqlite::extension
