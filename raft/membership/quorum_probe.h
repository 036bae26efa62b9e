// Finds out whether the voters that answer could still elect a leader. A member must know that before it
// leaves its cluster (raft/recovery/force_new_cluster.h).
//
// A voter counts as answering if it is connected, in either direction, and something arrived lately. It also
// does if it refused this member's hello: whatever the reason is, it runs. A voter that hangs or cannot be
// reached does not answer. All members are tried at once and several times; the probe ends early with the
// first sign of a leader or of a majority. Loop thread.
#pragma once

#include <functional>
#include <vector>

#include "raft/core/core.h"
#include "raft/membership/handshake_policy.h"
#include "raft/net/network.h"

namespace dqlite::raft {

class QuorumProbe {
 public:
  // Outcome of a probe. Ok: no majority answers; otherwise the reason why this member must stay.
  using Done = std::function<void(const Status& refusal)>;

  QuorumProbe(const Core& core, net::Network& network, const HandshakePolicy& handshake, int election_ticks)
      : core_(core), network_(network), handshake_(handshake), election_ticks_(election_ticks) {}

  // Begins a probe, or joins the one under way.
  void begin(Done done);
  void tick();
  void fail_all(const Status& reason) { finish(reason); }

 private:
  void wake_all();
  [[nodiscard]] bool answers(const Member& member) const;
  // Ok while the members that answer could not continue without this member's consent.
  [[nodiscard]] Status judge() const;
  [[nodiscard]] Status judge_leader() const;
  [[nodiscard]] Status judge_voters(const Configuration& configuration) const;
  void finish(const Status& refusal);

  const Core& core_;
  net::Network& network_;
  const HandshakePolicy& handshake_;
  const int election_ticks_;
  int ticks_ = 0;
  std::vector<Done> waiting_;
};

}  // namespace dqlite::raft
