#include "vfs/access/lease_protocol.h"

#include <algorithm>

#include "codec/read_lease.h"

namespace dqlite::vfs {
namespace {

Status base_has_changed(std::string_view name) {
  return {Code::kNotCommitted,
          "transaction not committed: it lost the write lock, and " + std::string(name) +
              " has changed since then; retry the transaction. The write lock is lost after a failover or a "
              "leadership transfer (dqlite_transfer), if the process that runs the node exits, if this "
              "process does not respond for 2 s, or if a transaction on a follower is idle for "
              "the time set by idle= in the URI"};
}

}  // namespace

void CommitRetry::describe(codec::sharing::Commit& request) const {
  request.sent_term = earlier_.term;
  request.sent_after = earlier_.after;
}

void CommitRetry::sent(const codec::sharing::Grant& grant) {
  if (!may_be_committed()) sent_.after = grant.applied;
  sent_.term = std::max(sent_.term, grant.term);
}

std::optional<Status> CommitRetry::finish(const CommitAttempt& attempt, bool has_time) {
  using Delivery = CommitAttempt::Delivery;
  const bool is_retry = earlier_.term != 0;
  const Code code = attempt.status.code();
  // A local failure says nothing about an earlier attempt.
  if (attempt.delivery == Delivery::kUnreadable && !is_retry) return attempt.status;
  if (attempt.delivery == Delivery::kReplied) {
    if (code == Code::kBusy) {
      sent_ = earlier_;
    } else if (code != Code::kUnknown || is_retry || !has_time) {
      return attempt.status;
    }
  }
  earlier_ = sent_;
  return std::nullopt;
}

Status CommitRetry::give_up(const std::string& reason) const {
  // The reason can be the server's refusal of the last attempt, which says nothing about the earlier attempts.
  const std::string not_committed = "transaction not committed: ";
  const std::string cause = reason.starts_with(not_committed) ? reason.substr(not_committed.size()) : reason;
  if (!may_be_committed()) return {Code::kNotCommitted, not_committed + cause};
  return {Code::kUnknown,
          "transaction outcome unknown: it was sent and may still be committed (last attempt: " + cause +
              "); before you retry, check inside BEGIN IMMEDIATE whether it was committed"};
}

// Half of the time is for the log. The other half is for the leader's answer, which is the only one if this node
// cannot apply the entry [G47].
OpenProposals::Step OpenProposals::add(uint64_t id, Clock::duration timeout, Deadline now) {
  const Open& open = open_[id] = {now + timeout / 2, now + timeout};
  return {Action::kAwaitLog, open.awaits_log_until};
}

// A proposal fits the leader's tip only after those that it depends on, so they are retried in their order.
OpenProposals::Step OpenProposals::next(uint64_t id, bool may_be_lost, Deadline now) {
  Open& open = open_.at(id);
  if (may_be_lost) open.awaits_log_until = Deadline::min();
  if (now < open.awaits_log_until) return {Action::kAwaitLog, open.awaits_log_until};
  const bool is_oldest = open_.begin()->first == id;
  return {is_oldest || now >= open.deadline ? Action::kRetry : Action::kAwaitOlder, open.deadline};
}

// As with a read lease, the client gives up a fifth for the clocks. A longer wait therefore needs a longer promise.
LockPromise promise_lock(Clock::duration waited) {
  // If shorter, fewer transactions end in time. If longer, a killed client blocks the other writers for longer.
  constexpr std::chrono::milliseconds kShortest{100};

  const Clock::duration kept_for = std::min<Clock::duration>(kShortest + waited / 4, codec::kReadLeaseTime);
  return {kept_for, (waited + kept_for) * 4 / 5};
}

Result<uint64_t> admit_commit(const codec::sharing::Commit& request,
                              std::span<const LeasedDatabase> databases, Outcomes& outcomes,
                              uint64_t write_term, bool is_in_failover_grace) {
  const auto has_changed = [&](const LeasedDatabase& database) {
    return database.newest_index > request.sent_after;
  };
  Result<uint64_t> earlier = Status::unexplained(Code::kNotFound);
  if (request.sent_term != 0 && std::ranges::any_of(databases, has_changed))
    earlier = outcomes.find(request.name, request.sent_after);
  if (earlier) return earlier;
  // Only a leader that is at least as new as the earlier attempt knows that this was not committed [G46].
  for (const LeasedDatabase& database : databases) {
    if (database.lease_term != write_term || write_term < request.sent_term) return leader_changed();
  }
  if (earlier.status().code() != Code::kNotFound) return earlier;
  for (const LeasedDatabase& database : databases) {
    if (database.base_is_tip) continue;
    // During the grace period the transaction that this one depends on may still arrive.
    const Status refusal = base_has_changed(database.name);
    return is_in_failover_grace ? Status(Code::kBusy, refusal.message()) : refusal;
  }
  return uint64_t{0};
}

// A transaction that a deposed leader has refused may still fit the tip of the next leader.
Status reply_to_commit(const Status& outcome, bool has_changes, bool is_deposed) {
  const bool is_refused = outcome.code() == Code::kNotCommitted || (!outcome && !has_changes);
  return is_refused && is_deposed ? Status(Code::kBusy, outcome.message()) : outcome;
}

}  // namespace dqlite::vfs
