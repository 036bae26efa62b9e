#include "extension/node_registry.h"

#include <climits>
#include <cstdlib>
#include <cstring>
#include <new>

#include "codec/base/clock.h"
#include "codec/base/reserved_descriptors.h"
#include "extension/process_life.h"
#include "raft/log/directory_lock.h"
#include "raft/log/identity.h"
#include "vfs/os/files.h"

namespace dqlite::extension {
namespace {

Status forked_away() {
  return {Code::kRefused,
          "this process was forked from one with a running node: dqlite cannot be used in it. "
          "Fork before the first open"};
}

// Resolves links, so that a directory has one name whatever path leads to it.
Result<std::string> canonical(const std::string& directory) {
  char resolved[PATH_MAX];
  if (::realpath(directory.c_str(), resolved) != nullptr) return std::string(resolved);
  if (errno == ENOENT) {
    return Status(Code::kNotFound, "the directory " + directory +
                                       " does not exist: make it first (mkdir -p " + directory + ")");
  }
  return Status(Code::kIo, "the directory " + directory + " cannot be used: " + std::strerror(errno));
}

// File descriptors that a new node needs until it has its first table. With fewer it would fail somewhere on
// the way, and libuv aborts the whole process if it cannot have its own.
constexpr int kDescriptors = 18;

Status too_few_descriptors() {
  return {Code::kFull,
          "a node needs " + std::to_string(kDescriptors) +
              " file descriptors, and this process has fewer left: raise its limit (ulimit -n), or close "
              "some, and open again"};
}

class Counted {
 public:
  explicit Counted(std::atomic<int>& count) : count_(count) { count_++; }
  ~Counted() { count_--; }
  Counted(const Counted&) = delete;
  Counted& operator=(const Counted&) = delete;

 private:
  std::atomic<int>& count_;
};

}  // namespace

Result<vfs::OpenedNode> NodeRegistry::open(const vfs::OpenRequest& request, bool create) {
  const vfs::OpenParameters& parameters = request.parameters;
  if (forked()) return forked_away();
  Counted under_way(opens_);
  Result<std::string> path = canonical(request.path.directory);
  if (!path) return path.status();
  Result<RunningNode*> node = running_or_started(*path, parameters, create);
  if (!node) return node.status();
  const int timeout_ms = parameters.timeout_ms.value_or((*node)->timeout_ms());
  Status opened = vfs::open_on_node(
      (*node)->databases(), request, create, timeout_ms,
      [&](vfs::Database& database) { return (*node)->database_opened(database, parameters); });
  if (!opened) return opened;
  return vfs::OpenedNode{&(*node)->access(), timeout_ms};
}

Result<RunningNode*> NodeRegistry::running_or_started(const std::string& directory,
                                                      const vfs::OpenParameters& parameters, bool create) {
  {
    std::unique_lock lock(mutex_);
    opened_.wait(lock, [&] { return !opening_.contains(directory); });
    if (RunningNode* running = find_running(directory)) {
      lock.unlock();
      if (Status status = running->check_parameters(parameters); !status) return status;
      return running;
    }
    opening_.insert(directory);
  }
  struct Turn {
    ~Turn() {
      std::lock_guard lock(registry.mutex_);
      registry.opening_.erase(directory);
      registry.opened_.notify_all();
    }
    NodeRegistry& registry;
    const std::string& directory;
  } turn{*this, directory};

  Result<std::unique_ptr<RunningNode>> started = start(directory, parameters, create);
  if (!started) return started.status();
  RunningNode* node = started->release();
  node->next = first_.load();
  while (!first_.compare_exchange_weak(node->next, node)) {
  }
  return node;
}

// Waits up to the time-out for another process that has the node. It may be ending, as when a server
// restarts, and cannot be told from one that stays; SQLite waits for a lock in the same way. `starting_` is
// not held meanwhile, so that a fork need not wait.
Result<std::unique_ptr<RunningNode>> NodeRegistry::start(const std::string& directory,
                                                         const vfs::OpenParameters& parameters, bool create) {
  const std::string node_directory = directory + "/dqlite-node";
  const int remembered_ms = raft::remembered_timeout_ms(raft::posix_disk(), node_directory);
  const Deadline deadline =
      Clock::now() + std::chrono::milliseconds(parameters.timeout_ms.value_or(remembered_ms));
  for (;;) {
    const bool was_free = raft::DirectoryLock::wait_until_free(node_directory, deadline);
    std::shared_lock no_fork(starting_);
    prepare_for_process_end();
    if (!base::can_open(kDescriptors)) return too_few_descriptors();
    Result<std::unique_ptr<RunningNode>> started = RunningNode::open(directory, parameters, create);
    if (started) base::fill_reserve();
    // Another process may have waited, too, and was faster.
    const bool lost_race = was_free && started.status().code() == Code::kBusy &&
                           !raft::DirectoryLock::wait_until_free(node_directory, Clock::now());
    if (!lost_race) return started;
  }
}

RunningNode* NodeRegistry::find_running(const std::string& canonical_directory) {
  for (RunningNode* node = first(); node != nullptr; node = node->next) {
    if (node->directory() == canonical_directory) return node;
  }
  return nullptr;
}

// Called for every file that SQLite asks about through this VFS. Most paths are canonical already, and are
// compared first without resolving them.
vfs::NodeAccess* NodeRegistry::find(const std::string& directory) {
  if (forked() || first() == nullptr) return nullptr;
  RunningNode* node = find_running(directory);
  if (node == nullptr) {
    Result<std::string> path = canonical(directory);
    if (path) node = find_running(*path);
  }
  return node == nullptr ? nullptr : &node->access();
}

RunningNode* NodeRegistry::node_of(const vfs::NodeAccess& access) {
  return find_running(access.directory());
}

// A child may open nodes of its own if no open of the parent has succeeded, and none is in progress. One in
// progress on another thread may hold, or wait for, a lock that no thread of the child will ever release.
void NodeRegistry::after_fork_in_child() {
  if (first() != nullptr || opens_.load() != 0) forked_.store(true);
  for (RunningNode* node = first(); node != nullptr; node = node->next) node->close_after_fork();
  vfs::posix_files().close_after_fork();
  // The mutex is constructed anew and not unlocked. The C library knows the writer as a thread of the parent,
  // so an unlock would count as a reader's, and the child's own next fork() would block for ever.
  new (&starting_) std::shared_mutex;
}

NodeRegistry& node_registry() {
  static NodeRegistry& registry = *new NodeRegistry;
  return registry;
}

}  // namespace dqlite::extension
