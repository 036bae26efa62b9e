// Descriptors, signal masks and sockets of the processes that dqlite-run forks.
#pragma once

#include <sys/resource.h>
#include <sys/types.h>

#include <csignal>
#include <initializer_list>

#include "codec/base/status.h"
#include "codec/bytes.h"

namespace dqlite::launcher {

// Closes all descriptors but standard error and `kept`. Otherwise whoever waits for the end of the program's output,
// or has passed it a socket, would wait for this process, too.
void give_up_descriptors(std::initializer_list<int> kept);
// For a forked child that continues without exec(), and must not keep the sockets of its parent open.
void close_descriptors_as_exec_would();
// Raises the soft limit of descriptors towards the hard limit, and returns it. Only for a process that never starts or
// becomes the program, because that may use select(), or close every number up to its limit.
rlim_t raise_descriptor_limit();

sigset_t signal_set(std::initializer_list<int> signals);
// Lets a blocked signal that is pending take effect, and blocks it again.
void deliver_pending(int signal);
// Makes Linux kill this process when `parent` exits.
void die_with_parent(pid_t parent);

// Blocks all signals for a supervisor, which reads them from a descriptor.
class BlockedSignals {
 public:
  BlockedSignals();

  // Negative if the process lacks descriptors.
  [[nodiscard]] int descriptor() const { return descriptor_; }
  // Gives a future program the mask and the actions that dqlite-run has inherited.
  void restore() const;

 private:
  int descriptor_ = -1;
  sigset_t first_mask_{};
  void (*first_child_action_)(int) = SIG_DFL;
};

struct Forked {
  pid_t child = 0;  // 0 in the child
  int socket = -1;  // connected to the other process; keeps the bounds of packets; closed by exec()
};

Result<Forked> fork_with_socket();
// Does nothing if the other process has exited.
void send_byte(int socket, char byte = 1);
// Waits for a byte. Returns 0 if the other process has exited.
char receive_byte(int socket);
// These two do the same for a packet of at least one byte. An empty result means that the other process has exited.
void send_packet(int socket, ByteView packet);
Bytes receive_packet(int socket);
// True if the descriptor is readable, or becomes so within the timeout.
bool is_readable(int descriptor, int timeout_ms = 0);

}  // namespace dqlite::launcher
