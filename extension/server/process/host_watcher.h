// The node of a directory as a guest has it: opens databases at the host, and takes over when that is gone.
//
// A thread, `dqlite-watch`, keeps in touch with the host. When the directory's lock is free it starts the node
// in this process, unless a guest of a better Rank does. The process is then its own guest until the node has
// caught up, so that its reads neither pause nor go back; the thread ends with the last older read.
//
// A takeover applies the parameters in which the first open differed from the node (extension/node/start/parameter_changes.h).
// Until then, each host is told of the differences.
//
// A host that resigns gets a new HostWatcher, unless it is still a guest of its own node.
//
// Once `attach` has succeeded, a HostWatcher may be destroyed only if it `has_ended`. Any thread.
#pragma once

#include <atomic>
#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "codec/base/threads/mutex.h"
#include "codec/base/threads/worker.h"
#include "extension/node/start/parameter_changes.h"
#include "extension/server/process/node_server.h"
#include "extension/server/sharing/generation_file.h"
#include "extension/server/sharing/guest_socket.h"
#include "extension/server/sharing/lease_service.h"
#include "vfs/sharing/guest_node.h"
#include "vfs/sqlite/sqlite_vfs.h"

namespace dqlite::extension {

// Returns the error of a process with may_host=0 that finds no host.
Status may_not_host(const std::string& directory);

class HostWatcher {
 public:
  // Starts the node in this process. Null: another process has the lock.
  using StartNode = std::function<Result<NodeServer*>(const vfs::OpenParameters&)>;

  // `directory`: a canonical path. `socket`: from GuestListener::connect_to_host, if any. `timeout_ms`: that of
  // a connection which gives none.
  HostWatcher(const std::string& directory, std::optional<vfs::HeldDescriptor> socket, int timeout_ms,
              StartNode start_node);

  // Makes the first open, and this process a guest. kUnknown: the host has stopped meanwhile.
  Status attach(const vfs::OpenRequest& request, bool create);
  // Replaces `attach` in a host that resigns. `earlier`: the last watcher of the process, or null.
  void attach_former_host(LocalNode& node, HostWatcher* earlier);
  // Makes this process a plain guest again. False: its connections have moved to its own node already.
  bool cancel_take_over();
  void note_resignation(ResignationCause cause);
  [[nodiscard]] ResignationBackoff backoff();
  // Makes any open. One that asks for nothing new needs no host.
  Result<vfs::OpenedNode> open(const vfs::OpenRequest& request, bool create);
  // Takes this process out of the node. The last guest of a node without a host first takes over, so that the
  // caller can stop the node in order [G28].
  void leave(Deadline deadline);

  [[nodiscard]] const std::string& directory() const { return paths_.directory; }
  [[nodiscard]] vfs::GuestNode& guest() { return guest_; }
  [[nodiscard]] bool is_stopped() const { return is_stopped_; }
  [[nodiscard]] bool has_ended() const { return is_stopped_ && has_thread_ended_; }
  // True if the node runs in this process, is about to, or would be killed with it.
  [[nodiscard]] bool exit_stops_node() const;
  // True if this process may host, and is in the process group of the host.
  [[nodiscard]] bool has_host_in_group() const;
  // Hosts that have begun since this process came in, itself included.
  [[nodiscard]] uint64_t host_changes();
  // 0: there is no host at the moment.
  [[nodiscard]] pid_t host_pid() const { return dialer_.host_pid(); }
  // Why this process could not take over, while no other has; else empty.
  [[nodiscard]] std::string fault() { return dialer_.fault(); }
  // Makes this process the first to take over. Each call with true is followed by one with false.
  void set_serving(bool is_serving);

  HostWatcher* next = nullptr;  // the list of its NodeEntry; set before the watcher can be found

 private:
  [[nodiscard]] Deadline open_deadline(const vfs::OpenParameters& parameters) const;
  [[nodiscard]] bool needs_adoption(const std::string& name);
  Status ask_host(const vfs::OpenRequest& request, bool create, Deadline deadline,
                  const Cancel& is_cancelled);
  bool was_accepted(const vfs::OpenRequest& request);
  void note_accepted(const vfs::OpenParameters& parameters) DQLITE_REQUIRES(mutex_);
  Result<NodeValues> compare_with_node();
  Status report_differences(Deadline deadline);
  [[nodiscard]] bool has_lost_host() const { return is_stopped_ || !dialer_.has_host(); }
  // Returns why this process must leave the node to others, or ok.
  [[nodiscard]] Status may_host() const;
  Rank announce();
  [[nodiscard]] bool is_left_to_this_process();

  // --- the watching thread ---
  void run();
  void watch();
  void greet_new_host();
  void consider_volunteering();
  bool is_next(Rank rank);
  void take_over();
  Result<NodeServer*> try_start();
  Result<NodeServer*> start_with_changes();
  vfs::OpenParameters unchanged_parameters() DQLITE_REQUIRES(mutex_);
  void move_in(LocalNode& node);

  const vfs::NodePaths paths_;
  const StartNode start_node_;
  const Deadline attached_at_ = Clock::now();
  HostDialer dialer_;
  vfs::GuestNode guest_;
  uint64_t first_generation_ = 0;
  const int timeout_ms_;
  std::atomic<uint64_t> informed_generation_{0};  // the newest host that knows the differences
  std::atomic<LocalNode*> own_node_{nullptr};
  std::atomic<int> serving_{0};
  std::atomic<bool> is_volunteer_{false};
  std::atomic<bool> may_host_{true};
  std::atomic<bool> is_leaving_{false};
  std::atomic<bool> is_stopped_{false};
  std::atomic<bool> is_starting_{false};
  std::atomic<bool> has_thread_ended_{false};

  // The watching thread's own.
  std::optional<Deadline> free_since_;
  Deadline next_attempt_;
  int failures_ = 0;  // since there was a host
  Presence volunteer_presence_;

  Mutex mutex_;
  Presence presence_ DQLITE_GUARDED_BY(mutex_);
  ResignationBackoff backoff_ DQLITE_GUARDED_BY(mutex_);
  HostSettings host_ DQLITE_GUARDED_BY(mutex_);                   // of the newest host that has answered
  vfs::OpenParameters own_parameters_ DQLITE_GUARDED_BY(mutex_);  // those that are not compared with the node
  PendingParameters pending_ DQLITE_GUARDED_BY(mutex_);
  // The distinct parameters that a host has accepted. They concern the node, so they hold for all databases.
  std::vector<vfs::OpenParameters> accepted_ DQLITE_GUARDED_BY(mutex_);
};

}  // namespace dqlite::extension
