// The socket at which members and clients arrive.
//
// It accepts connections itself, not through libuv: while the process has no descriptor for the next
// connection, libuv's loop would spin. Here that connection waits in the kernel's queue until there is a
// descriptor. `open` is called before the loop runs, the rest on the loop thread.
#pragma once

#include <uv.h>

#include <functional>

#include "codec/base/status.h"
#include "raft/net/address.h"
#include "raft/net/connection.h"

namespace dqlite::raft::net {

// Returns a listening socket that does not block; -1, with errno set, if there is none.
int open_listening_socket(const sockaddr_storage& address, int backlog);

class Listener {
 public:
  // Gets a socket that does not block, and must close it. May close the listener.
  using Arrived = std::function<void(int descriptor)>;

  Listener(Context& context, Arrived arrived) : context_(context), arrived_(std::move(arrived)) {}
  ~Listener() { close(); }
  Listener(const Listener&) = delete;
  Listener& operator=(const Listener&) = delete;

  // Binds and listens. If the address is in use it first waits a moment, since the node's previous process
  // may be ending, and then returns kBusy. `bound` gets the port that was chosen for port 0.
  Status open(const Address& address, const sockaddr_storage& socket_address, Address& bound);
  // Accepts again, if there was no descriptor before.
  void tick();
  void close();

 private:
  Status bind_and_listen(const Address& address, const sockaddr_storage& socket_address);
  Status begin_polling();
  void accept_all();

  Context& context_;
  const Arrived arrived_;
  int descriptor_ = -1;
  uv_poll_t* poll_ = nullptr;  // freed by libuv's callback
  bool is_pausing_ = false;
};

}  // namespace dqlite::raft::net
