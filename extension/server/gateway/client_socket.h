// The socket of one client: receives whole requests, and sends answers.
//
// Used by the client's own thread, which blocks here; only `end_by_reset` and `hang_up` are called by others.
// Memory is allocated for bytes that have arrived, not for the length that a request claims. A client that
// stalls within a request, or does not read its answer, is disconnected after a time-out. No call raises SIGPIPE.
#pragma once

#include <atomic>

#include "codec/base/io/descriptors.h"
#include "codec/client_request.h"
#include "extension/server/gateway/service.h"
#include "raft/net/client_arrival.h"

namespace dqlite::extension {

// The longest request, and the longest value that a client may read or write, in bytes.
constexpr uint64_t kLongestRequest = 64 << 20;

class ClientSocket {
 public:
  // Takes ownership of the descriptor, and lists it in `descriptors`. `timeout_ms` is how long the next byte of
  // a request or answer may take.
  ClientSocket(raft::net::ClientArrival arrival, base::Descriptors& descriptors, const Service& service,
               int timeout_ms);
  ~ClientSocket();
  ClientSocket(const ClientSocket&) = delete;
  ClientSocket& operator=(const ClientSocket&) = delete;

  [[nodiscard]] raft::tls::Rights rights() const { return rights_; }

  enum class Arrival : uint8_t { kWhole, kClosed, kIdle, kTooLong };
  // Receives the client's first word, the version of its protocol.
  Arrival receive_protocol(uint64_t& protocol);
  // Receives the next request, and sets `header` and `body` until the next call. kIdle: none began within
  // `idle_ms`; a negative value sets no limit.
  Arrival receive(int idle_ms);
  [[nodiscard]] const codec::MessageHeader& header() const { return header_; }
  [[nodiscard]] ByteView body() const { return body_; }
  // Reads the rest of a request that was kTooLong, and drops it: clients read no answer before they have
  // sent everything.
  bool skip_body();

  // Returns false if the client is gone or does not read the answer.
  bool send(ByteView bytes);
  // Ends the connection within an answer, the rest of which cannot be sent. The client then counts as gone.
  void give_up() { is_stuck_ = true; }

  // What is to become of the request that is being worked on: the client still wants the answer, it
  // interrupts, it is gone, or the node stops. Never blocks.
  enum class Interest : uint8_t { kAnswer, kInterrupt, kGone, kNodeStops };
  Interest poll_interest();

  // Says that all requests are answered, for a thread that never comes back to `receive`.
  void note_idle() { is_idle_ = true; }
  // Makes the end of the connection a reset, once the service is over: Go's driver takes a reset for "nothing
  // was done" and uses another connection, but reports an orderly end to the program. False, and nothing
  // changes: the client may lack an answer. Any thread.
  bool end_by_reset();
  // Ends the connection the next time it waits for a request. Any thread.
  void hang_up() const;

 private:
  Arrival read(Bytes& out, uint64_t size, int first_timeout_ms);
  Arrival fill(int timeout_ms);
  [[nodiscard]] size_t buffered() const { return end_ - begin_; }

  const int descriptor_;
  base::SocketStream stream_;
  const raft::tls::Rights rights_;
  base::Descriptors& descriptors_;
  const Service& service_;
  const int timeout_ms_;
  // Bytes that have arrived and are not taken yet, from begin_ to end_.
  Bytes buffer_;
  size_t begin_ = 0;
  size_t end_ = 0;
  bool is_stuck_ = false;             // the client does not read an answer, or was disconnected
  std::atomic<bool> is_idle_{false};  // all requests that have arrived are answered
  std::atomic<bool> resets_{false};
  codec::MessageHeader header_;
  Bytes body_;
};

}  // namespace dqlite::extension
