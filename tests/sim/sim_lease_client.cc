#include "tests/sim/sim_lease_client.h"

#include <algorithm>
#include <utility>

#include "tests/sim/sim_process.h"

namespace dqlite::raft::sim {

namespace {

using Delivery = vfs::CommitAttempt::Delivery;

constexpr Micros kReplyTimeout = 300 * kMillisecond;  // the link counts as broken afterwards
constexpr Micros kAcquirePause = 20 * kMillisecond;
constexpr Micros kCatchUpTime = 150 * kMillisecond;
// A wait tests its condition again after an eighth of its age, within these limits.
constexpr Micros kShortestPoll = 200;
constexpr Micros kLongestPoll = 20 * kMillisecond;

}  // namespace

SimLeaseClient::SimLeaseClient(SimHost& host, const SimTransaction& transaction)
    : host_(host),
      world_(host.world),
      transaction_(transaction),
      deadline_(now() + transaction.timeout),
      generation_(host.is_up() ? host.process()->generation() : 0),
      acked_before_(host.world.checker.highest_acked()) {}

std::shared_ptr<SimLeaseClient> SimLeaseClient::begin(SimHost& host, const SimTransaction& transaction) {
  auto client = std::make_shared<SimLeaseClient>(host, transaction);
  client->pause(0, &SimLeaseClient::lock);
  return client;
}

SimProcess* SimLeaseClient::process() const {
  return host_.is_up() && host_.process()->generation() == generation_ ? host_.process() : nullptr;
}

void SimLeaseClient::wait(std::function<bool()> condition, Micros deadline, Step then, Micros waited) {
  if (!host_.is_paused() && (condition() || now() >= deadline)) return (this->*then)();
  const Micros poll = std::clamp(waited / 8, kShortestPoll, kLongestPoll);
  world_.timeline.after(poll,
                        [self = shared_from_this(), tested = std::move(condition), deadline, then, waited,
                         poll]() mutable { self->wait(std::move(tested), deadline, then, waited + poll); });
}

void SimLeaseClient::pause(Micros duration, Step then) {
  world_.timeline.after(duration,
                        [self = shared_from_this(), then] { self->wait([] { return true; }, 0, then); });
}

// --- the write lock ---

void SimLeaseClient::lock() {
  wait([this] { return process() == nullptr || has_lock(); }, deadline_, &SimLeaseClient::request_grant);
}

// Enters the queue if it does not get the lock.
bool SimLeaseClient::has_lock() {
  vfs::WriteLock& lock = process()->database().write_lock();
  if (lock.acquire(this, now_in(world_), false)) return true;
  lock.begin_wait(this, now_in(world_));
  return false;
}

void SimLeaseClient::unlock() {
  if (process() == nullptr) return;
  vfs::WriteLock& lock = process()->database().write_lock();
  lock.release(this, now_in(world_));
  if (const std::shared_ptr<SimLease> pending = process()->follower().pending) pending->maintain();
  if (process()->database().write_term() != 0) process()->request_iteration();  // for a queued session
}

void SimLeaseClient::request_grant() {
  if (process() == nullptr || process()->member() == nullptr || now() >= deadline_)
    return finish(retry_.give_up("timed out"));
  if (!has_lock()) return lock();
  const SimLeaseServer& server = process()->lease_server();
  term_ = process()->database().write_term();
  if (term_ != 0) cancel_lease();
  if (server.is_in_grace()) {
    unlock();
    return pause(kAcquirePause, &SimLeaseClient::lock);
  }
  if (server.has_overdue() && !process()->database().is_drained())
    return pause(kAcquirePause, &SimLeaseClient::request_grant);
  return term_ != 0 ? run() : request_lease();
}

void SimLeaseClient::request_lease() {
  std::shared_ptr<SimLease>& pending = process()->follower().pending;
  if (pending == nullptr)
    pending = std::make_shared<SimLease>(
        host_, sharing::Acquire{.takes_tip = host_.plan.is_older_version ? 0U : 1U});
  const auto is_answered = [this] {
    if (process() == nullptr || process()->database().write_term() != 0) return true;
    return process()->follower().pending == nullptr || process()->follower().pending->poll();
  };
  wait(is_answered, deadline_, &SimLeaseClient::catch_up);
}

// After a failure the adoption is tried again with each commit.
void SimLeaseClient::catch_up() {
  const std::shared_ptr<SimLease> lease = process() != nullptr ? process()->follower().pending : nullptr;
  if (lease == nullptr || !lease->is_granted()) return pause(0, &SimLeaseClient::request_grant);
  if (const auto tip = lease->state().unadopted_tip())
    process()->expect_entry(tip->applied + 2 * tip->proposals.size() + 64);
  const auto has_ended = [this, lease, tried_at = std::optional<Index>()]() mutable {
    if (process() == nullptr || process()->follower().pending != lease || !lease->is_granted() || !has_lock())
      return true;
    const Index index = process()->database().committed().index;
    if (index < lease->state().grant().newest || std::exchange(tried_at, index) == index) return false;
    if (adopt_tip()) lease_ = std::move(process()->follower().pending);
    return lease_ != nullptr;
  };
  wait(has_ended, micros_of(lease->state().granted_at().time_since_epoch()) + kCatchUpTime,
       &SimLeaseClient::claim);
}

bool SimLeaseClient::adopt_tip() {
  vfs::LeaseState& lease = process()->follower().pending->state();
  const std::shared_ptr<const sharing::Grant> tip = lease.unadopted_tip();
  if (tip == nullptr) return true;
  if (!process()->database().try_adopt(*tip)) return false;
  lease.begin_round(*tip, 1 + process()->database().write_lock().queue_size().waiting);
  return true;
}

// Asks again if the lease was of no use.
void SimLeaseClient::claim() {
  if (lease_ == nullptr) {
    if (process() != nullptr) cancel_lease();
    return pause(kAcquirePause, &SimLeaseClient::request_grant);
  }
  lease_->state().claim();
  lease_->is_active = transaction_.is_active;
  run();
}

void SimLeaseClient::cancel_lease() {
  if (const std::shared_ptr<SimLease> lease = std::move(process()->follower().pending)) lease->end();
}

void SimLeaseClient::run() {
  const bool is_unchanged = transaction_.kind == Kind::kUnchanged;
  if (is_unchanged) process()->reads().read();  // as each statement does, so the node asks for a read lease
  if (lease_ == nullptr) world_.unchanged.granted(term_, UnchangedChecker::kLeadersOwn);

  ran_at_ = now();
  base_ = process()->database().tip();
  change_ = {world_.checker.new_write(),
             {base_.checksum, (base_.checksum + (is_unchanged ? 0 : transaction_.step)) % kContents},
             transaction_.kind == Kind::kLarge,
             lease_ != nullptr};
  world_.trace.note(host_.number(), "transaction", change_.transaction, base_.checksum);
  pause(transaction_.think_time, &SimLeaseClient::commit);
}

// --- the COMMIT ---

void SimLeaseClient::commit() {
  if (before_commit) before_commit();
  deadline_ = now() + transaction_.timeout;
  change_.sent_at = now();
  if (transaction_.kind == Kind::kUnchanged) return commit_unchanged();
  if (transaction_.kind == Kind::kRollback) {
    if (is_confirmed_by_read_lease()) pass_lock_on();
    return finish(Status(Code::kNotCommitted, ""));
  }

  if (process() != nullptr) process()->reads().announce_commit();
  if (lease_ == nullptr) return commit_here();
  lease_->is_active = false;
  if (!send_proposal()) return commit_pages();
  wait([this] { return is_committed() || is_retry_due(); }, deadline_, &SimLeaseClient::retry_proposal);
}

void SimLeaseClient::commit_here() {
  const auto on_decided = [self = shared_from_this()](const Result<Index>& outcome) {
    self->reply_ = outcome;
  };
  if (process() == nullptr || !process()->lease_server().propose(change_, base_, term_, on_decided))
    return finish(Status(Code::kNotCommitted, ""));
  unlock();
  wait([this] { return reply_ || process() == nullptr; }, deadline_, &SimLeaseClient::handle_own_outcome);
}

void SimLeaseClient::handle_own_outcome() {
  finish(reply_ ? *reply_ : Status(Code::kUnknown, ""));
}

// Returns false, and keeps the lock, if the transaction has to be sent as pages.
bool SimLeaseClient::send_proposal() {
  vfs::LeaseState& lease = lease_->state();
  if (change_.is_large || !lease_->is_granted() || lease.phase() != vfs::LeasePhase::kInRound) return false;
  const sharing::Grant grant = lease.grant();
  SimDatabase& database = process()->database();
  const ProposalId id = world_.checker.new_write();
  const auto waiter = std::make_shared<vfs::ProposalWaiter>();
  const vfs::ProposalKey key = key_of(codec::transaction_name_of(change_.transaction), change_.update);
  if (!database.put_on_followers_tip(base_, grant.term, {id, key, nullptr, waiter})) return false;
  proposal_ = id;
  waiter_ = waiter;
  proposed_under_ = lease_;
  process()->follower().open.add(id, std::chrono::microseconds(transaction_.timeout), now_in(world_));
  retry_ = vfs::CommitRetry(grant.term, grant.applied);
  world_.trace.note(host_.number(), "proposal", change_.transaction, grant.term);
  link_ = lease_->link();
  link_->send([change = change_](SimLeaseServer& server, const SimLink::Handle& link) {
    server.propose_remote(link, change);
  });
  const bool has_next_writer = database.write_lock().queue_size().waiting != 0;
  lease_->send(lease.propose({.checksum = change_.update.after}, has_next_writer, now_in(world_)));
  hand_back_lease();
  unlock();
  return true;
}

void SimLeaseClient::hand_back_lease() {
  vfs::LeaseState& lease = lease_->state();
  if (lease.phase() != vfs::LeasePhase::kIdle && process()->follower().pending == nullptr) {
    lease.unclaim(now_in(world_));
    process()->follower().pending = lease_;
  } else {
    lease_->end();
  }
  lease_.reset();
}

bool SimLeaseClient::is_retry_due() {
  if (process() == nullptr) return true;
  const bool may_be_lost = !link_->is_open() || waiter_->decided.wait_until({});
  return process()->follower().open.next(proposal_, may_be_lost, now_in(world_)).action ==
         vfs::OpenProposals::Action::kRetry;
}

void SimLeaseClient::retry_proposal() {
  if (is_committed()) return finish(waiter_->mark.index);
  world_.counters[Count::kProposalsRetried]++;
  finish_attempt({Delivery::kNoLink});
}

// Earlier proposals of the lease are committed first.
void SimLeaseClient::commit_pages() {
  wait(
      [this] {
        return process() == nullptr || !lease_->state().has_proposed() || process()->database().is_drained();
      },
      deadline_ - transaction_.timeout / 2, &SimLeaseClient::send_pages);
}

void SimLeaseClient::send_pages() {
  unlock();
  attempt();
}

void SimLeaseClient::attempt() {
  if (!lease_->is_granted()) {
    lease_->end();
    return finish_attempt({Delivery::kNoLink});
  }
  const sharing::Grant grant = lease_->state().grant();
  applied_at_grant_ = grant.applied;
  link_ = lease_->take_link();
  sharing::Commit request{.name = codec::transaction_name_of(change_.transaction)};
  retry_.describe(request);
  retry_.sent(grant);
  change_.sent_at = now();
  world_.trace.note(host_.number(), "named commit", change_.transaction, grant.term);
  link_->send([request, change = change_](SimLeaseServer& server, const SimLink::Handle& link) {
    server.commit(link, request, change);
  });
  wait([this] { return link_->outcome || !link_->is_open(); }, now() + kReplyTimeout,
       &SimLeaseClient::handle_outcome);
}

void SimLeaseClient::handle_outcome() {
  reply_ = link_->outcome;
  if (!reply_) link_->close();
  if (reply_ && *reply_ && proposal_ != 0 && **reply_ <= applied_at_grant_)
    world_.counters[Count::kProposalsFound]++;
  finish_attempt({reply_ ? Delivery::kReplied : Delivery::kNoReply, reply_ ? reply_->status() : Status()});
}

void SimLeaseClient::finish_attempt(const vfs::CommitAttempt& attempt) {
  const std::optional<Status> outcome = retry_.finish(attempt, now() < deadline_);
  if (outcome) return finish(outcome->is_ok() && reply_ ? *reply_ : Result<Index>(*outcome));
  pause(attempt.needs_pause() ? kAcquirePause : 0, &SimLeaseClient::lease_again);
}

void SimLeaseClient::lease_again() {
  if (now() >= deadline_) return finish(retry_.give_up("timed out"));
  lease_ = std::make_shared<SimLease>(host_, sharing::Acquire{.is_again = 1});
  lease_->state().claim();
  wait([this] { return lease_->poll(); }, deadline_, &SimLeaseClient::attempt);
}

// The log overrules the leader's answer.
void SimLeaseClient::finish(Result<Index> outcome) {
  if (is_committed()) outcome = waiter_->mark.index;
  if (lease_ != nullptr) lease_->end();
  unlock();
  if (outcome && transaction_.kind == Kind::kUnchanged) return await_base();

  if (proposal_ != 0 && process() != nullptr) {
    if (!outcome) {
      if (const std::shared_ptr<SimLease> open = proposed_under_.lock()) open->state().end_promise();
      process()->database().discard(proposal_);
    }
    process()->follower().open.remove(proposal_);
  }
  outcome_ = outcome.status().code();
  const uint64_t write = change_.transaction;
  world_.trace.note(host_.number(), "outcome", write, static_cast<uint64_t>(outcome.status().code()));
  if (outcome) {
    index_ = *outcome;
    world_.counters[Count::kLeasedAcked]++;
    world_.checker.acked(write, index_);
    await_readers();
    if (index_ <= acked_before_)
      world_.checker.fail("write " + std::to_string(write) +
                          " precedes what was acknowledged before it began");
  } else if (outcome_ != Code::kUnknown && write != 0) {
    world_.counters[Count::kLeasedRefused]++;
    world_.checker.dropped(write);
  }
}

// Any process of the host does the waiting. After an early commit, only the release shows that the leader has applied the entry.
void SimLeaseClient::await_readers() {
  InvariantChecker& checker = world_.checker;
  if (!checker.may_be_early(index_)) checker.owe_on_leader(index_);
  if (!host_.is_up()) return;

  host_.process()->reads().await_readers(index_, [&checker, index = index_](bool is_released) {
    if (is_released) checker.owe_on_leader(index);
  });
}

// --- the COMMIT without changes ---

bool SimLeaseClient::is_confirmed_by_read_lease() {
  if (process() == nullptr) return false;

  SimDatabase& database = process()->database();
  const SimReads& reads = process()->reads();
  if (lease_ == nullptr)
    return reads.confirms(term_) && database.write_term() != 0 && database.write_lock().holder() == this;

  const vfs::LeaseState& lease = lease_->state();
  return reads.confirms(lease.grant().term) && lease.holds({.checksum = base_.checksum}, host_.boot_time());
}

void SimLeaseClient::commit_unchanged() {
  if (process() == nullptr) return finish(Status(Code::kNotCommitted, ""));

  if (is_confirmed_by_read_lease()) {
    const sharing::Grant grant =
        lease_ != nullptr ? lease_->state().grant() : sharing::Grant{UnchangedChecker::kLeadersOwn, term_};
    world_.trace.note(host_.number(), "shortcut", change_.transaction, grant.term);
    world_.counters[Count::kShortcutsTaken]++;
    world_.unchanged.check_holder(host_.number(), grant.term, grant.lease);
    pass_lock_on();
    return await_base();
  }

  world_.counters[Count::kShortcutsRefused]++;
  if (lease_ != nullptr) {
    lease_->is_active = false;
    return send_pages();
  }

  unlock();
  process()->confirm_leadership(
      term_, [self = shared_from_this()](const Result<Index>& outcome) { self->reply_ = outcome; });
  wait([this] { return reply_ || process() == nullptr; }, deadline_, &SimLeaseClient::handle_own_outcome);
}

void SimLeaseClient::pass_lock_on() {
  if (lease_ != nullptr) {
    const bool has_next_writer = process()->database().write_lock().queue_size().waiting != 0;
    lease_->is_active = false;
    lease_->send(lease_->state().pass_on(has_next_writer, now_in(world_)));
    if (lease_->state().phase() != vfs::LeasePhase::kIdle) world_.counters[Count::kRoundsContinued]++;
    hand_back_lease();
  }
  unlock();
}

void SimLeaseClient::await_base() {
  wait([this] { return process() == nullptr || !process()->database().is_undecided(base_); }, deadline_,
       &SimLeaseClient::await_release);
}

void SimLeaseClient::await_release() {
  const std::optional<Index> seen =
      process() != nullptr ? process()->database().index_of(base_) : std::nullopt;
  if (!seen) return finish(Status(Code::kNotCommitted, ""));

  index_ = *seen;
  const Index awaited = base_.is_proposed() ? process()->database().committed().index : base_.index;
  process()->reads().commit_unchanged(awaited,
                                      [self = shared_from_this()](bool) { self->is_released_ = true; });
  wait([this] { return is_released_ || process() == nullptr; }, UINT64_MAX,
       &SimLeaseClient::finish_unchanged);
}

void SimLeaseClient::finish_unchanged() {
  if (!is_released_) return finish(Status(Code::kNotCommitted, ""));

  outcome_ = Code::kOk;
  world_.trace.note(host_.number(), "unchanged", change_.transaction, index_);
  world_.counters[Count::kUnchangedAcked]++;
  world_.unchanged.returned({change_.transaction, ran_at_, base_.checksum, index_});
  world_.freshness.commit_returned(index_);
}

}  // namespace dqlite::raft::sim
