// A TCP connection that the forwarder or a health check opens, and the options of such sockets. Any thread; no function blocks.
#pragma once

#include <optional>

#include "codec/base/clock.h"
#include "codec/base/net/socket_address.h"
#include "extension/programs/common/descriptor.h"

namespace dqlite::launcher {

void set_socket_option(int socket, int level, int option, int value);
void set_reset_on_close(int socket, bool resets);
void configure_relayed_socket(int socket);
// Returns POLLOUT, POLLERR and POLLHUP, as far as they apply now.
int ready_events_of(int socket);

// A connection to a target, from the start of the attempt.
class OutgoingSocket {
 public:
  // Without a `source`, or with the port 0, the kernel chooses.
  OutgoingSocket(const base::SocketAddress& target, Deadline now,
                 const std::optional<base::SocketAddress>& source = {});
  // An attempt that has failed with this error.
  OutgoingSocket(int error, Deadline now) : error_(error), began_at_(now) {}

  [[nodiscard]] int descriptor() const { return socket_.get(); }
  [[nodiscard]] Deadline began_at() const { return began_at_; }
  [[nodiscard]] const base::SocketAddress& source() const { return source_; }
  [[nodiscard]] const base::SocketAddress& target() const { return target_; }
  // Returns 0 if it is connected, EINPROGRESS during the attempt, and otherwise the error.
  [[nodiscard]] int connect_result(Deadline now) const;

 private:
  Descriptor socket_;
  int error_ = 0;  // of an attempt that has failed at once
  Deadline began_at_;
  base::SocketAddress source_;
  base::SocketAddress target_;
};

}  // namespace dqlite::launcher
