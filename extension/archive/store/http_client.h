// Sends HTTP requests to one server, and keeps a few connections open for later requests.
//
// A request times out if the server is silent for the timeout, or is slower than 16 KiB a second beyond it. There are no
// redirects. Connections with TLS go through the proxy of the settings. Any thread; calls block.
#pragma once

#include <chrono>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "codec/base/net/address.h"
#include "codec/base/status.h"
#include "codec/base/threads/mutex.h"
#include "codec/base/threads/worker.h"
#include "codec/bytes.h"
#include "extension/archive/settings/settings.h"
#include "extension/archive/store/store.h"
#include "extension/archive/store/url.h"
#include "raft/tls/https_channel.h"

namespace dqlite::extension::archive {

struct HttpResponse {
  int status = 0;
  Bytes body{};
  std::string bucket_region{};  // the header x-amz-bucket-region
};

// Parses one HTTP/1.1 response (RFC 9112) as its bytes arrive, in bounded memory.
//
// A failure is kInvalid and final, and repeats nothing that the server sent. One thread at a time.
class ResponseParser {
 public:
  // The response to CONNECT ends with its headers, because a tunnel follows.
  explicit ResponseParser(size_t most_body_bytes, bool answers_connect = false)
      : most_body_bytes_(most_body_bytes), answers_connect_(answers_connect) {}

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
  const bool answers_connect_;
  State state_ = State::kStatusLine;
  std::string line_;
  size_t line_bytes_ = 0;              // of all lines so far
  std::optional<uint64_t> remaining_;  // of the body or the chunk; unset: until the end of the input
  bool is_chunked_ = false;
  bool keeps_connection_ = true;
  HttpResponse response_;
};

class HttpConnection;

class HttpClient {
 public:
  // `settings` name the authorities and the proxy, and must outlive the client.
  HttpClient(Url url, const Settings& settings, std::chrono::milliseconds timeout);
  ~HttpClient();

  // `head` ends with its empty line. kIo: the connection has failed, and a new one may succeed. kNoQuorum: no
  // connection was established. kRefused: the certificate or the proxy is not usable.
  Result<HttpResponse> request(std::string_view head, ByteView body, size_t most_response_bytes,
                               const Cancel& is_cancelled);

 private:
  std::unique_ptr<HttpConnection> take_idle();
  Result<std::unique_ptr<HttpConnection>> connect(const Cancel& is_cancelled);
  [[nodiscard]] Result<std::unique_ptr<HttpConnection>> dial(const base::Address& server,
                                                             const Cancel& is_cancelled) const;
  [[nodiscard]] Result<std::unique_ptr<HttpConnection>> open_tunnel(const Cancel& is_cancelled) const;
  Result<raft::tls::HttpsTrust> trust();

  const Url url_;
  const Settings& settings_;
  const std::chrono::milliseconds timeout_;
  Mutex mutex_;
  std::vector<std::unique_ptr<HttpConnection>> idle_ DQLITE_GUARDED_BY(mutex_);  // the newest is last
  // Read again after a certificate was refused, because the file may have been renewed.
  raft::tls::HttpsTrust trust_ DQLITE_GUARDED_BY(mutex_);
};

}  // namespace dqlite::extension::archive
