// A connection to another node, as a client of it: sends a request, and waits for the answer.
//
// Speaks the protocol of Canonical's dqlite. Blocking; one thread at a time. The connection is unusable after a
// failure, except for a FAILURE message, in which the node itself refuses a request.
#pragma once

#include <unistd.h>

#include <optional>
#include <string>

#include "codec/base/clock.h"
#include "codec/base/threads/worker.h"
#include "codec/client_response.h"
#include "extension/client/secure_connector.h"

namespace dqlite::extension {

class RemoteNode {
 public:
  // `timeout` limits the connection attempt, over all addresses of the host, and then each wait for further
  // bytes. A whole answer has no time limit, since the node may work on it for long. The node's user is known only from its first
  // answer on, so the first request must contain no data, unless `check_user` has succeeded.
  static Result<RemoteNode> connect(const std::string& address, const raft::tls::Security& security,
                                    Clock::duration timeout, Cancel is_cancelled = {},
                                    PacketSize packets = PacketSize::kNormal);
  // Takes ownership of a socket that is connected already.
  static Result<RemoteNode> over(OpenedSocket socket, const std::string& name, Clock::duration timeout,
                                 Cancel is_cancelled = {});
  RemoteNode(RemoteNode&& other) noexcept = default;
  RemoteNode& operator=(RemoteNode&&) = delete;
  ~RemoteNode();

  void set_timeout(Clock::duration timeout) { timeout_ = timeout; }
  [[nodiscard]] const std::string& name() const { return name_; }

  // Returns ok if requests may contain data from now on. Takes a round trip only if a node on this machine is slow to accept the
  // connection.
  Status check_user();

  // Sends a request and returns the body of the answer, which is valid until the next call. A FAILURE message
  // is returned as kRefused, and `failure_code` has its code.
  Result<ByteView> ask(const codec::ClientRequest& request, codec::ResponseType expected);
  // Like `ask`, but sends `next` in the same write, which saves a round trip. `receive` then returns the answer to `next`. The
  // node takes `next` even if this call fails.
  Result<ByteView> ask_and_send(const codec::ClientRequest& request, codec::ResponseType expected,
                                const codec::ClientRequest& next);
  // Sends a request whose answer is too long for memory. Returns the length of the body, which
  // `receive_part` then reads.
  Result<uint64_t> ask_for_parts(const codec::ClientRequest& request, codec::ResponseType expected);
  Status receive_part(Bytes& out, uint64_t size) { return read(out, size); }
  // Receives the next message of an answer that has several.
  Result<ByteView> receive(codec::ResponseType expected);

  // The next four functions let a caller interrupt a request, and still learn its outcome.
  Status send_request(const codec::ClientRequest& request) { return send(codec::encode(request)); }
  // True if the next message has begun to arrive before `deadline`, or if the connection has ended.
  [[nodiscard]] bool await_message(Deadline deadline);
  // Asks the node to cancel the request. Its confirmation follows the answer, or replaces the rest of it. `receive` returns
  // the confirmation as `interrupted()`, and the connection stays usable.
  Status interrupt();
  // True from `interrupt` until the confirmation.
  [[nodiscard]] bool is_interrupting() const { return is_interrupting_; }

  // Returns the code of the newest FAILURE message; 0 if there was none.
  [[nodiscard]] uint64_t failure_code() const { return failure_code_; }

 private:
  RemoteNode(OpenedSocket socket, std::string name, Clock::duration timeout, Cancel is_cancelled)
      : descriptor_(std::move(socket.descriptor)),
        stream_(std::move(socket.stream)),
        name_(std::move(name)),
        timeout_(timeout),
        is_cancelled_(std::move(is_cancelled)) {}

  Status send(ByteView bytes);
  Result<uint64_t> receive_head(codec::ResponseType expected);
  Status read(Bytes& out, uint64_t size);
  Status wait_for(short events);
  [[nodiscard]] Status lost(int error) const;
  // Negative in a forked child: the connection is its parent's [G18].
  [[nodiscard]] int own_descriptor() const { return process_ == ::getpid() ? descriptor_.number() : -1; }

  vfs::HeldDescriptor descriptor_;
  base::SocketStream stream_;
  pid_t process_ = ::getpid();
  std::string name_;
  Clock::duration timeout_;
  Cancel is_cancelled_;
  Bytes body_;
  uint64_t failure_code_ = 0;
  std::optional<std::string> owners_directory_;  // set until the node's user has been checked
  Status trust_;                                 // the result of that check
  bool has_answered_ = false;
  bool is_interrupting_ = false;
};

}  // namespace dqlite::extension
