// The socket on which a run receives what its program would tell systemd (sd_notify(3)). One thread.
//
// It has a path, as systemd's has, because some programs understand no abstract name. A sandbox or a long path may rule a directory
// out, so several are tried. The name has the ID of the launcher, which systemd gives to the unit's other commands as $MAINPID.
#pragma once

#include <sys/socket.h>

#include <optional>
#include <string>
#include <vector>

#include "codec/base/status.h"
#include "extension/programs/common/descriptor.h"

namespace dqlite::launcher {

class NotifySocket {
 public:
  struct Notification {
    ucred sender;
    std::vector<std::string> lines;
  };

  // `directory` is the node's.
  Status open(const std::string& directory, pid_t launcher);
  // Returns the address of that launcher's socket, or an empty text if it has none.
  static std::string find(const std::string& directory, pid_t launcher);

  // Negative unless the socket is open.
  [[nodiscard]] int descriptor() const { return socket_.get(); }
  // Returns the value of NOTIFY_SOCKET, which is empty unless the socket is open.
  [[nodiscard]] const std::string& address() const { return address_; }
  // Does not wait. Every user can send, because the program may change its user.
  [[nodiscard]] std::optional<Notification> receive() const;
  // The file of a process that was killed is removed by a later `open`.
  void remove() const;

 private:
  Descriptor socket_;
  std::string address_;
};

}  // namespace dqlite::launcher
