// One connection to a web server, with or without TLS. A forked child closes its socket, and no call raises SIGPIPE.
// One thread at a time.
#pragma once

#include <chrono>
#include <optional>
#include <string_view>

#include "codec/base/clock.h"
#include "extension/archive/store/http_response.h"
#include "extension/archive/store/store.h"
#include "raft/tls/https_channel.h"
#include "vfs/link/held_descriptor.h"

namespace dqlite::extension::archive {

class HttpConnection {
 public:
  // Takes over a connected, non-blocking socket.
  HttpConnection(int socket, std::optional<raft::tls::HttpsChannel> tls);

  // Sends a request, and receives until `parser` is complete. It receives while it sends, because a server may refuse a
  // request without reading its body.
  Status exchange(std::string_view head, ByteView body, ResponseParser& parser,
                  std::chrono::milliseconds timeout, const IsCancelled& is_cancelled);
  // True if the last exchange has succeeded, was recent, and has left the connection fit for another.
  [[nodiscard]] bool is_reusable() const { return Clock::now() < reusable_until_ && socket_.is_ours(); }

 private:
  [[nodiscard]] bool has_unsent() const { return !head_.empty() || !body_.empty() || !wire_.empty(); }
  Status fill_wire();
  // These return the number of bytes that count as progress.
  size_t send_some();
  Result<size_t> receive_some(ResponseParser& parser);

  vfs::HeldDescriptor socket_;
  std::optional<raft::tls::HttpsChannel> tls_;
  // What is left of the request, during `exchange`.
  ByteView head_;
  ByteView body_;
  Bytes wire_;
  bool can_send_ = true;
  Deadline reusable_until_;
};

}  // namespace dqlite::extension::archive
