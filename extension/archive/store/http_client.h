// Sends HTTP requests to one server, and keeps a few connections open for later requests.
//
// A request times out if the server is silent for the timeout, or is slower than 16 KiB a second beyond it. There are no
// redirects and no proxies. Any thread; calls block.
#pragma once

#include <chrono>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "codec/base/mutex.h"
#include "extension/archive/store/http_response.h"
#include "extension/archive/store/store.h"
#include "raft/net/address.h"
#include "raft/tls/https_channel.h"

namespace dqlite::extension::archive {

class HttpConnection;

class HttpClient {
 public:
  struct Options {
    raft::net::Address server;
    bool uses_tls = true;
    std::string ca{};  // the path of the trusted certificates; empty for the system's
    std::chrono::milliseconds timeout{};
  };

  explicit HttpClient(Options options);
  ~HttpClient();

  // `head` ends with its empty line. kIo: the connection has failed, and a new one may succeed.
  Result<HttpResponse> request(std::string_view head, ByteView body, size_t most_response_bytes,
                               const IsCancelled& is_cancelled);

 private:
  std::unique_ptr<HttpConnection> take_idle();
  Result<std::unique_ptr<HttpConnection>> connect(const IsCancelled& is_cancelled);
  Result<raft::tls::HttpsTrust> trust();

  const Options options_;
  Mutex mutex_;
  std::vector<std::unique_ptr<HttpConnection>> idle_ DQLITE_GUARDED_BY(mutex_);  // the newest is last
  // Read again after a certificate was refused, because the file may have been renewed.
  raft::tls::HttpsTrust trust_ DQLITE_GUARDED_BY(mutex_);
};

}  // namespace dqlite::extension::archive
