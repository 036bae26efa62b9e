// Brings a member back that remove_after has removed: asks the leader for a new id, and stores it.
//
// The node keeps its instance, Raft log, term and vote, so it cannot vote twice in a term, and it catches up like any
// member that was away. One write of the identity switches the id. After a crash before that write, the node asks again and
// gets the same id. Only the leader knows why a member was removed (raft/membership/replicas.h). A refused request is
// repeated, because the cause may pass.
//
// Loop thread; the write goes to the reader.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <utility>

#include "codec/base/net/address.h"
#include "raft/loop/event_loop.h"
#include "raft/membership/handshake_policy.h"
#include "raft/net/exchange.h"

namespace dqlite::raft {

class Rejoiner {
 public:
  struct Parts {
    IdentityFile& file;
    EventLoop& loop;
    JobQueue& reader;
    net::Context& context;
    const HandshakePolicy& handshake;
    std::function<base::Addresses()> targets;
    std::function<void()> refused;
    std::function<void(NodeId)> readmitted;  // the new id is durable
  };

  explicit Rejoiner(Parts parts) : parts_(std::move(parts)) {}

  // Called while the node wants to rejoin.
  void tick();
  void stop() { exchange_.reset(); }

 private:
  void ask();
  void handle_reply(const Result<net::JoinReply>& reply);
  void report_refusal(const std::string& reason);
  void store(NodeId id);

  const Parts parts_;
  std::unique_ptr<net::JoinExchange> exchange_;
  std::optional<base::Address> leader_;  // from a redirect; asked next
  std::string refusal_;                  // the last one that was logged
  size_t attempts_ = 0;
  uint64_t next_at_ms_ = 0;
  bool is_storing_ = false;
};

}  // namespace dqlite::raft
