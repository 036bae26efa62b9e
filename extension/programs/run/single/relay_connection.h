// One client's connection through the relay process. It is held until a target accepts it, and is not read before, so
// any number of targets can be tried.
//
// A socket is closed with a reset unless the end of its stream has been passed on, also if the relay is killed. Otherwise a
// truncated stream would look complete. A reset discards what the peer has not received, so it waits for that.
//
// The holder's relay accepts connections from other relays even while its program is closed, and may then have to exit. So it
// *returns* the connections that it has not passed on: it resets them, and its launcher lists them in the release of the lock. A
// relay that finds its connection in that list holds it again, if the whole request is still in its buffer.
//
// With TLS, the handshake with the target is a part of the attempt, and the buffer keeps the request in plain text for the next one.
// A client that is another forwarder reaches no target before it has proved its key.
//
// A request that has reached the program is never repeated, because a reset does not tell whether the program has acted on it.
// relay_port.h therefore keeps new connections away from a program that stops.
#pragma once

#include <array>
#include <cstdint>
#include <memory>
#include <optional>

#include "codec/base/clock.h"
#include "extension/programs/run/single/relay_barrier.h"
#include "extension/programs/run/single/relay_sockets.h"
#include "extension/programs/run/single/relay_stream.h"
#include "extension/programs/run/single/relay_traffic.h"

namespace dqlite::launcher {

class RelayConnection {
 public:
  // Takes `client`. Both sockets report their events to `epoll`, edge-triggered, with `client` as their data.
  RelayConnection(int epoll, int client, Deadline now);
  ~RelayConnection();
  RelayConnection(const RelayConnection&) = delete;
  RelayConnection& operator=(const RelayConnection&) = delete;

  // Called first if the client is another forwarder. The arguments are as for RelayStream::accept.
  void begin_handshake(SharedKeyring keyring, ByteView first_bytes);
  // Takes an attempt to reach the target of `route`. The connection must be held. Responses wait for `barrier`, unless that is null.
  void connect(TargetSocket attempt, const ForwardRoute& route, std::shared_ptr<RelayBarrier> barrier);
  // Checks the attempt that is under way, if any. Returns its start if it has failed.
  std::optional<Deadline> finish_attempt(Deadline now);
  // Returns false if the connection has ended.
  bool handle_event(Deadline now);
  void handle_new_holder(Deadline now);
  // Called when the launcher exits. From then on, the connection only finishes its current work.
  void begin_exit(Deadline now) { exit_began_at_ = now; }
  // Holds the connection again if it is one of `returned`. Returns true if it does.
  bool take_back(const std::vector<uint64_t>& returned);
  // Returns the entry for that list. The connection must be held, and must be destroyed next.
  [[nodiscard]] uint64_t give_back() const;

  [[nodiscard]] bool is_held() const { return !is_established_; }
  [[nodiscard]] bool is_in_handshake() const { return is_in_handshake_; }
  [[nodiscard]] bool is_connecting() const { return is_held() && target_.has_value(); }
  // True if `handle_event` must be called even without an event.
  [[nodiscard]] bool needs_tick() const { return is_connecting() || awaits_return_until_ || has_finished(); }
  // True if it has waited or been idle for too long, or if the exit need not wait for it.
  bool must_end(Deadline now);
  // True if it is a WebSocket or an event stream that the program has not ended.
  [[nodiscard]] bool is_open_stream() const;
  // True if it was passed on after `time`, and the program has not answered it yet.
  [[nodiscard]] bool is_unanswered_since(Deadline time, Deadline now) const;
  [[nodiscard]] Deadline accepted_at() const { return accepted_at_; }
  // Returns since when its response waits for the files, if it does.
  [[nodiscard]] std::optional<Deadline> awaits_files_since() const;
  // Returns the port that this connection leaves in TIME_WAIT on its way to the target, or 0.
  [[nodiscard]] uint16_t port_in_time_wait() const;

 private:
  // One direction. The source is read only when all of the buffer has been sent.
  struct Flow {
    enum class State : uint8_t { kOpen, kEnded, kSourceFailed, kSinkFailed, kRefused };

    State state = State::kOpen;
    Deadline active_at{};
    size_t begin = 0;
    size_t end = 0;
    bool has_read_end = false;
    bool is_repeatable = false;          // true if the buffer keeps the stream from its first byte
    std::array<char, 32 * 1024> buffer;  // not initialized, so that unused pages take no memory
  };

  void watch(int socket) const;
  bool continue_handshake();
  RelayStream& stream_of(int socket) { return socket == client_ ? client_stream_ : target_->stream; }
  bool check_first_response(int target, Deadline now);
  bool hold_again();
  void transfer(Flow& flow, int source, int sink, const Flow& reverse, Deadline now);
  void receive(Flow& flow, int source, const Flow& reverse, ssize_t size, Deadline now);
  void await_files(int target, size_t size, Deadline now);
  bool is_awaiting_files();
  [[nodiscard]] bool has_finished() const;
  void note_delivery(Deadline now);

  const int epoll_;
  const int client_;
  const Deadline accepted_at_;
  RelayStream client_stream_;
  bool is_in_handshake_ = false;
  std::optional<TargetSocket> target_;
  bool is_established_ = false;
  bool has_client_ended_first_ = false;
  Deadline holder_changed_at_ = Deadline::max();
  bool may_reach_successor_ = false;  // true if the former holder may have passed it on
  Deadline delivering_at_{};          // when the client last had bytes of the response still to receive
  std::optional<Deadline> exit_began_at_;
  RelayTraffic traffic_;

  bool may_be_held_by_target_ = false;  // true until a target that may be a relay has responded
  Deadline target_responded_at_{};
  // Set if that target has reset the connection before any response, and may have returned it.
  std::optional<Deadline> awaits_return_until_;

  std::shared_ptr<RelayBarrier> barrier_;
  std::shared_ptr<const RelayBarrier::Wait> wait_;  // of the response's buffer, and of the covered bytes
  Deadline waits_since_{};
  size_t covered_bytes_ = 0;  // the next bytes in the target's socket, which need no wait of their own
  bool has_large_window_ = false;

  Flow request_;
  Flow response_;
};

}  // namespace dqlite::launcher
