// A node with everything that serves it to the outside: HTTP, the gateway for clients, and the listener for guests.
// Starts them in the right order, stops them as extension/node/node_shutdown.h says, and gives the node to a guest that can run it better
// (extension/server/sharing/resignation.h).
//
// The registry creates it at the first open of a database of the directory, and destroys it only if it is
// retired and `has_ended`. Any thread.
#pragma once

#include <atomic>
#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "extension/node/local_node.h"
#include "extension/server/gateway/gateway.h"
#include "extension/server/http/endpoints.h"
#include "extension/server/http/server.h"
#include "extension/server/process/node_usage.h"
#include "extension/server/sharing/generation_file.h"
#include "extension/server/sharing/guest_socket.h"
#include "extension/server/sharing/lease_service.h"

namespace dqlite::extension {

class NodeServer final : private NodeShutdown::Servers {
 public:
  // The part of a resignation that concerns the whole process.
  struct Resigner {
    std::function<bool(ResignationCause)> may_resign;
    std::function<void(NodeServer&, ResignationCause)> resign;  // has a thread of its own, and may throw
  };

  // Starts the node of `directory`, a canonical path. Returns null if another process has the directory's lock. After a
  // failure nothing is open, locked or stored.
  static Result<std::unique_ptr<NodeServer>> open(const std::string& directory,
                                                  const vfs::OpenParameters& parameters,
                                                  const StartCaller& caller, Resigner resigner);

  [[nodiscard]] LocalNode& node() { return node_; }
  [[nodiscard]] Gateway& gateway() { return gateway_; }
  [[nodiscard]] NodeUsage& usage() { return *usage_; }

  // See NodeShutdown::run.
  Clock::duration stop(Deadline deadline) { return node_.shutdown().run(deadline); }
  // True if `stop` has succeeded, and no thread that it or a resignation has started uses this object any more.
  [[nodiscard]] bool has_ended() const { return is_released_ && !is_resigning_; }
  // Closes the node's descriptors in a forked child. Takes no lock.
  void close_after_fork();

  NodeServer* next = nullptr;  // the list of its NodeEntry; set before the server can be found

 private:
  NodeServer(const std::string& directory, Resigner resigner);

  [[nodiscard]] const std::string& node_directory() const { return node_.location().node_directory(); }
  Status begin_serving();
  Status open_guest_listener();
  void connection_arrived(raft::net::ClientArrival arrival);
  void each_second();
  void consider_resigning() noexcept;

  // --- NodeShutdown::Servers ---
  bool has_successor() override { return has_guests(node_directory(), Rank::kUnable); }
  void end_client_service(Deadline deadline) override { gateway_.end_service(deadline); }
  void close_guest_listener() override { guest_listener_.reset(); }
  void remove_guest_socket() override { GuestListener::remove(node_directory()); }
  void stop_http() override { http_.stop(); }
  void directory_released() override;
  void stop_gateway(Deadline deadline) override { gateway_.stop(deadline); }

  const Resigner resigner_;
  NodeLeaseService lease_service_{node_};
  Gateway gateway_{node_};
  http::Endpoints endpoints_{node_};
  http::Server http_{[this](const http::Request& request) { return endpoints_.answer(request); }};
  std::unique_ptr<GuestListener> guest_listener_;  // null if guests cannot connect
  std::optional<NodeUsage> usage_;                 // set before `has_started_`
  std::atomic<bool> has_started_{false};           // the node's threads call the hooks before that, too
  std::optional<Presence> resignation_;            // the announcement; belongs to the thread of `each_second`
  std::atomic<bool> is_resigning_{false};
  std::atomic<bool> is_released_{false};
  LocalNode node_;  // is destroyed first, because its threads and its destructor use the members above
};

}  // namespace dqlite::extension
