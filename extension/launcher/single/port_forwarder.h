// The supervisor's side of `--forward`: while the launcher waits, a child process listens on the program's port, and passes
// connections on to the machine that runs the program. forward_route.h has the decisions, and relay_process.h that process.
#pragma once

#include <sys/types.h>

#include <string>

#include "codec/base/status.h"
#include "codec/cluster_lock.h"
#include "extension/launcher/single/forward_route.h"

namespace dqlite::launcher {

struct RelayCommand;

// Returns the value of `--forward` as [HOST]:PORT, in which HOST may be empty.
Result<std::string> read_forward_address(const std::string& typed);

class PortForwarder {
 public:
  // `address` is a result of `read_forward_address`. If it is empty, no call has an effect.
  explicit PortForwarder(const std::string& address);

  // Called with each confirmed answer while this launcher waits. Never blocks. `claim` is this launcher's.
  void follow(const codec::LockAnswer& answer, uint64_t claim);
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

  const bool is_enabled_;
  ForwardRouter router_;
  pid_t pid_ = 0;
  int socket_ = -1;
  bool has_warned_of_fork_ = false;
};

}  // namespace dqlite::launcher
