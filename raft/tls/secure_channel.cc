#include "raft/tls/secure_channel.h"

#include <openssl/err.h>
#include <openssl/ssl.h>

#include <algorithm>
#include <new>
#include <utility>

namespace dqlite::raft::tls {
namespace {

constexpr size_t kRecordBytes = SSL3_RT_MAX_PLAIN_LENGTH;
constexpr size_t kRecordOverhead = 22;  // header, type and tag
// Key updates and tickets that may come in a row. Each costs time, and may ask for an answer.
constexpr int kMostIdleMessages = 32;
constexpr std::chrono::milliseconds kFresh{60000};
constexpr std::chrono::milliseconds kFreshWhileKeysDiffer{500};

bool is_refusal(int alert) {
  constexpr int kRefusals[] = {SSL_AD_BAD_CERTIFICATE,     SSL_AD_UNSUPPORTED_CERTIFICATE,
                               SSL_AD_CERTIFICATE_EXPIRED, SSL_AD_CERTIFICATE_UNKNOWN,
                               SSL_AD_UNKNOWN_CA,          SSL_AD_ACCESS_DENIED};
  return std::find(std::begin(kRefusals), std::end(kRefusals), alert) != std::end(kRefusals);
}

Status cannot_encrypt(const std::string& other) {
  return {Code::kIo, openssl_failure("encrypt for " + other).message()};
}

}  // namespace

// What OpenSSL calls. Its reads and writes go straight to the channel's memory, so it keeps no copy. No
// exception may pass through it.
struct SecureChannel::Callbacks {
  static SecureChannel& of(BIO* bio) { return *static_cast<SecureChannel*>(BIO_get_data(bio)); }

  static int read(BIO* bio, char* out, size_t size, size_t* count) {
    ByteView& input = of(bio).input_;
    BIO_clear_retry_flags(bio);
    *count = std::min(size, input.size());
    if (*count == 0) {
      BIO_set_retry_read(bio);
      return 0;
    }
    std::copy_n(input.data(), *count, reinterpret_cast<uint8_t*>(out));
    input = input.subspan(*count);
    return 1;
  }

  static int write(BIO* bio, const char* data, size_t size, size_t* count) {
    try {
      Bytes& output = of(bio).output_;
      const auto* bytes = reinterpret_cast<const uint8_t*>(data);
      output.insert(output.end(), bytes, bytes + size);
      *count = size;
      return 1;
    } catch (const std::bad_alloc&) {
      return 0;
    }
  }

  static long control(BIO*, int command, long, void*) { return command == BIO_CTRL_FLUSH ? 1 : 0; }

  // Made once, and never freed.
  static const BIO_METHOD* memory() {
    static const BIO_METHOD* const method = [] {
      BIO_METHOD* made = BIO_meth_new(BIO_get_new_index() | BIO_TYPE_SOURCE_SINK, "dqlite");
      if (made == nullptr) return made;
      BIO_meth_set_read_ex(made, read);
      BIO_meth_set_write_ex(made, write);
      BIO_meth_set_ctrl(made, control);
      return made;
    }();
    return method;
  }

