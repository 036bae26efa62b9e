#include "extension/archive/store/http_client.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <chrono>
#include <cstdlib>
#include <cstring>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "codec/base/clock.h"
#include "codec/base/io/descriptor_table.h"
#include "codec/base/net/socket_stream.h"
#include "codec/base/text/conversions.h"
#include "codec/bytes.h"
#include "codec/options/settings.h"
#include "extension/archive/store/whole_file.h"
#include "extension/client/host_connector.h"
#include "raft/tls/https_channel.h"
#include "raft/tls/pem_file.h"
#include "raft/tls/symmetric.h"
#include "vfs/link/held_descriptor.h"

namespace dqlite::extension::archive {
namespace {

// Lines may take this much, and a quarter of the body for the sizes of chunks.
constexpr size_t kMostHeaderBytes = 64 << 10;

constexpr int kWireBytes = 64 << 10;  // the most that one call encrypts, sends or receives
constexpr size_t kLeastBytesPerMs = 16;
constexpr std::chrono::milliseconds kCancelCheckInterval{50};
// A router may forget an idle connection without telling either side.
constexpr std::chrono::seconds kReusableFor{15};
constexpr size_t kMostIdleConnections = 8;
constexpr size_t kMostBundleBytes = 4 << 20;
// Of Debian, Fedora, Red Hat, SUSE and Alpine.
constexpr const char* kSystemBundles[] = {
    "/etc/ssl/certs/ca-certificates.crt", "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
    "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/ca-bundle.pem", "/etc/ssl/cert.pem"};

std::string system_bundle(const Settings& settings) {
  if (!settings.system_ca.empty()) return settings.system_ca;
  for (const char* path : kSystemBundles) {
    if (::access(path, F_OK) == 0) return path;
  }
  return kSystemBundles[0];
}

Status add_authorities(const std::string& path, std::vector<raft::tls::Certificate>& authorities) {
  DQLITE_TRY_VALUE(Bytes text, load_file(path, kMostBundleBytes));
  DQLITE_TRY_VALUE(raft::tls::PemFile file, raft::tls::parse_pem(path, text));
  if (file.certificates.empty()) return {Code::kInvalid, path + " contains no certificate in PEM format"};
  for (raft::tls::Certificate& each : file.certificates) authorities.push_back(std::move(each));
  return Status::ok();
}

// AWS_CA_BUNDLE adds to the system's authorities, because it may be set for other servers than the store. For the
// same reason, one readable file of the two is enough.
Result<raft::tls::HttpsTrust> load_https_trust(const Settings& settings) {
  std::vector<raft::tls::Certificate> authorities;
  const std::string usual = settings.ca.empty() ? system_bundle(settings) : settings.ca;
  Status loaded = add_authorities(usual, authorities);
  if (settings.ca.empty() && !settings.added_ca.empty() && settings.added_ca != usual)
    loaded = add_authorities(settings.added_ca, authorities);
  if (authorities.empty()) return loaded;
  return raft::tls::make_https_trust(authorities);
}

// Returns the advice after a refused certificate.
std::string certificate_advice(const Settings& settings) {
  if (!settings.ca.empty() || settings.added_ca.empty()) return "; check the host name and ca=";
  std::vector<raft::tls::Certificate> unused;
  const Status added = add_authorities(settings.added_ca, unused);
  return "; check the host name, and ca= or AWS_CA_BUNDLE" + (added ? "" : " (" + added.message() + ")");
}

}  // namespace

Status ResponseParser::feed(ByteView bytes) {
  Bytes& body = response_.body;
  while (!bytes.empty() && !is_complete()) {
    if (state_ == State::kBody) {
      const size_t count = std::min<uint64_t>(bytes.size(), remaining_.value_or(bytes.size()));
      if (remaining_.value_or(count) > most_body_bytes_ - body.size())
        return {Code::kInvalid, "the server's response is too large"};
      if (body.empty()) body.reserve(remaining_.value_or(0));
      codec::Writer(body).raw(bytes.first(count));
      bytes = bytes.subspan(count);
      if (remaining_) *remaining_ -= count;
      if (remaining_ == 0U) state_ = is_chunked_ ? State::kChunkEnd : State::kComplete;
      continue;
    }
    const char c = static_cast<char>(bytes.front());
    bytes = bytes.subspan(1);
    if (++line_bytes_ > kMostHeaderBytes + body.size() / 4)
      return {Code::kInvalid, "the headers of the server's response are too large"};
    if (c != '\n') {
      line_.push_back(c);
      continue;
    }
    if (!read_line(codec::trimmed(line_))) return {Code::kInvalid, "the server's response is not valid HTTP"};
    line_.clear();
  }
  if (!bytes.empty()) keeps_connection_ = false;
  return Status::ok();
}

void ResponseParser::end_of_input() {
  keeps_connection_ = false;
  if (state_ == State::kBody && !remaining_) state_ = State::kComplete;
}

bool ResponseParser::read_line(std::string_view line) {
  switch (state_) {
    case State::kStatusLine:  // "HTTP/1.1 200 OK"
      if (line.size() < 12 || !line.starts_with("HTTP/1.") || line[8] != ' ') return false;
      keeps_connection_ = line[7] == '1';
      response_.status = static_cast<int>(base::whole_number(line.substr(9, 3)).value_or(0));
      remaining_.reset();
      is_chunked_ = false;
      state_ = State::kHeaders;
      return response_.status >= 100;
    case State::kHeaders:
      if (!line.empty()) return read_header(line);
      begin_body();
      return true;
    case State::kChunkSize:
      remaining_ = base::whole_number(codec::trimmed(line.substr(0, line.find(';'))), 16);
      state_ = remaining_ == 0U ? State::kTrailers : State::kBody;
      return remaining_.has_value();
    case State::kChunkEnd:
      state_ = State::kChunkSize;
      return line.empty();
    default:  // kTrailers
      if (line.empty()) state_ = State::kComplete;
      return true;
  }
}

bool ResponseParser::read_header(std::string_view line) {
  const size_t colon = line.find(':');
  if (colon == std::string_view::npos) return false;
  const std::string name = codec::lower_case(std::string(line.substr(0, colon)));
  const std::string value = codec::lower_case(std::string(codec::trimmed(line.substr(colon + 1))));
  if (name == "connection" && value.contains("close")) keeps_connection_ = false;
  if (name == "x-amz-bucket-region") response_.bucket_region = codec::trimmed(line.substr(colon + 1));
  if (name == "transfer-encoding") {
    is_chunked_ = true;
    return value == "chunked";
  }
  if (name != "content-length") return true;
  const std::optional<uint64_t> earlier = remaining_;
  remaining_ = base::whole_number(value);
  return remaining_ && (!earlier || earlier == remaining_);
}

void ResponseParser::begin_body() {
  if (response_.status < 200) {
    state_ = State::kStatusLine;  // the final response follows
  } else if (answers_connect_ || response_.status == 204 || response_.status == 304) {
    state_ = State::kComplete;
  } else if (is_chunked_) {
    state_ = State::kChunkSize;
  } else {
    state_ = remaining_ == 0U ? State::kComplete : State::kBody;
  }
}

// One connection to a web server, with or without TLS. A forked child closes its socket, and no call raises SIGPIPE.
// One thread at a time.
class HttpConnection {
 public:
  // Takes over a connected, non-blocking socket.
  explicit HttpConnection(vfs::HeldDescriptor socket);

