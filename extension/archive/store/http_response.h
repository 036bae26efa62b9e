// Parses one HTTP/1.1 response (RFC 9112) as its bytes arrive, in bounded memory.
//
// A failure is kInvalid and final, and repeats nothing that the server sent. One thread at a time.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "codec/base/status.h"
#include "codec/bytes.h"

namespace dqlite::extension::archive {

struct HttpResponse {
  int status = 0;
  Bytes body{};
};

class ResponseParser {
 public:
  explicit ResponseParser(size_t most_body_bytes) : most_body_bytes_(most_body_bytes) {}

  Status feed(ByteView bytes);
  // Called when the server has closed the connection, which ends a body without a length.
  void end_of_input();

  [[nodiscard]] bool is_complete() const { return state_ == State::kComplete; }
  // True if the connection can carry another request.
  [[nodiscard]] bool keeps_connection() const { return is_complete() && keeps_connection_; }
  HttpResponse& response() { return response_; }

 private:
  enum class State : uint8_t { kStatusLine, kHeaders, kBody, kChunkSize, kChunkEnd, kTrailers, kComplete };

  // These return false if the line is malformed.
  bool read_line(std::string_view line);
  bool read_header(std::string_view line);
  void begin_body();

  const size_t most_body_bytes_;
  State state_ = State::kStatusLine;
  std::string line_;
  size_t line_bytes_ = 0;              // of all lines so far
  std::optional<uint64_t> remaining_;  // of the body or the chunk; unset: until the end of the input
  bool is_chunked_ = false;
  bool keeps_connection_ = true;
  HttpResponse response_;
};

}  // namespace dqlite::extension::archive
