// A hello, at most one request and its answer, on a connection of its own. A new node asks to join in this way,
// and any node finds out who is at an address.
//
// Loop thread only. `done` is called exactly once, never from inside the constructor, unless the exchange is
// destroyed before.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "raft/net/connection.h"
#include "raft/net/wire.h"

namespace dqlite::raft::net {

template <typename Answer>
class Exchange : private ConnectionOwner {
 public:
  using Done = std::function<void(const Result<Answer>&)>;

  ~Exchange() override { close(); }

  [[nodiscard]] bool is_done() const { return !done_; }
  // True if the other side has accepted the connection.
  [[nodiscard]] bool is_reached() const { return is_reached_; }
  [[nodiscard]] const std::string& target() const { return target_; }

 protected:
  [[nodiscard]] const Hello& own_hello() const { return hello_; }
  // `choice`: see Connection::connect.
  Exchange(Context& context, const base::Address& address, unsigned choice, Hello hello, Done done)
      : context_(context),
        hello_(std::move(hello)),
        target_(address.text()),
        done_(std::move(done)),
        connection_(Connection::connect(context, *this, address, choice)) {}

  // Returns null once the exchange is done.
  [[nodiscard]] const Connection* current_connection() const { return connection_; }
  // Ends the exchange. A subclass calls this for each frame that it does not expect.
  void on_frame(Connection&, const Frame& frame) override {
    if (frame.type != FrameType::kRefusal)
      return finish(Status(Code::kCorrupt, target_ + ": received an unexpected message"));
    const Result<Refusal> refusal = decode<Refusal>(frame.body);
    finish(refusal ? refusal->reason.in(target_) : refusal.status());
  }
  void time_out() {
    const base::Address& address = connection_->remote_address();
    if (is_reached_) context_.mtu_probes.watch(address, uv_now(context_.loop));

    if (context_.mtu_probes.drops_large_packets(address))
      return finish(Status(Code::kTimeout, mtu_message(target_)));
    finish(Status(Code::kTimeout, target_ + " is not responding"));
  }
  // The callback may destroy this object, so it comes last.
  void finish(const Result<Answer>& answer) {
    close();
    if (const Done done = std::exchange(done_, nullptr)) done(answer);
  }

 private:
  void on_connected(Connection& connection) override {
    is_reached_ = true;
    connection.send(encode(hello_));
  }
  void on_closed(Connection&, const Status& why) override {
    connection_ = nullptr;
    finish(why);
  }
  void close() {
    if (connection_ != nullptr) connection_->close();
    connection_ = nullptr;
  }

  Context& context_;
  const Hello hello_;
  const std::string target_;
  Done done_;
  bool is_reached_ = false;
  Connection* connection_;
};

// Asks to join. A host that does not even accept the connection is given up sooner than `timeout_ms`, since its
// name may have another address. A replica does not ask another new node.
class JoinExchange final : public Exchange<JoinReply> {
 public:
  JoinExchange(Context& context, const base::Address& address, unsigned choice, const Hello& hello,
               JoinRequest request, uint64_t timeout_ms, Done done)
      : Exchange(context, address, choice, hello, std::move(done)),
        request_(std::move(request)),
        timeout_ms_(timeout_ms) {}

  void tick(uint64_t now_ms);

 private:
  void on_frame(Connection& connection, const Frame& frame) override;

  const JoinRequest request_;
  const uint64_t timeout_ms_;
};

// Finds out who is at an address, by a hello and its answer on a connection of its own. A node without a
// cluster may also be asked about founding one; nothing else changes on the other side.
//
// Loop thread only. `done` is called exactly once, never from inside `ask`, unless the probes are cancelled
// before.
struct ProbeAnswer {
  Hello hello;
  std::optional<FoundingReply> reply;  // from a node without a cluster, unless it is too old
};

class Probes {
 public:
  using Done = std::function<void(const Result<ProbeAnswer>&)>;

  // `timeout_ms`: how long an answer may take.
  explicit Probes(Context& context, uint64_t timeout_ms = 2000);
  ~Probes();

  // `choice`: see Connection::connect.
  void ask(const base::Address& address, unsigned choice, const Hello& hello,
           std::optional<FoundingRequest> question, Done done);
  void cancel();
  // Cancels the probes that have no connection yet.
  void cancel_unreached();
  // True if something accepts connections at the address and has not answered yet.
  [[nodiscard]] bool awaits(const base::Address& address) const;
  // Gives up probes that have waited for too long.
  void tick();

 private:
  class Probe;

  Context& context_;
  const uint64_t timeout_ms_;
  std::vector<std::unique_ptr<Probe>> probes_;
};

}  // namespace dqlite::raft::net