  // Encrypts all later exchanges.
  void use_tls(raft::tls::HttpsChannel tls) { tls_ = std::move(tls); }
  // Sends a request, and receives until `parser` is complete. It receives while it sends, because a server may refuse a
  // request without reading its body.
  Status exchange(std::string_view head, ByteView body, ResponseParser& parser,
                  std::chrono::milliseconds timeout, const Cancel& is_cancelled);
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

HttpConnection::HttpConnection(vfs::HeldDescriptor socket) : socket_(std::move(socket)) {
  const int yes = 1;
  ::setsockopt(socket_.number(), IPPROTO_TCP, TCP_NODELAY, &yes, sizeof(yes));
  // Otherwise the kernel takes megabytes at once, and a slow upload looks like a silent server.
  ::setsockopt(socket_.number(), IPPROTO_TCP, TCP_NOTSENT_LOWAT, &kWireBytes, sizeof(kWireBytes));
}

Status HttpConnection::exchange(std::string_view head, ByteView body, ResponseParser& parser,
                                std::chrono::milliseconds timeout, const Cancel& is_cancelled) {
  head_ = as_bytes(head);
  body_ = body;
  reusable_until_ = {};
  const Deadline began = Clock::now();
  Deadline deadline = began + timeout;
  Deadline next_check = began + kCancelCheckInterval;
  for (size_t moved = 0; !parser.is_complete();) {
    DQLITE_TRY(fill_wire());
    base::wait_for_socket(socket_.number(), can_send_ && !wire_.empty() ? POLLIN | POLLOUT : POLLIN,
                          next_check);
    const size_t sent = send_some();
    DQLITE_TRY_VALUE(const size_t received, receive_some(parser));
    const Deadline now = Clock::now();
    if (sent + received > 0) {
      moved += sent + received;
      deadline = timeout + std::min(now, began + std::chrono::milliseconds(moved / kLeastBytesPerMs));
    }
    if (parser.is_complete() || now < next_check) continue;
    if (is_cancelled()) return interrupted();
    if (now >= deadline) return {Code::kTimeout, "timed out: the server is not responding, or is too slow"};
    next_check = now + kCancelCheckInterval;
  }
  if (has_unsent() && parser.response().status < 300)
    return {Code::kIo, "the server reported success before it had the whole request"};
  if (!has_unsent() && parser.keeps_connection()) reusable_until_ = Clock::now() + kReusableFor;
  return Status::ok();
}

Status HttpConnection::fill_wire() {
  if (!wire_.empty() || !has_unsent()) return Status::ok();
  ByteView& rest = head_.empty() ? body_ : head_;
  const ByteView part =
      rest.first(tls_ && !tls_->is_established() ? 0 : std::min<size_t>(rest.size(), kWireBytes));
  rest = rest.subspan(part.size());
  if (tls_) return tls_->encrypt(part, wire_);
  wire_.assign(part.begin(), part.end());
  return Status::ok();
}

// A failure is left to `receive_some`, which may still find the server's reason.
size_t HttpConnection::send_some() {
  if (!can_send_ || wire_.empty()) return 0;
  const ssize_t sent =
      ::send(base::writable_descriptor(socket_.number()), wire_.data(), wire_.size(), MSG_NOSIGNAL);
  if (sent < 0) {
    can_send_ = errno == EAGAIN || errno == EINTR;
    return 0;
  }
  wire_.erase(wire_.begin(), wire_.begin() + sent);
  return sent;
}

Result<size_t> HttpConnection::receive_some(ResponseParser& parser) {
  Bytes bytes(kWireBytes);
  const ssize_t size = ::recv(socket_.number(), bytes.data(), bytes.size(), 0);
  if (size < 0 && (errno == EAGAIN || errno == EINTR)) return size_t{0};
  if (size < 0) return Status(Code::kIo, std::string("connection lost: ") + std::strerror(errno));
  if (size == 0) parser.end_of_input();
  if (size == 0 && !parser.is_complete())
    return Status(Code::kIo, "connection lost: the server closed it without a complete response");
  bytes.resize(size);
  const Status decrypted = tls_ && size > 0 ? tls_->decrypt(std::exchange(bytes, {}), bytes) : Status::ok();
  DQLITE_TRY(parser.feed(bytes));
  if (decrypted.code() == Code::kIo && tls_ && !tls_->is_established())
    return Status(Code::kNoQuorum, decrypted.message());
  if (!decrypted && !parser.is_complete()) return decrypted;
  return bytes.size();
}

HttpClient::HttpClient(Url url, const Settings& settings, std::chrono::milliseconds timeout)
    : url_(std::move(url)), settings_(settings), timeout_(timeout) {}

HttpClient::~HttpClient() = default;

Result<HttpResponse> HttpClient::request(std::string_view head, ByteView body, size_t most_response_bytes,
                                         const Cancel& is_cancelled) {
  Result<std::unique_ptr<HttpConnection>> connection = take_idle();
  if (*connection == nullptr) connection = connect(is_cancelled);
  DQLITE_TRY(connection);
  ResponseParser parser(most_response_bytes);
  const Status status = (*connection)->exchange(head, body, parser, timeout_, is_cancelled);
  const std::string advice = status.code() == Code::kRefused ? certificate_advice(settings_) : "";
  std::vector<std::unique_ptr<HttpConnection>> suspect;  // these two are freed after the lock
  raft::tls::HttpsTrust refusing;
  const MutexLock lock(mutex_);
  if (status.code() == Code::kRefused) {
    refusing.swap(trust_);
    return Status(Code::kRefused, status.message() + advice);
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

Result<std::unique_ptr<HttpConnection>> HttpClient::connect(const Cancel& is_cancelled) {
  if (!url_.uses_tls) return dial(url_.server, is_cancelled);
  const Result<raft::tls::HttpsTrust> trusted = trust();
  if (!trusted)
    return Status(Code::kRefused,
                  "no certificate authorities: " + trusted.status().message() + "; check ca=");
  DQLITE_TRY_VALUE(raft::tls::HttpsChannel tls, raft::tls::HttpsChannel::begin(*trusted, url_.server.host));
  const bool is_direct = settings_.proxy.empty() || bypasses_proxy(url_.server, settings_.no_proxy);
  Result<std::unique_ptr<HttpConnection>> connection =
      is_direct ? dial(url_.server, is_cancelled) : open_tunnel(is_cancelled);
  if (connection) (*connection)->use_tls(std::move(tls));
  if (connection || is_direct || connection.status().code() == interrupted().code()) return connection;
  return connection.status().in("cannot reach " + url_.server.text() + " through HTTPS_PROXY");
}

Result<std::unique_ptr<HttpConnection>> HttpClient::dial(const base::Address& server,
                                                         const Cancel& is_cancelled) const {
  Result<vfs::HeldDescriptor> socket = connect_to(server.text(), Clock::now() + timeout_, is_cancelled);
  if (socket) return std::make_unique<HttpConnection>(std::move(*socket));
  // A name that has no address may have one again.
  if (socket.status().code() == Code::kInvalid) return Status(Code::kNoQuorum, socket.status().message());
  return socket.status();
}

// RFC 9110, 9.3.6.
Result<std::unique_ptr<HttpConnection>> HttpClient::open_tunnel(const Cancel& is_cancelled) const {
  std::string credentials;
  DQLITE_TRY_VALUE(const base::Address proxy, parse_proxy(settings_.proxy, credentials));
  DQLITE_TRY_VALUE(std::unique_ptr<HttpConnection> connection, dial(proxy, is_cancelled));
  std::string head = formatted("CONNECT {} HTTP/1.1\r\nhost: {}\r\n", url_.server.text(), url_.server.text());
  if (!credentials.empty())
    head += "proxy-authorization: Basic " + raft::tls::base64(as_bytes(credentials)) + "\r\n";
  ResponseParser parser(0, true);
  DQLITE_TRY(connection->exchange(head + "\r\n", {}, parser, timeout_, is_cancelled));
  const int status = parser.response().status;
  if (status < 300) return connection;
  return Status(
      status >= 500 || status == 429 ? Code::kNoQuorum : Code::kRefused,
      "the proxy answers HTTP " + std::to_string(status) +
          (status == 407 ? "; check its user and password" : "; check it, or list the server in NO_PROXY"));
}

Result<raft::tls::HttpsTrust> HttpClient::trust() {
  {
    const MutexLock lock(mutex_);
    if (trust_) return trust_;
  }
  Result<raft::tls::HttpsTrust> loaded = load_https_trust(settings_);
  const MutexLock lock(mutex_);
  if (loaded && !trust_) trust_ = *loaded;
  return loaded;
}

}  // namespace dqlite::extension::archive
