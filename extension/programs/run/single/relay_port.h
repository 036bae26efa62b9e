// One forwarded port in the relay process: its listener, its clients and its target. Problems are printed, and never end it.
//
// A program that exits resets the connections in its accept queue, and may drop the requests that it has begun. So when the route says
// that the program stops, the port holds new connections for the successor. It has *settled* when the program has answered those that
// were passed on last, and the supervisor delays SIGTERM until then. A program that still accepts some seconds later gets new connections
// again, and its streams are ended, because it may be waiting for them.
#pragma once

#include <map>
#include <set>
#include <string>
#include <vector>

#include "codec/base/net/socket_address.h"
#include "extension/programs/run/single/relay_connection.h"
#include "extension/programs/run/single/relay_inlet.h"
#include "extension/programs/run/single/relay_key.h"
#include "extension/programs/run/single/relay_target.h"

namespace dqlite::launcher {

// A stop waits at most this long for the program's answers to the connections that it has got last.
inline constexpr std::chrono::seconds kSettleTime{2};
// `status` names a wait that has lasted this long.
inline constexpr std::chrono::seconds kLongWait{2};

// What the ports of a relay share.
struct RelayContext {
  int epoll = -1;
  size_t descriptor_limit = 0;
  size_t max_connections = 0;  // of all ports together
  std::string directory{};
  std::string barrier_path{};
  RelayKey key{};
  Deadline now{};
  base::SocketAddresses listeners{};
  size_t connections = 0;
};

class RelayPort {
 public:
  RelayPort(ForwardRule rule, RelayContext& context)
      : rule_(std::move(rule)),
        context_(context),
        inlet_(context.epoll),
        target_(context.epoll, context.listeners, context.key) {}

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
  [[nodiscard]] bool needs_ticks() const;
  [[nodiscard]] bool has_settled() const;
  // Returns the text for `status` about the waits that were long at the last tick. It is empty if there are none.
  [[nodiscard]] const std::string& waits() const { return waits_; }
  // Returns the text for `status`, which is empty if the port works.
  [[nodiscard]] const std::string& problem() const;
  // Returns an empty text unless the port should be open, and several attempts in a row have failed.
  [[nodiscard]] const std::string& listen_problem() const {
    return listen_problem_.empty() ? inlet_.problem() : listen_problem_;
  }

 private:
  using Connections = std::map<int, RelayConnection>;  // by the client's socket

  void reset_target();
  Connections::iterator erase(Connections::iterator connection);
  void report_waits();
  [[nodiscard]] std::string hold_cause() const;
  [[nodiscard]] std::string backlog_wait();
  void listen_on(const base::Address& address);
  Status open_listener();
  void close_listener();
  void accept_up_to(size_t max_held);
  void accept_forwarders();
  RelayConnection& add_connection(int client);
  void advance(int client);
  void connect_held();
  void report_target();
  void read_barriers();
  [[nodiscard]] bool has_no_program() const;

  const ForwardRule rule_;
  RelayContext& context_;
  ForwardRoute route_;
  std::optional<Deadline> stopping_since_;  // set while the target is a program that stops
  Deadline streams_end_at_ = Deadline::max();
  std::string waits_;

  base::Address listen_address_;
  HostLookup listen_lookup_;
  int listener_ = -1;
  bool may_accept_ = false;  // true if the backlog may have connections
  int accept_error_ = 0;
  std::optional<Deadline> backlog_since_;  // set while it has connections that cannot be accepted
  bool has_warned_of_backlog_ = false;
  int listen_failures_ = 0;
  bool has_warned_of_port_ = false;
  std::string listen_problem_;
  RelayInlet inlet_;

  RelayTarget target_;
  std::shared_ptr<RelayBarrier> barrier_;  // of the target's run, if that is on this machine and has --files
  // With those that connections to earlier runs still use.
  std::vector<std::weak_ptr<RelayBarrier>> barriers_;
  std::string target_problem_;

  Connections connections_;
  std::set<int> held_;  // the keys of the connections that are held
};

}  // namespace dqlite::launcher
