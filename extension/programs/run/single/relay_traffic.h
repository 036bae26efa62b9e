// Tells from the bytes of one forwarded connection whether it has work that will end, so that an exit waits for a download, but not for
// a WebSocket. Plain HTTP/1 is recognized by its headers. Any other traffic, such as TLS, is judged by its amounts. The bytes are never
// changed. Pure.
#pragma once

#include <cstdint>
#include <string_view>

#include "codec/base/clock.h"

namespace dqlite::launcher {

class RelayTraffic {
 public:
  explicit RelayTraffic(Deadline now) : active_at_(now) {}

  // These two take the result of each read from the client and from the program, which must not be empty.
  void note_request(std::string_view bytes, Deadline now);
  void note_response(std::string_view bytes, Deadline now);
  // Takes the number of bytes of the response that the client has not received yet.
  void note_undelivered(size_t count, Deadline now);

  // True if the client begins a further HTTP request with these bytes.
  [[nodiscard]] bool is_next_request(std::string_view bytes) const;
  // True for a WebSocket or an event stream in plain HTTP. It never ends by itself, and its client reconnects.
  [[nodiscard]] bool is_stream() const;
  // True if a request is about to arrive, or is being answered.
  [[nodiscard]] bool is_in_exchange(Deadline now) const;
  // True if an exit that began at `began_at` must still wait for this connection.
  [[nodiscard]] bool holds_exit(Deadline began_at, Deadline now) const;

 private:
  enum class Phase : uint8_t {
    kUnused,
    kAwaitingResponse,
    kAwaitingEvents,  // the request is for an event stream
    kSizedResponse,   // `remaining_bytes_` of the response are still to come
    kOpenResponse,    // its end cannot be seen
    kComplete,
    kStream,
  };

  void note_bytes(size_t count, Deadline now);
  void read_response_head(std::string_view bytes);

  Phase phase_ = Phase::kUnused;
  bool is_http_ = false;  // true if a response was recognized
  bool is_head_request_ = false;
  uint64_t remaining_bytes_ = 0;
  size_t message_bytes_ = 0;  // what the client has sent since the last response or pause

  Deadline active_at_;
  Deadline progress_at_{};
  size_t bytes_since_progress_ = 0;
};

}  // namespace dqlite::launcher
