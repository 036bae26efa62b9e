// A leader's side of the read leases in one term (README.md): who gets a lease, and which COMMITs may return.
//
// Pure: the caller passes the time. One thread at a time.
#pragma once

#include <deque>
#include <map>
#include <optional>
#include <utility>
#include <vector>

#include "codec/read_lease.h"
#include "raft/core/configuration.h"
#include "raft/core/message.h"

namespace dqlite::raft {

class LeaseGrantor {
 public:
  // A member that trails the leader's databases by more than this gets no lease. Less would exclude busy members.
  static constexpr std::chrono::milliseconds kLongestLag{200};
  // A holder that has lagged gets no lease for this long, or it would delay the COMMITs again and again.
  static constexpr std::chrono::seconds kLagPenalty{5};
  // A member is too far away if its round trip exceeds twice that of the majority by more than this.
  static constexpr std::chrono::milliseconds kDistanceMargin{3};
  // A distance is the shortest round trip of this period, so that load does not count as distance.
  static constexpr std::chrono::seconds kDistancePeriod{5};
  static constexpr size_t kFewestRoundTrips = 4;  // with fewer, a distance is unknown

  // `members` is the newest configuration at the election.
  LeaseGrantor(NodeId self, Configuration members, Deadline elected_at)
      : self_(self),
        elected_with_(std::move(members)),
        older_leases_end_at_(elected_at + codec::kReadLeaseTime) {}

  // Returns nothing if the report needs no reply. After kGranted the member is a holder, and the caller begins the ReadIndex round
  // for the reply. `may_hold`: see Core::may_hold_lease.
  std::optional<LeaseVerdict> handle(NodeId from, const LeaseReport& report, bool may_hold, Deadline now);
  void note_round_trip(NodeId id, Clock::duration round_trip, Deadline now);
  // Judges the lag and the distance of each member. `applied` is the leader's own index.
  void tick(const Configuration& members, Index applied, Deadline now);
  // Ends the leases and subscriptions whose time is over.
  void expire(Deadline now);

  // True while a lease of an earlier leader may be valid.
  [[nodiscard]] bool has_older_leases() const { return has_older_leases_; }
  [[nodiscard]] std::vector<NodeId> holders() const;
  [[nodiscard]] bool has_subscribers() const;
  // True if the member has lately been refused a lease because of its distance.
  [[nodiscard]] bool is_refused_as_too_far(NodeId id, Deadline now) const;

  // Returns the highest index up to `commit` that this term's holders have applied, except for `writer` and the leader.
  [[nodiscard]] Index released_for(NodeId writer, Index commit) const;
  // Returns the replies that tell subscribers of further entries. `limit`: the leader has applied it, and no older lease lacks it.
  std::vector<std::pair<NodeId, LeaseReply>> take_releases(Index limit);

 private:
  // What one start of a member has reported. `expire` sets the first two times to zero when they are over.
  struct Reported {
    uint64_t boot = 0;
    uint64_t sequence = 0;
    Index applied = 0;
    Deadline holds_until{};
    Deadline subscribed_until{};
    Deadline refused_until{};
    Deadline too_far_until{};
    Index released = 0;  // as last told
  };
  struct Follower {
    Reported reported;
    // From then on, no lease is valid that this member has confirmed for an older leader. Unset until it reports.
    std::optional<Deadline> older_leases_end_at;
    std::deque<std::pair<Deadline, Clock::duration>> round_trips;
    bool is_too_far = false;
  };

  [[nodiscard]] bool have_older_leases_ended(Deadline now) const;
  [[nodiscard]] std::optional<Clock::duration> distance_of(NodeId id) const;
  [[nodiscard]] std::optional<Clock::duration> majority_distance(const Configuration& members) const;

  const NodeId self_;
  const Configuration elected_with_;
  const Deadline older_leases_end_at_;
  bool has_older_leases_ = true;
  std::map<NodeId, Follower> members_;              // the leader is one of them
  std::deque<std::pair<Deadline, Index>> applied_;  // the leader's index at the last ticks
  Index lag_limit_ = 0;                             // a member below this index lags
};

}  // namespace dqlite::raft
