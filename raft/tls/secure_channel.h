// One TLS 1.3 connection over memory, with a certificate on both sides. It knows no socket: the owner passes
// in what has arrived, and sends what `encrypt` gives it.
//
//   connector  ClientHello
//   acceptor   ServerHello, CertificateRequest, Certificate, CertificateVerify, Finished
//   connector  Certificate, CertificateVerify, Finished, and at once its first message
//
// So a connector learns only with its first answer that it was refused. It accepts a node alone. When the
// keyring changes, the other side is judged again, dates aside, before another byte passes.
//
// Failures are final: kRefused if one side does not accept the other, else kIo. After a failure `encrypt` of
// nothing still gives the alert. One thread at a time; the channel may change hands. No call blocks.
#pragma once

#include <ctime>
#include <memory>
#include <optional>
#include <string>

#include "codec/base/net/socket_stream.h"
#include "codec/bytes.h"
#include "raft/tls/keyring.h"

namespace dqlite::raft::tls {

// The first byte of every TLS connection, and of no other one to a node's port.
constexpr uint8_t kHandshakeRecord = 0x16;

struct ChannelOptions {
  // OpenSSL never changes the keys of a connection by itself, and AES-GCM is good for 2^24.5 records
  // (RFC 8446, section 5.5).
  uint64_t records_per_key = 1 << 23;
  std::optional<time_t> now{};  // unset: the system's clock
  // True if the other side's `end_output` is no failure, so that this side may go on sending.
  bool allows_half_close = false;
};

class SecureChannel final : public base::Cipher {
 public:
  enum class Side : uint8_t { kConnector, kAcceptor };

  // `other` names the other side in messages.
  SecureChannel(std::shared_ptr<const Keyring> keyring, Side side, std::string other,
                const ChannelOptions& options = {});
  SecureChannel(const SecureChannel&) = delete;
  SecureChannel& operator=(const SecureChannel&) = delete;

  Status decrypt(ByteView wire, Bytes& plain) override;
  // `plain` must be empty until the channel is established.
  Status encrypt(ByteView plain, Bytes& wire) override;
  Status check_peer() override;
  [[nodiscard]] bool is_outdated() const override;
  // Called when the other side has ended the connection in order. Fails if that says that it has no TLS.
  Status end_of_input();
  // Appends the close_notify, which proves to the other side that it has got all bytes. Only `decrypt` may follow.
  Status end_output(Bytes& wire);

  [[nodiscard]] bool is_established() const { return is_established_; }
  [[nodiscard]] const Peer& peer() const { return peer_; }  // once it is established
  // True if `decrypt` has met the other side's close_notify. Needs `allows_half_close`.
  [[nodiscard]] bool has_peer_ended() const { return has_peer_ended_; }
  // True if the failure is that the acceptor speaks no TLS.
  [[nodiscard]] bool other_lacks_tls() const { return other_lacks_tls_; }

 private:
  struct Callbacks;
  friend int judge_in_handshake(x509_store_ctx_st* shown, void*);

  Status start();
  Status read_records(Bytes& plain);
  Status write_records(ByteView plain);
  Status judge(const Credentials& credentials, x509_st* certificate, stack_st_X509* chain,
               std::optional<time_t> now);
  Status outcome_of(int result);
  Status lacks_tls(const std::string& reason);

  const std::shared_ptr<const Keyring> keyring_;
  const Side side_;
  const std::string other_;
  const ChannelOptions options_;
  const Deadline began_ = Clock::now();
  // Generations of the keyring: that of `credentials_`, and that by which the other side was last judged.
  const uint64_t first_generation_;
  uint64_t generation_;
  const std::shared_ptr<const Credentials> credentials_;
  Owned<ssl_st> ssl_;
  ByteView input_;  // what OpenSSL has not read yet, during `decrypt`
  Bytes output_;
  Status failure_;
  Peer peer_;
  bool has_heard_ = false;
  bool is_established_ = false;
  bool other_lacks_tls_ = false;
  bool has_peer_ended_ = false;
  uint64_t records_of_key_ = 0;
  int idle_messages_ = 0;  // of TLS itself, since the last bytes of plain text
};

// The refusal of somebody who has a client's key, and poses as a node.
Status showed_client_key(const std::string& other);

}  // namespace dqlite::raft::tls
