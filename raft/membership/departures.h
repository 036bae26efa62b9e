// Finds members that have left this cluster by a forced recovery, and keeps this node from leading alone beside them.
//
// A member that refuses this node's hello is asked who it is. Only that answer counts, which comes from the member's
// own address (HandshakePolicy::shows_departure). A departure is remembered over restarts, until the member is removed
// or is heard in this cluster again.
//
// Several voters need each other to lead, and are never stopped: the recovery may have been a mistake. The only voter
// needs nobody, so it is *fenced* while it knows of a departure and hears no other member that has the data.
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
#include "raft/loop/worker.h"
#include "raft/membership/handshake_policy.h"
#include "raft/net/network.h"
#include "raft/net/probe.h"

namespace dqlite::raft {

class Departures {
 public:
  struct Services {
    const Core& core;
    net::Network& network;
    EventLoop& loop;
    Worker& reader;
    Disk& disk;
    const HandshakePolicy& handshake;
    const std::string& directory;
    const std::function<void(const net::Address&, net::Probes::Done)>& identify;  // may be empty
    int retry_ticks;
  };

  Departures(const Services& services, std::vector<NodeId> stored)
      : services_(services), departed_(stored), stored_(std::move(stored)) {}

  void tick();
  [[nodiscard]] bool is_fenced() const { return !departed_.empty() && is_unsupported(); }
  // False while this node is fenced, or may be as soon as a member that has just refused it answers.
  [[nodiscard]] bool may_campaign() const;
  // Returns an empty text if no member has departed.
  [[nodiscard]] std::string warning() const;

 private:
  enum class Question : uint8_t { kFirst, kAnswered, kRepeated };

  [[nodiscard]] bool hears(const Member& member) const;
  [[nodiscard]] bool is_sole_voter() const;
  [[nodiscard]] bool is_unsupported() const;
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
