#include "extension/archive/store/http_client.h"

#include <unistd.h>

#include <cstdlib>
#include <optional>
#include <utility>

#include "codec/base/reserved_descriptors.h"
#include "extension/archive/store/http_connection.h"
#include "extension/archive/store/whole_file.h"
#include "extension/client/host_connector.h"
#include "raft/tls/pem_file.h"

namespace dqlite::extension::archive {
namespace {

constexpr size_t kMostIdleConnections = 8;
constexpr size_t kMostBundleBytes = 4 << 20;
// Of Debian, Red Hat, SUSE and Alpine.
constexpr const char* kSystemBundles[] = {"/etc/ssl/certs/ca-certificates.crt",
                                          "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/ca-bundle.pem",
                                          "/etc/ssl/cert.pem"};

std::string system_bundle() {
  if (const char* named = ::secure_getenv("SSL_CERT_FILE"); named != nullptr && *named != 0) return named;
  for (const char* path : kSystemBundles) {
    if (::access(path, F_OK) == 0) return path;
  }
  return kSystemBundles[0];
}

Result<raft::tls::HttpsTrust> load_https_trust(const std::string& path) {
  DQLITE_TRY_VALUE(Bytes text, read_whole_file(path, kMostBundleBytes));
  DQLITE_TRY_VALUE(const raft::tls::PemFile file, raft::tls::parse_pem(path, text));
  if (file.certificates.empty())
    return Status(Code::kInvalid, path + " contains no certificate in PEM format");
  return raft::tls::make_https_trust(file.certificates);
}

}  // namespace

HttpClient::HttpClient(Options options) : options_(std::move(options)) {}

HttpClient::~HttpClient() = default;

Result<HttpResponse> HttpClient::request(std::string_view head, ByteView body, size_t most_response_bytes,
                                         const IsCancelled& is_cancelled) {
  Result<std::unique_ptr<HttpConnection>> connection = take_idle();
  if (*connection == nullptr) connection = connect(is_cancelled);
  DQLITE_TRY(connection);
  ResponseParser parser(most_response_bytes);
  const Status status = (*connection)->exchange(head, body, parser, options_.timeout, is_cancelled);
  std::vector<std::unique_ptr<HttpConnection>> suspect;  // these two are freed after the lock
  raft::tls::HttpsTrust refusing;
  const MutexLock lock(mutex_);
  if (status.code() == Code::kRefused) {
    refusing.swap(trust_);
    return Status(Code::kRefused, status.message() + "; check the host name and ca=");
  }
  if (!status) {
    suspect.swap(idle_);
    return status;
  }
  if ((*connection)->is_reusable() && idle_.size() < kMostIdleConnections)
    idle_.push_back(std::move(*connection));
  return std::move(parser.response());
}

std::unique_ptr<HttpConnection> HttpClient::take_idle() {
  std::vector<std::unique_ptr<HttpConnection>> stale;  // freed after the lock
  const MutexLock lock(mutex_);
  if (!idle_.empty() && !idle_.back()->is_reusable()) stale.swap(idle_);
  if (idle_.empty()) return nullptr;
  std::unique_ptr<HttpConnection> newest = std::move(idle_.back());
  idle_.pop_back();
  return newest;
}

Result<std::unique_ptr<HttpConnection>> HttpClient::connect(const IsCancelled& is_cancelled) {
  std::optional<raft::tls::HttpsChannel> tls;
  if (options_.uses_tls) {
    const Result<raft::tls::HttpsTrust> trusted = trust();
    if (!trusted)
      return Status(Code::kRefused,
                    "no certificate authorities: " + trusted.status().message() + "; check ca=");
    DQLITE_TRY_VALUE(tls, raft::tls::HttpsChannel::begin(*trusted, options_.server.host));
  }
  const Result<int> socket = connect_to(options_.server.text(), Clock::now() + options_.timeout, [&] {
    return is_cancelled && is_cancelled() ? cancelled() : Status::ok();
  });
  if (socket) return std::make_unique<HttpConnection>(base::above_standard_streams(*socket), std::move(tls));
  if (socket.status().code() == Code::kNoQuorum) return Status(Code::kIo, socket.status().message());
  return socket.status();
}

Result<raft::tls::HttpsTrust> HttpClient::trust() {
  {
    const MutexLock lock(mutex_);
    if (trust_) return trust_;
  }
  Result<raft::tls::HttpsTrust> loaded =
      load_https_trust(options_.ca.empty() ? system_bundle() : options_.ca);
  const MutexLock lock(mutex_);
  if (loaded && !trust_) trust_ = *loaded;
  return loaded;
}

}  // namespace dqlite::extension::archive
