// Decides when a client keeps, renews and releases its lease on the write lock of one database.
//
// This is a pure state machine. It has no clock, link, mutex or thread: it is given events and the time, and returns the
// messages to send. Lease runs it over a socket, and the simulator runs it in virtual time.
//
// A guest's lease covers one transaction. A follower's covers a *round*: one transaction for each writer that was
// waiting there when the lease was granted, as long as they commit by proposals (follower_tip.h) or change nothing.
//
//   idle        Nobody has asked for the lease, or it has ended.
//   connecting  A writer has asked for it, and it has no link.
//   requested   Acquire was sent. From here on it has a link and sends heartbeats, or the server would revoke it.
//   granted     A transaction may be sent as pages.
//   in round    The leader's tip was adopted, so transactions may also be sent as proposals.
//
//   event               idle        connecting  requested   granted     in round
//   ------------------  ----------  ----------  ----------  ----------  ----------
//   begin_wait          connecting  connecting  requested   granted     in round
//   handle_request      -           requested   -           -           -
//   handle_waiting      -           -           requested   -           -
//   handle_grant        -           -           granted     -           -
//   handle_link_lost    idle        connecting  connecting  connecting  connecting
//   begin_round         idle        connecting  requested   in round    in round
//   propose, continued  -           -           -           -           in round
//   propose, last       -           -           -           -           idle
//   pass_on, continued  idle        idle        idle        idle        in round
//   pass_on, last       idle        idle        idle        idle        idle
//   tick, unwanted      idle        idle        idle        idle        idle
//   tick, inactive      idle        connecting  requested   idle        idle
//   end                 idle        idle        idle        idle        idle
//
// "-" fails a check. Before its grant, a lease counts as wanted for `lease_linger` after the last wait.
// tests/vfs/access/lease_state_test.cc walks every cell.
//
// In each phase the lease is *pending*, and serves whoever has the local write lock, or *claimed* by one transaction.
// Losing it affects liveness only: the transaction acquires a new lease at COMMIT, and succeeds if nobody has written in
// between (lease_protocol.h). The client learns of a loss late, so only `holds` is certain.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>

#include "codec/base/check.h"
#include "codec/sharing.h"
#include "vfs/lock/lock_timings.h"

namespace dqlite::vfs {

enum class LeasePhase : uint8_t { kIdle, kConnecting, kRequested, kGranted, kInRound };

// Identifies the content of a database.
struct TipDigest {
  uint64_t checksum = 0;
  uint32_t page_count = 0;
  bool operator==(const TipDigest&) const = default;
};

class LeaseState {
 public:
  using Grant = codec::sharing::Grant;

  enum class LinkAction : uint8_t {
    kKeep,
    kRelease,  // send Release; the link may then serve another lease
    kClose,    // a Grant may still arrive on the link, so it must not be used again
  };
  struct Output {
    std::optional<codec::sharing::Heartbeat> heartbeat{};
    LinkAction link = LinkAction::kKeep;
  };

  // `idle_timeout`: for how long a transaction without a timeout of its own may be inactive. A guest has none, because
  // its heartbeats inform the host, which knows whether the node is a follower.
  LeaseState(const LockTimings& timings, Checks& checks, std::optional<Clock::duration> idle_timeout)
      : timings_(timings), checks_(checks), idle_timeout_(idle_timeout) {}

  // --- the writer that waits for the lease ---
  // Returns when the wait should end: at `deadline`, but for a new request not before `first_reply`.
  Deadline begin_wait(Deadline deadline, Deadline now);
  void end_wait(Deadline now);
  // Called when the tip is that of `adopted`. Has no effect if that is not `unadopted_tip` any more.
  void begin_round(const Grant& adopted, size_t transactions);

  // --- the link ---
  // `sent_at` is before the request was sent, on the clock of `holds`, which must run during suspend.
  void handle_request(Deadline sent_at, Deadline now);
  void handle_waiting(Deadline now);
  // Has no effect if it throws.
  void handle_grant(Grant grant, Deadline now);
  // Also called when the server has refused the request.
  void handle_link_lost();

