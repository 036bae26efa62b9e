// A stream socket that carries the messages of codec/sharing.h: a Unix socket between a guest and its host,
// or TCP between a follower and the leader, which may be encrypted.
//
// One thread at a time, but for what says otherwise. Calls block until their deadline at most. After any
// failure but the kTimeout of `receive` the link is broken for good.
#pragma once

#include <memory>
#include <span>
#include <vector>

#include "codec/base/clock.h"
#include "codec/base/net/socket_stream.h"
#include "codec/sharing.h"
#include "vfs/link/held_descriptor.h"

namespace dqlite::vfs {

namespace sharing = codec::sharing;

class Link : public std::enable_shared_from_this<Link> {
 public:
  // The connecting side. The hello goes out with the first message.
  Link(HeldDescriptor socket, const sharing::Hello& hello, base::SocketStream stream = {});
  // The accepting side. `first_bytes`: what was read from the socket already.
  Link(HeldDescriptor socket, Bytes first_bytes, base::SocketStream stream = {});

  // Keeps a message for the next `flush`.
  void queue(const auto& message) { sharing::append_frame(output_, message); }
  [[nodiscard]] bool has_output() const { return !output_.empty(); }
  // Sends what is queued. After a failure the last message has not arrived, and never will.
  Status flush(Deadline deadline, std::span<const int> descriptors = {});
  Status send(const auto& message, Deadline deadline) {
    queue(message);
    return flush(deadline);
  }

  Result<sharing::Hello> receive_hello(Deadline deadline);
  // Returns the next frame, which is valid until the next call. What has arrived is returned even after
  // `deadline`.
  Result<sharing::Frame> receive(Deadline deadline);
  // Returns the descriptors that have arrived.
  std::vector<HeldDescriptor> take_descriptors();
  // When the last bytes were read.
  [[nodiscard]] Deadline last_heard() const { return last_heard_; }
  [[nodiscard]] bool is_broken() const { return is_broken_; }
  // See base::Cipher::is_outdated.
  [[nodiscard]] bool is_outdated() const { return stream_.is_outdated(); }

  // --- any thread ---
  // Ends the link for both sides, and wakes whoever waits on it.
  void shut_down();
  // Waits until the link has ended. False: it has not by `deadline`.
  bool wait_ended(Deadline deadline);

  uint64_t peer = 0;  // Dialer::peer when it was dialled

 private:
  Status fill(size_t size, Deadline deadline);
  Status read_some();
  ssize_t receive_with_descriptors(std::span<uint8_t> out);
  bool wait(short events, Deadline deadline);
  Status broken(const std::string& reason);

  HeldDescriptor socket_;
  base::SocketStream stream_;
  Bytes output_;
  Bytes input_;  // unread in [begin_, end_)
  size_t begin_ = 0;
  size_t end_ = 0;
  std::vector<HeldDescriptor> descriptors_;
  Deadline last_heard_ = Clock::now();
  bool is_broken_ = false;
};

}  // namespace dqlite::vfs
