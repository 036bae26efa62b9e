// The supervisor's side of `--forward`: while the launcher waits, a child process listens on the program's port, and passes
// connections on to the machine that runs the program. forward_route.h has the decisions, and relay_process.h that process.
// With `--forward-to`, that process has its own port, and also serves while this launcher runs the program.
#pragma once

#include <sys/types.h>

#include <string>

#include "codec/cluster_lock.h"
#include "extension/launcher/single/forward_route.h"

namespace dqlite::launcher {

struct RelayCommand;

class PortForwarder {
 public:
  // Takes the values of `--forward` and `--forward-to`. If `address` is unset, no call has an effect.
  PortForwarder(const HostAndPort& address, const HostAndPort& program) : router_(address, program) {}

  // Returns the address to which other launchers forward while this one runs the program, or an empty text.
  [[nodiscard]] std::string program_address() const {
    return router_.is_enabled() ? router_.program_address().text() : "";
  }
  // Returns the child process, or 0.
  [[nodiscard]] pid_t relay() const { return pid_; }

  // Called with each confirmed answer. Never blocks. `claim` is this launcher's.
  void follow(const codec::LockAnswer& answer, uint64_t claim, bool is_waiting);
  // Called before the program starts. Returns when the port is free, or after a second if another process keeps it.
  // Connections that are held then go to that program.
  void yield_port();
  // Called before the launcher exits. Returns when the child process has exited.
  void stop();
  // Returns true if `child`, which has exited with `status`, was the child process.
  bool handle_exit(pid_t child, int status);

 private:
  void start_relay();
  [[nodiscard]] bool send_command(const RelayCommand& command) const;
  void kill_relay();
  void forget_relay();

  ForwardRouter router_;
  pid_t pid_ = 0;
  int socket_ = -1;
  bool has_warned_of_fork_ = false;
  bool has_warned_of_loopback_ = false;
};

}  // namespace dqlite::launcher