  static void note_message(int is_sent, int, int type, const void*, size_t, SSL*, void* self) {
    auto& channel = *static_cast<SecureChannel*>(self);
    if (is_sent != 0 || type != SSL3_RT_HANDSHAKE || !channel.is_established_) return;
    if (++channel.idle_messages_ > kMostIdleMessages) channel.input_ = {};  // `read_records` fails then
  }
};

int judge_in_handshake(X509_STORE_CTX* shown, void*) {
  auto* ssl = static_cast<SSL*>(X509_STORE_CTX_get_ex_data(shown, SSL_get_ex_data_X509_STORE_CTX_idx()));
  SecureChannel& channel = SecureChannel::Callbacks::of(SSL_get_rbio(ssl));
  try {
    channel.failure_ = channel.judge(*channel.credentials_, X509_STORE_CTX_get0_cert(shown),
                                     X509_STORE_CTX_get0_untrusted(shown),
                                     channel.options_.now.value_or(std::time(nullptr)));
    if (channel.failure_.is_ok()) return 1;
    X509_STORE_CTX_set_error(shown, X509_V_ERR_CERT_REJECTED);
  } catch (const std::bad_alloc&) {
    X509_STORE_CTX_set_error(shown, X509_V_ERR_OUT_OF_MEM);
  }
  return 0;
}

// The generation is read before the credentials: if they change in between, the peer is judged once more.
SecureChannel::SecureChannel(std::shared_ptr<const Keyring> keyring, Side side, std::string other,
                             const ChannelOptions& options)
    : keyring_(std::move(keyring)),
      side_(side),
      other_(std::move(other)),
      options_(options),
      first_generation_(keyring_->generation()),
      generation_(first_generation_),
      credentials_(keyring_->current()) {
  const OpenSslScope scope;
  failure_ = start();
}

Status SecureChannel::start() {
  ssl_.reset(SSL_new(credentials_->context()));
  const BIO_METHOD* method = Callbacks::memory();
  BIO* memory = ssl_ && method != nullptr ? BIO_new(method) : nullptr;
  if (memory == nullptr) return {Code::kIo, openssl_failure("start a connection").message()};
  BIO_set_data(memory, this);
  BIO_set_init(memory, 1);
  SSL_set_bio(ssl_.get(), memory, memory);
  SSL_set_msg_callback(ssl_.get(), Callbacks::note_message);
  SSL_set_msg_callback_arg(ssl_.get(), this);
  if (side_ == Side::kConnector) return outcome_of(SSL_connect(ssl_.get()));
  SSL_set_accept_state(ssl_.get());
  return Status::ok();
}

Status SecureChannel::judge(const Credentials& credentials, X509* certificate, STACK_OF(X509) * chain,
                            std::optional<time_t> now) {
  DQLITE_TRY_VALUE(Peer peer, credentials.judge(certificate, chain, other_, now));
  if (side_ == Side::kConnector && peer.rights != Rights::kNode) return showed_client_key(other_);
  if (is_established_ && peer.rights != peer_.rights)
    return {Code::kRefused, "the permissions of " + other_ + " have changed; reconnect"};
  peer_ = std::move(peer);
  return Status::ok();
}

Status SecureChannel::check_peer() {
  if (!failure_.is_ok() || !is_established_ || generation_ == keyring_->generation()) return failure_;
  const OpenSslScope scope;
  generation_ = keyring_->generation();
  failure_ = judge(*keyring_->current(), SSL_get0_peer_certificate(ssl_.get()),
                   SSL_get_peer_cert_chain(ssl_.get()), std::nullopt);
  return failure_;
}

// The other side may have got new credentials, too, and only a new handshake would show that. It is about to
// if it has another cluster key than this side.
bool SecureChannel::is_outdated() const {
  if (keyring_->generation() != first_generation_) return true;
  const bool keys_differ = credentials_->is_of_cluster_key() && peer_.key != credentials_->fingerprint();
  return Clock::now() >= began_ + (keys_differ ? kFreshWhileKeysDiffer : kFresh);
}

// Translates the result of a call of OpenSSL. One that needs more input has not failed.
Status SecureChannel::outcome_of(int result) {
  const int error = SSL_get_error(ssl_.get(), result);
  if (error == SSL_ERROR_NONE || error == SSL_ERROR_WANT_READ) return Status::ok();
  if (!failure_.is_ok()) return failure_;  // of `judge_in_handshake`
  if (error == SSL_ERROR_ZERO_RETURN) return {Code::kIo, other_ + ": connection closed by peer"};
  if (is_refusal(ERR_GET_REASON(ERR_peek_last_error()) - SSL_AD_REASON_OFFSET)) {
    return {Code::kRefused, formatted("{} does not accept the key {} of {}", other_,
                                      credentials_->fingerprint(), credentials_->self())};
  }
  return {Code::kIo, "the TLS connection with " + other_ + " failed: " + newest_error()};
}

Status SecureChannel::lacks_tls(const std::string& reason) {
  other_lacks_tls_ = true;
  failure_ = {Code::kRefused, other_ + reason};
  return failure_;
}

Status SecureChannel::end_of_input() {
  if (!failure_.is_ok() || has_heard_ || side_ == Side::kAcceptor) return failure_;
  return lacks_tls(
      " closed the connection during the TLS handshake: it is down, or its version does "
      "not support tls=");
}

Status SecureChannel::decrypt(ByteView wire, Bytes& plain) {
  if (!check_peer() || wire.empty()) return failure_;
  const bool is_first_answer = !std::exchange(has_heard_, true) && side_ == Side::kConnector;
  if (is_first_answer && wire.front() != SSL3_RT_HANDSHAKE && wire.front() != SSL3_RT_ALERT)
    return lacks_tls(
        " does not use TLS; open that node with the same key in tls=, or open this node with "
        "plaintext=1 or tls=off");
  const OpenSslScope scope;
  input_ = wire;
  failure_ = read_records(plain);
  input_ = {};
  return failure_;
}

Status SecureChannel::read_records(Bytes& plain) {
  if (!is_established_) {
    const int result = SSL_do_handshake(ssl_.get());
    if (result != 1) return outcome_of(result);
    is_established_ = true;
    if (!check_peer()) return failure_;
    // Nodes are few, and would allocate 16 KB for each message.
    if (peer_.rights == Rights::kNode) SSL_clear_mode(ssl_.get(), SSL_MODE_RELEASE_BUFFERS);
  }
  uint8_t record[kRecordBytes];
  while (!input_.empty()) {
    size_t size = 0;
    const int result = SSL_read_ex(ssl_.get(), record, sizeof(record), &size);
    if (idle_messages_ > kMostIdleMessages)
      return {Code::kIo, other_ + " sent too many TLS messages without application data"};
    if (result != 1 && options_.allows_half_close &&
        SSL_get_error(ssl_.get(), result) == SSL_ERROR_ZERO_RETURN) {
      has_peer_ended_ = true;
      return Status::ok();
    }
    if (result != 1) return outcome_of(result);
    idle_messages_ = 0;
    plain.insert(plain.end(), record, record + size);
  }
  return Status::ok();
}

// OpenSSL appends to `wire` itself, which replaces `output_` meanwhile.
Status SecureChannel::encrypt(ByteView plain, Bytes& wire) {
  wire.insert(wire.end(), output_.begin(), output_.end());
  output_ = Bytes();
  if (!check_peer() || plain.empty()) return failure_;
  if (!is_established_) return {Code::kIo, "the TLS handshake with " + other_ + " has not finished"};
  const size_t needed = wire.size() + plain.size() + (plain.size() / kRecordBytes + 1) * kRecordOverhead;
  if (needed > wire.capacity()) wire.reserve(std::max(needed, 2 * wire.size()));
  const OpenSslScope scope;
  output_.swap(wire);
  failure_ = write_records(plain);
  output_.swap(wire);
  return failure_;
}

Status SecureChannel::end_output(Bytes& wire) {
  if (!check_peer()) return failure_;

  const OpenSslScope scope;
  if (SSL_shutdown(ssl_.get()) < 0) failure_ = cannot_encrypt(other_);
  return encrypt({}, wire);
}

Status SecureChannel::write_records(ByteView plain) {
  while (!plain.empty()) {
    if (++records_of_key_ > options_.records_per_key) {
      records_of_key_ = 1;
      if (SSL_key_update(ssl_.get(), SSL_KEY_UPDATE_NOT_REQUESTED) != 1) return cannot_encrypt(other_);
    }
    size_t size = 0;
    if (SSL_write_ex(ssl_.get(), plain.data(), std::min(plain.size(), kRecordBytes), &size) != 1)
      return cannot_encrypt(other_);
    plain = plain.subspan(size);
  }
  return Status::ok();
}

Status showed_client_key(const std::string& other) {
  return {Code::kRefused, other + " presented a client key, but a node requires the cluster key"};
}

}  // namespace dqlite::raft::tls
