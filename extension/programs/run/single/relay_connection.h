// One client's connection through the relay process. It is held until a target accepts it, and is not read before, so
// any number of targets can be tried.
//
// A socket is closed with a reset unless the end of its stream has been passed on, also if the relay is killed. Otherwise a
// truncated stream would look complete.
//
// The holder's relay accepts connections from other relays even while its program is closed, and may then have to exit. So a
// relay *returns* a connection that it has not passed on: it sends one byte of TCP urgent data before the reset. Ordinary
// clients do not see that byte. A relay that gets it holds the connection again, if the whole request is still in its buffer.
#pragma once

#include <array>
#include <cstdint>
#include <memory>
#include <optional>

#include "codec/base/clock.h"
#include "codec/base/file_barrier.h"
#include "extension/programs/run/single/relay_sockets.h"

namespace dqlite::launcher {

class RelayConnection {
 public:
  // Takes `client`. Both sockets report their events to `epoll`, edge-triggered, with `client` as their data.
  RelayConnection(int epoll, int client, Deadline now);
  ~RelayConnection();
  RelayConnection(const RelayConnection&) = delete;
  RelayConnection& operator=(const RelayConnection&) = delete;

  // Takes an attempt to reach the target. The connection must be held. Each part of a response waits for `barrier`, unless that is null.
  void connect(OutgoingSocket attempt, bool may_be_relay, std::shared_ptr<base::FileBarrier> barrier);
  // Checks the attempt that is under way, if any. Returns its start if it has failed.
  std::optional<Deadline> finish_attempt(Deadline now);
  // Returns false if the connection has ended.
  bool handle_event(Deadline now);
  void handle_new_holder(Deadline now);

  [[nodiscard]] bool is_held() const { return !is_established_; }
  [[nodiscard]] bool is_connecting() const { return is_held() && target_.has_value(); }
  [[nodiscard]] bool has_timed_out(Deadline now) const;
  // True if the program has sent the last bytes, and that was a while ago.
  [[nodiscard]] bool is_between_requests(Deadline now) const;

 private:
  // One direction. The source is read only when all of the buffer has been sent.
  struct Flow {
    enum class State : uint8_t { kOpen, kEnded, kSourceFailed, kSinkFailed };

    State state = State::kOpen;
    Deadline active_at{};
    size_t begin = 0;
    size_t end = 0;
    bool is_repeatable = false;          // true if the buffer keeps the stream from its first byte
    std::array<char, 32 * 1024> buffer;  // not initialized, so that unused pages take no memory
  };

  void watch(int socket) const;
  bool check_first_response(int target);
  bool hold_again();
  [[nodiscard]] bool may_pass_on(const Flow& flow) const;
  void transfer(Flow& flow, int source, int sink, const Flow& reverse, Deadline now);

  const int epoll_;
  const int client_;
  std::optional<OutgoingSocket> target_;
  std::shared_ptr<base::FileBarrier> barrier_;
  bool is_established_ = false;
  bool may_be_held_by_target_ = false;  // true until a target that may be a relay has responded
  const Deadline accepted_at_;
  Deadline holder_changed_at_ = Deadline::max();

  Flow request_;
  Flow response_;
};

}  // namespace dqlite::launcher