  // --- the transaction ---
  void claim();
  // Undoes `claim`. The lease is kept until `wanted_until` even if the local lock is free.
  void unclaim(Deadline wanted_until);
  void touch() { use_.was_active = true; }
  // 0 selects the constructor's timeout.
  void set_idle_timeout(uint32_t idle_ms) { use_.idle_ms = idle_ms; }
  // Called when it has released WRITE without changes. Its COMMIT may still follow.
  void finish(Deadline now) { use_.wanted_until = now + timings_.lease_linger; }
  // Tells the server that the transaction is a guest's, and outlives this process.
  [[nodiscard]] Output pass_to_guest();
  // Called for each proposal. The result follows the proposal on the link.
  [[nodiscard]] Output propose(const TipDigest& after, bool has_next_writer, Deadline now);
  // Called for a transaction that has ended, and sends neither a proposal nor a COMMIT.
  [[nodiscard]] Output pass_on(bool has_next_writer, Deadline now);
  // True if the lock is certainly still held at the server, and `base` is the tip there. A proposal that has timed out is missing
  // on this process's tip, although the leader may have it.
  [[nodiscard]] bool holds(const TipDigest& base, Deadline boot_now) const {
    return boot_now < request_.held_until && base == request_.tip;
  }
  // Called before such a proposal is taken off, because the content before it may equal that after a later one [G70].
  void end_promise() { request_.held_until = Deadline::min(); }
  // These two are what `holds` compares.
  [[nodiscard]] Deadline held_until() const { return request_.held_until; }
  [[nodiscard]] TipDigest tip() const { return request_.tip; }

  // --- time ---
  // Returns a heartbeat if one is due. A writer that waits calls this instead of `tick`.
  [[nodiscard]] Output heartbeat(Deadline now);
  // Does the same, but ends the lease if nobody wants it [G23], or if its transaction has been inactive for the idle
  // timeout. `has_writer`: true if the local write lock has a holder.
  [[nodiscard]] Output tick(bool has_writer, Deadline now);
  // The result is ignored if a COMMIT takes the link over, because the COMMIT releases the lease.
  Output end();

  [[nodiscard]] LeasePhase phase() const { return phase_; }
  // Returns the grant without its proposals. Its `lease` is 0 unless the phase is granted or in round.
  [[nodiscard]] Grant grant() const { return request_.grant; }
  // Returns the whole grant if a round can begin with it, and otherwise null.
  [[nodiscard]] std::shared_ptr<const Grant> unadopted_tip() const { return request_.unadopted_tip; }
  // True if a proposal was sent since the last request, and the lease has not ended. It may have lost its link.
  [[nodiscard]] bool has_proposed() const { return phase_ != LeasePhase::kIdle && proposal_count_ != 0; }
  [[nodiscard]] bool is_wanted(bool has_writer, Deadline now) const;
  [[nodiscard]] bool is_server_silent(Deadline now) const;
  [[nodiscard]] Deadline asked_at() const { return asked_at_; }
  [[nodiscard]] Deadline granted_at() const { return granted_at_; }
  // Returns the result of `begin_wait` until `end_wait`, and otherwise Deadline::min().
  [[nodiscard]] Deadline awaited_until() const { return awaited_until_; }

 private:
  // What belongs to one Acquire, and ends with its link.
  struct Request {
    Deadline heard_at{};
    Deadline heartbeat_at{};
    Grant grant{};
    std::shared_ptr<const Grant> unadopted_tip{};
    Deadline sent_at{};
    Deadline held_until = Deadline::min();
    TipDigest tip{};               // the server's, with this lease's proposals
    size_t transactions_left = 0;  // of the round
    bool is_for_guest = false;     // true if the server was told so
  };
  // What belongs to the present transaction.
  struct Use {
    bool is_claimed = false;
    Deadline wanted_until = Deadline::min();
    uint32_t idle_ms = 0;
    bool was_active = false;  // since the last heartbeat
  };

  [[nodiscard]] bool has_link() const { return phase_ >= LeasePhase::kRequested; }
  [[nodiscard]] bool is_granted() const { return phase_ >= LeasePhase::kGranted; }
  [[nodiscard]] bool is_inactive(Deadline now) const;
  bool change(LeasePhase to);

  const LockTimings& timings_;
  Checks& checks_;
  const std::optional<Clock::duration> idle_timeout_;
  LeasePhase phase_ = LeasePhase::kIdle;
  Request request_;
  Use use_;
  size_t proposal_count_ = 0;
  Deadline asked_at_;
  Deadline granted_at_;
  Deadline used_at_;  // when a writer last waited for the lease, or was seen to be active under it
  Deadline awaited_until_ = Deadline::min();
};

}  // namespace dqlite::vfs
