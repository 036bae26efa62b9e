// One client's connection through the relay process. It is held until the program accepts it, and is not read before, so
// any number of targets can be tried.
//
// A socket is closed with a reset unless the end of its stream has been passed on, also if the relay is killed. Otherwise a
// truncated stream would look complete.
#pragma once

#include <array>
#include <cstdint>

#include "codec/base/clock.h"
#include "extension/launcher/single/relay_sockets.h"

namespace dqlite::launcher {

class RelayConnection {
 public:
  // Takes `client`. Both sockets report their events to `epoll`, edge-triggered, with `client` as their data.
  RelayConnection(int epoll, int client, Deadline now);
  ~RelayConnection();
  RelayConnection(const RelayConnection&) = delete;
  RelayConnection& operator=(const RelayConnection&) = delete;

  // Begins to connect to the next of `addresses`, unless an attempt is under way.
  void connect(const std::vector<TcpAddress>& addresses, Deadline now);
  void abandon_attempt();
  // Returns false if the connection has ended.
  bool handle_event(Deadline now);
  void handle_new_holder(Deadline now);

  [[nodiscard]] bool is_held() const { return !is_established_; }
  [[nodiscard]] bool has_failed_attempt() const { return attempts_ > 0 && program_ < 0; }
  [[nodiscard]] bool has_timed_out(Deadline now) const;
  // True if the program has sent the last bytes, and that was a while ago.
  [[nodiscard]] bool is_between_requests(Deadline now) const;
  // True if the attempt under way has these two ends.
  [[nodiscard]] bool is_connecting(const TcpAddress& from, const TcpAddress& to) const;

 private:
  // One direction. The source is read only when the buffer is empty.
  struct Flow {
    enum class State : uint8_t { kOpen, kEnded, kSourceFailed, kSinkFailed };

    State state = State::kOpen;
    Deadline active_at{};
    size_t begin = 0;
    size_t end = 0;
    std::array<char, 32 * 1024> buffer;  // not initialized, so that unused pages take no memory
  };

  void watch(int operation, int socket) const;
  void finish_attempt();
  void transfer(Flow& flow, int source, int sink, const Flow& reverse, Deadline now);

  const int epoll_;
  const int client_;
  int program_ = -1;
  bool is_established_ = false;
  const Deadline accepted_at_;
  Deadline holder_changed_at_ = Deadline::max();

  size_t attempts_ = 0;
  Deadline attempted_at_{};
  TcpAddress source_;  // of the last attempt
  TcpAddress target_;

  Flow request_;
  Flow response_;
};

}  // namespace dqlite::launcher
