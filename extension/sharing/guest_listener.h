// The Unix socket `dqlite-node/door`, where guests connect.
//
// Only the holder of the directory's lock binds and removes it [G2]. It stays until the node's last process
// stops cleanly, so a socket on which nobody listens means that the database files may lack rows.
//
// A thread, `dqlite-door`, accepts. The methods are for the threads that start and stop the node.
#pragma once

#include <sys/types.h>

#include <atomic>
#include <memory>
#include <string>
#include <thread>

#include "vfs/link/held_descriptor.h"
#include "vfs/sharing/lease_server.h"

namespace dqlite::extension {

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

  // Does ahead what would delay the first guest.
  void enlarge_descriptor_table() const;
  // `lease_server` must outlive this object.
  Status serve(vfs::LeaseServer& lease_server);

 private:
  void accept_all(vfs::LeaseServer& lease_server);
  bool refuse_guest(vfs::LeaseServer& lease_server) noexcept;

  const vfs::HeldDescriptor socket_;
  std::atomic<bool> is_closing_{false};
  std::thread thread_;
};

}  // namespace dqlite::extension
