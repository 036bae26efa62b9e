// The rules that commit a transaction at most once, although its lease may end and its reply may be lost.
//
// A client that gets no reply sends the COMMIT again, with the same name and under a new lease. The write lock is
// exclusive, so the old lease has ended by then, and the leader can look the name up (vfs/commit/outcomes.h).
// For a transaction with changes, leases give liveness only. Its safety comes from the name, the term and the checksum of the base [G12, G46, G48].
//
// Both sides are pure: they do no I/O and read no clock. remote_commit.cc, follower_tip.cc and
// vfs/sharing/lease_session.cc run them over links, and the simulator runs them over its network.
#pragma once

#include <map>
#include <optional>
#include <span>
#include <string>
#include <string_view>

#include "codec/base/clock.h"
#include "codec/sharing.h"
#include "vfs/commit/outcomes.h"

namespace dqlite::vfs {

// --- the client ---

// What became of one attempt to send a COMMIT.
struct CommitAttempt {
  enum class Delivery : uint8_t {
    kNoLink,      // the lease or its link ended before the last byte was sent
    kUnreadable,  // the pages could not be read here; `status` says why
    kNoReply,
    kReplied,  // `status` is the server's
  };
  Delivery delivery = Delivery::kNoLink;
  Status status{};

  // True if an immediate retry would probably have the same result.
  [[nodiscard]] bool needs_pause() const {
    return delivery == Delivery::kUnreadable || delivery == Delivery::kReplied;
  }
};

// Decides after each attempt whether a COMMIT has ended, and remembers whether it may have taken effect.
class CommitRetry {
 public:
  // The arguments are those of sharing::Commit. They are not 0 if a guest has sent the transaction before.
  explicit CommitRetry(uint64_t sent_term = 0, uint64_t sent_after = 0)
      : earlier_{sent_term, sent_after}, sent_(earlier_) {}

  // Tells the server in `request` about earlier attempts.
  void describe(codec::sharing::Commit& request) const;
  // Called when the last byte of a COMMIT with changes was sent under `grant`.
  void sent(const codec::sharing::Grant& grant);
  // Returns the result of the COMMIT, or nothing if it should be sent again under a new lease.
  std::optional<Status> finish(const CommitAttempt& attempt, bool has_time);
  // Returns the result of a COMMIT that cannot be sent again: kUnknown or kNotCommitted.
  [[nodiscard]] Status give_up(const std::string& reason) const;
  [[nodiscard]] bool may_be_committed() const { return sent_.term != 0; }

 private:
  struct Sent {
    uint64_t term = 0;   // of the newest attempt that may have taken effect; 0: there is none
    uint64_t after = 0;  // all such attempts have a higher log index
  };

  Sent earlier_;  // without the present attempt
  Sent sent_;
};

// The proposals of one database that a follower has sent, and whose COMMITs have not returned. It decides what each
// COMMIT does while the Raft log has not committed its proposal.
class OpenProposals {
 public:
  enum class Action : uint8_t {
    kAwaitLog,
    kAwaitOlder,  // wait until another proposal is removed
    kRetry,       // ask the leader, with a CommitRetry
  };
  struct Step {
    Action action = Action::kAwaitLog;
    Deadline until{};  // the end of the wait, or of the retries
  };

  // Returns the first step. The IDs rise in the order of the tip.
  Step add(uint64_t id, Clock::duration timeout, Deadline now);
  // `may_be_lost`: true if the proposal was discarded here, or if its link has ended.
  Step next(uint64_t id, bool may_be_lost, Deadline now);
  void remove(uint64_t id) { open_.erase(id); }

 private:
  struct Open {
    Deadline awaits_log_until;
    Deadline deadline;
  };

  std::map<uint64_t, Open> open_;
};

// --- the leader ---

// What lets a client commit a transaction without changes, and send no COMMIT [A7]. The server cannot check that transaction, so it
// keeps the lock for a while even if the link ends.
struct LockPromise {
  Clock::duration kept_for{};  // by the server, from the grant
  Clock::duration held_for{};  // as the client may assume, from its request
};
// `waited`: the time from the arrival of the request to the grant.
LockPromise promise_lock(Clock::duration waited);

// One database of a COMMIT, while the leader holds its write lock for the client.
struct LeasedDatabase {
  std::string_view name;
  uint64_t lease_term = 0;
  uint64_t newest_index = 0;  // of its newest commit; only a retry needs it
  bool base_is_tip = false;   // true if the client computed its pages on the content of the tip
};

// Decides what a leader does with a COMMIT. Returns 0 if the leader proposes it, and the log index if an earlier
// attempt was committed. kBusy: this attempt has no effect, and the client may retry.
//
// If the request is a retry, no proposal of these databases may be pending. `write_term` must be read last, because a
// deposed leader discards proposals that the next leader may commit.
Result<uint64_t> admit_commit(const codec::sharing::Commit& request,
                              std::span<const LeasedDatabase> databases, Outcomes& outcomes,
                              uint64_t write_term, bool is_in_failover_grace);

// Returns the reply to a COMMIT that was admitted. `is_deposed`: the term of its lease has ended meanwhile.
Status reply_to_commit(const Status& outcome, bool has_changes, bool is_deposed);

inline Status leader_changed() {
  return {Code::kBusy, "the leader has changed"};
}

}  // namespace dqlite::vfs
