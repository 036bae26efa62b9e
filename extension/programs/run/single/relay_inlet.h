// The Unix socket at which one port of the relay process gets the connections of other forwarders from its node
// (codec/forwarder_socket.h). It is open while this launcher runs the program. No function blocks.
#pragma once

#include <optional>
#include <string>

#include "codec/bytes.h"
#include "extension/programs/common/descriptor.h"

namespace dqlite::launcher {

class RelayInlet {
 public:
  // The data of its events in `epoll`. It is no descriptor.
  static constexpr int kEventKey = -3;

  struct Arrival {
    int socket = -1;      // is the caller's to close
    Bytes first_bytes{};  // without the preamble
  };

  explicit RelayInlet(int epoll) : epoll_(epoll) {}

  // Takes the path from any other launcher of this machine. Does nothing while the inlet is open.
  void open(const std::string& path);
  // The connections that `take` has not returned have sent no request, so their forwarders hold them again.
  void close();
  // Called after an event.
  void note_event() { may_take_ = listener_.is_open(); }
  // Returns the next connection, if there is one.
  std::optional<Arrival> take();

  // True if connections may be waiting, for which no further event will come.
  [[nodiscard]] bool may_take() const { return may_take_; }
  // Returns why the last `open` has failed, or an empty text.
  [[nodiscard]] const std::string& problem() const { return problem_; }

 private:
  const int epoll_;
  Descriptor listener_;
  Descriptor sender_;  // the node's connection whose packet has not arrived yet
  bool may_take_ = false;
  std::string problem_;
};

}  // namespace dqlite::launcher
