// The Unix socket `dqlite-node/door`, where guests connect.
//
// Only the holder of the directory's lock binds and removes it [G2]. It stays until the node's last process
// stops cleanly, so a socket on which nobody listens means that the database files may lack rows.
#pragma once

#include <sys/types.h>

#include <atomic>
#include <memory>
#include <optional>
#include <string>
#include <thread>

#include "codec/base/threads/mutex.h"
#include "extension/server/sharing/generation_file.h"
#include "extension/server/sharing/held_directory.h"
#include "vfs/link/held_descriptor.h"
#include "vfs/link/link_pool.h"
#include "vfs/replica/database_directory.h"
#include "vfs/sharing/lease_server.h"

namespace dqlite::extension {

// The host's side. A thread, `dqlite-door`, accepts. The methods are for the threads that start and stop the node.
class GuestListener {
 public:
  // Replaces the socket of an earlier host. Guests can connect only after `serve`, because a link belongs to the host
  // generation in which it was made.
  static Result<std::unique_ptr<GuestListener>> open(const std::string& node_directory);
  static bool exists(const std::string& node_directory);
  static void remove(const std::string& node_directory);
  // Connects, and never waits. kBusy: nobody listens. kFull: this process has no descriptor left.
  static Result<vfs::HeldDescriptor> connect_to_host(const std::string& node_directory);
  // The process at the other end; 0 if it is in another pid namespace.
  static pid_t process_of(int socket);

  explicit GuestListener(vfs::HeldDescriptor socket) : socket_(std::move(socket)) {}
  // Stops listening, and leaves the name.
  ~GuestListener();
  GuestListener(const GuestListener&) = delete;
  GuestListener& operator=(const GuestListener&) = delete;

  // `lease_server` must outlive this object.
  Status serve(vfs::LeaseServer& lease_server);

 private:
  void accept_all(vfs::LeaseServer& lease_server);
  bool refuse_guest(vfs::LeaseServer& lease_server) noexcept;

  const vfs::HeldDescriptor socket_;
  std::atomic<bool> is_closing_{false};
  std::thread thread_;
};

// Connects a guest to whichever process runs its node, and says why none answers. Any thread.
class HostDialer final : public vfs::Dialer {
 public:
  // `first`: a socket from GuestListener::connect_to_host, for the first link, if there is one.
  HostDialer(vfs::NodePaths paths, std::optional<vfs::HeldDescriptor> first);

  uint64_t peer() override { return generation_.number(); }
  Result<std::unique_ptr<vfs::Link>> dial(Deadline deadline) override;
  std::string silence() override;
  [[nodiscard]] bool shares_paths() const override { return !directory_.is_hidden(); }

  // See HeldDirectory::check.
  [[nodiscard]] Status check_directory() const { return directory_.check(); }
  // Returns why this process cannot run the node since it has changed its root directory or its user, or ok.
  [[nodiscard]] Status check_confinement() const;
  // True if a process holds the directory's lock.
  [[nodiscard]] bool has_host() const { return lock_holder().has_value(); }
  // The pid by which the host knows itself; 0: there is no host.
  [[nodiscard]] pid_t host_pid() const;
  // False if there is no host, or if it is known to be outside this process's PID namespace.
  [[nodiscard]] bool may_share_pids_with_host() const { return listener_ != 0 && host_pid() != 0; }
  // Why this process could not take over, or empty.
  [[nodiscard]] std::string fault();
  void set_fault(std::string fault);

 private:
  Result<vfs::HeldDescriptor> connect_to_host();
  [[nodiscard]] std::optional<pid_t> lock_holder() const;

  const vfs::NodePaths paths_;
  const HeldDirectory directory_;
  GenerationView generation_;
  std::atomic<pid_t> listener_{0};  // GuestListener::process_of at the last attempt; -1: nobody listened
  Mutex mutex_;
  std::optional<vfs::HeldDescriptor> first_ DQLITE_GUARDED_BY(mutex_);
  std::string fault_ DQLITE_GUARDED_BY(mutex_);
};

}  // namespace dqlite::extension
