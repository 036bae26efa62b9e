// Finds members that have left this cluster by a forced recovery. This node is *fenced* while it knows of one: it does
// not lead, because two clusters would acknowledge writes otherwise.
//
// This node probes a member that refuses its hello, and trusts only a reply from that member's address
// (HandshakePolicy::shows_departure). A departure is remembered over restarts, until the member is removed or is heard
// in this cluster again.
//
// Loop thread; the writes go to the reader, and are retried after a failure.
#pragma once

#include <functional>
#include <map>
#include <string>
#include <utility>
#include <vector>

#include "raft/core/core.h"
#include "raft/log/disk.h"
#include "raft/loop/event_loop.h"
#include "raft/loop/job_queue.h"
#include "raft/membership/handshake_policy.h"
#include "raft/net/exchange.h"
#include "raft/net/network.h"

namespace dqlite::raft {

class Departures {
 public:
  struct Services {
    const Core& core;
    net::Network& network;
    EventLoop& loop;
    JobQueue& reader;
    Disk& disk;
    const HandshakePolicy& handshake;
    const std::string& directory;
    const std::function<void(const base::Address&, net::Probes::Done)>& identify;  // may be empty
    int retry_ticks;
  };

  Departures(const Services& services, std::vector<NodeId> stored)
      : services_(services), departed_(stored), stored_(std::move(stored)) {}

  void tick();
  [[nodiscard]] bool is_fenced() const { return !departed_.empty(); }
  // False while this node is fenced. A sole voter also waits for the answer of a member that has just refused it.
  [[nodiscard]] bool may_campaign() const;
  // Returns an empty text if no member has departed.
  [[nodiscard]] std::string warning() const;

 private:
  enum class Question : uint8_t { kFirst, kAnswered, kRepeated };

  [[nodiscard]] bool is_sole_voter() const;
  void maybe_ask(const Member& member, bool may_repeat);
  void maybe_store();

  const Services services_;
  std::vector<NodeId> departed_;
  std::vector<NodeId> stored_;
  std::map<NodeId, Question> questions_;
  bool is_storing_ = false;
  int ticks_ = 0;
};

}  // namespace dqlite::raft
