// One forwarded port in the relay process: its listener, its clients and its target. Problems are printed, and never end it.
#pragma once

#include <map>
#include <set>
#include <string>
#include <vector>

#include "codec/base/net/socket_address.h"
#include "extension/programs/run/single/relay_connection.h"
#include "extension/programs/run/single/relay_target.h"

namespace dqlite::launcher {

// What the ports of a relay share.
struct RelayContext {
  int epoll = -1;
  size_t max_connections = 0;  // of each port
  std::string barrier_path{};
  Deadline now{};
  base::SocketAddresses listeners{};
};

class RelayPort {
 public:
  RelayPort(ForwardRule rule, RelayContext& context)
      : rule_(std::move(rule)), context_(context), target_(context.epoll, context.listeners) {}

  // `returned` is LockView::returned.
  void follow(const ForwardRoute& route, const std::vector<uint64_t>& returned);
  // Closes the listener, and adds the connections that it returns to `returned`. From then on, `tick` ends the connections that need not
  // be awaited.
  void stop(std::vector<uint64_t>& returned);
  // Ignores the sockets of other ports.
  void handle_event(int socket);
  void accept_connections();
  // Retries held connections, and checks timeouts.
  void tick();

  [[nodiscard]] bool has_connections() const { return !connections_.empty(); }
  [[nodiscard]] bool needs_ticks() const { return has_connections() || may_accept_ || target_.is_probing(); }
  // Returns the text for `status`, which is empty if the port works.
  [[nodiscard]] const std::string& problem() const;
  // False if the port should be open, and several attempts in a row have failed.
  [[nodiscard]] bool listens() const { return listen_problem_.empty(); }

 private:
  void listen_on(const base::Address& address);
  Status open_listener();
  void close_listener();
  void accept_up_to(size_t max_held);
  void advance(int client);
  void connect_held();
  void report_target();
  void read_barriers();
  [[nodiscard]] bool has_no_program() const;

  const ForwardRule rule_;
  RelayContext& context_;
  ForwardRoute route_;
  bool is_stopping_ = false;

  base::Address listen_address_;
  HostLookup listen_lookup_;
  int listener_ = -1;
  bool may_accept_ = false;  // true if the backlog may have connections
  int listen_failures_ = 0;
  bool has_warned_of_port_ = false;
  std::string listen_problem_;

  RelayTarget target_;
  std::shared_ptr<RelayBarrier> barrier_;  // of the target's run, if that is on this machine and has --files
  // With those that connections to earlier runs still use.
  std::vector<std::weak_ptr<RelayBarrier>> barriers_;
  std::string target_problem_;

  std::map<int, RelayConnection> connections_;  // by the client's socket
  std::set<int> held_;                          // the keys of the connections that are held
};

}  // namespace dqlite::launcher
