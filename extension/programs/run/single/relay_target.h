// The target of one forwarded port, in the relay process. While the target is closed, one connection probes its addresses in
// turn, however many clients are held. No function blocks.
#pragma once

#include <deque>
#include <optional>
#include <string>
#include <vector>

#include "codec/base/net/socket_address.h"
#include "extension/programs/run/single/relay_key.h"
#include "extension/programs/run/single/relay_sockets.h"

namespace dqlite::launcher {

class RelayTarget {
 public:
  // The probe reports its events to `epoll`. `listeners` are the addresses of this process, to which it must not connect.
  RelayTarget(int epoll, const base::SocketAddresses& listeners, const RelayKey& key)
      : epoll_(epoll), listeners_(listeners), key_(key) {}

  // With `must_accept`, the target counts as open only when it has accepted and closed an empty connection. The kernel alone would
  // complete connections for a program that has stopped accepting, and reset them at its exit.
  void reset(const ForwardTarget& target, bool must_accept = false);
  // Notes the address at which `client` has arrived, because a local program may listen only there, and because it can be
  // the source of the connections to that program.
  void note_client(int client);

  // Returns the address that has accepted the last probe, or nothing if the target must be probed.
  [[nodiscard]] const std::optional<base::SocketAddress>& open_address() const { return open_address_; }
  // Begins a connection to an address of the target.
  TargetSocket connect(const base::SocketAddress& address, Deadline now);
  // Called when a connection has left its source port in TIME_WAIT.
  void note_closed(uint16_t port, Deadline now) { closed_ports_.emplace_back(port, now); }
  // Called when a connection to the open address, which began at `began_at`, has failed.
  void note_failure(Deadline began_at);
  // Continues to probe. Returns the probe once it is connected, if a held client can use it.
  std::optional<TargetSocket> probe(bool has_clients, Deadline now);
  [[nodiscard]] bool is_probe(int socket) const { return probe_ && probe_->descriptor() == socket; }
  [[nodiscard]] bool is_probing() const { return closed_since_.has_value(); }

  // Returns the failure of the first address, if the target has been unreachable for long enough to report it.
  [[nodiscard]] std::optional<ForwardFailure> lasting_failure(Deadline now) const;

 private:
  TargetSocket open_socket(const base::SocketAddress& address, Deadline now);
  std::optional<base::SocketAddress> remote_source(const base::SocketAddress& address);
  int probe_result(Deadline now);
  void prefer_first_address(Deadline now);
  void begin_round(Deadline now);
  void note_error(std::string address, int error);

  const int epoll_;
  const base::SocketAddresses& listeners_;
  const RelayKey& key_;

  ForwardTarget target_;
  bool must_accept_ = false;
  std::vector<HostLookup> lookups_;
  HostLookup source_lookup_;
  std::optional<base::SocketAddress> visited_address_;  // where the last client from the network has arrived
  std::deque<std::pair<uint16_t, Deadline>> closed_ports_;  // the oldest first
  std::optional<base::SocketAddress> open_address_;
  std::optional<Deadline> closed_since_;
  std::optional<ForwardFailure> failure_;

  // A round tries each address once.
  Deadline round_began_at_{};
  bool has_round_failed_ = false;
  base::SocketAddress first_address_;
  base::SocketAddresses untried_;  // begins with the address of the probe
  std::optional<TargetSocket> probe_;
  bool awaits_accept_ = false;  // true if the probe is connected, and has sent its end
};

}  // namespace dqlite::launcher
