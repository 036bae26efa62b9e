// Finds out who is at an address, by a hello and its answer on a connection of its own. A node without a
// cluster may also be asked about founding one; nothing else changes on the other side.
//
// Loop thread only. `done` is called exactly once, never from inside `ask`, unless the probes are cancelled
// before.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <vector>

#include "raft/net/connection.h"
#include "raft/net/founding_message.h"
#include "raft/net/wire.h"

namespace dqlite::raft::net {

struct ProbeAnswer {
  Hello hello;
  std::optional<FoundingReply> reply;  // from a node without a cluster that knows the question
};

class Probes {
 public:
  using Done = std::function<void(const Result<ProbeAnswer>&)>;

  // `timeout_ms`: how long an answer may take.
  explicit Probes(Context& context, uint64_t timeout_ms = 2000);
  ~Probes();

  // `choice`: see Connection::connect.
  void ask(const Address& address, unsigned choice, const Hello& hello,
           std::optional<FoundingRequest> question, Done done);
  void cancel();
  // Cancels the probes that have no connection yet.
  void cancel_unreached();
  // True if something accepts connections at the address and has not answered yet.
  [[nodiscard]] bool awaits(const Address& address) const;
  // Gives up probes that have waited for too long.
  void tick();

 private:
  class Probe;

  Context& context_;
  const uint64_t timeout_ms_;
  std::vector<std::unique_ptr<Probe>> probes_;
};

}  // namespace dqlite::raft::net
