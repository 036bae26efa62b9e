// The bytes of a connected socket, in plain text or through a cipher, for threads that may block.
//
// The socket stays its owner's, who passes it to each call. No call raises SIGPIPE. One thread at a time.
#pragma once

#include <sys/types.h>

#include <chrono>
#include <cstdint>
#include <functional>
#include <memory>
#include <span>
#include <string>
#include <vector>

#include "codec/base/clock.h"
#include "codec/base/status.h"

namespace dqlite::base {

// How often a thread that waits for a socket checks whether the program has closed it, because that does not end the wait [G43].
constexpr std::chrono::seconds kLostSocketInterval{1};

// The encryption of one connection. raft/tls/secure_channel.h implements it. Every failure is final.
class Cipher {
 public:
  virtual ~Cipher() = default;
  // Takes bytes from the network, and appends what they say. Before a failure it may append something, too.
  virtual Status decrypt(std::span<const uint8_t> wire, std::vector<uint8_t>& plain) = 0;
  // Appends what must go to the network: the cipher's own messages, and then `plain`.
  virtual Status encrypt(std::span<const uint8_t> plain, std::vector<uint8_t>& wire) = 0;
  // Fails if the other side's key was revoked. The two calls above check this, too.
  virtual Status check_peer() = 0;
  // True if the connection depends on a key that may be revoked soon, and a new connection would not.
  // The caller should then reconnect between two requests.
  [[nodiscard]] virtual bool is_outdated() const = 0;
};

// Waits for the `events` of poll(). False: `deadline` came first.
bool wait_for_socket(int socket, short events, Deadline deadline);

class SocketStream {
 public:
  SocketStream() = default;
  explicit SocketStream(std::unique_ptr<Cipher> cipher) : cipher_(std::move(cipher)) {}

  [[nodiscard]] bool is_encrypted() const { return cipher_ != nullptr; }
  [[nodiscard]] bool is_outdated() const { return cipher_ != nullptr && cipher_->is_outdated(); }
  // Why the cipher has failed, or ok. The calls below report that as EPROTO.
  [[nodiscard]] const Status& failure() const { return failure_; }
  // Returns the text for an errno of the calls below.
  [[nodiscard]] std::string reason_of(int error) const;

  // True if `receive` has bytes or a failure to report although the socket may have nothing.
  bool has_input();
  // Waits until `receive` is worth a call. False: `deadline` came first.
  bool wait_for_input(int socket, Deadline deadline);
  // Behaves as recv(). A part of an encrypted record is EAGAIN, whatever `flags` says.
  ssize_t receive(int socket, std::span<uint8_t> out, int flags);
  // Sends all bytes, and calls `wait` whenever the socket is full. Returns 0 or an errno: ETIMEDOUT if `wait`
  // returned false.
  int send(int socket, std::span<const uint8_t> bytes, const std::function<bool()>& wait);

 private:
  std::unique_ptr<Cipher> cipher_;
  Status failure_;
  std::vector<uint8_t> plain_;  // decrypted, and unread from `taken_` on
  size_t taken_ = 0;
};

}  // namespace dqlite::base
