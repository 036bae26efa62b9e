#include "vfs/sqlite/exclusive_mode.h"

#include <thread>
#include <utility>

#include "codec/base/log/event_log.h"
#include "vfs/access/start_wait.h"
#include "vfs/sqlite/error_codes.h"
#include "vfs/sqlite/lock_client.h"
#include "vfs/sqlite/sqlite_vfs.h"

namespace dqlite::vfs {
namespace {

using ClaimAttempt = LockClaim::Attempt;
using ClaimOutcome = ClaimAttempt::Outcome;

// Only the pauses of a busy handler count toward the busy timeout, so they must be much longer than the requests between them.
constexpr int kPauseToRequestRatio = 4;
constexpr std::chrono::milliseconds kOutagePause{20};
// A wait without a limit is reported after this time. Migrators that start together usually wait less.
constexpr std::chrono::seconds kReportDelay{3};
constexpr std::chrono::milliseconds kPrintTimeout{200};

bool lacks_answer(const ClaimAttempt& attempt) {
  return attempt.outcome == ClaimOutcome::kPending || attempt.outcome == ClaimOutcome::kOutage;
}

// Only a holder on another machine is awaited without a limit. A local holder keeps the node running, and may be this thread.
bool depends_on_other_machines(const ClaimAttempt& attempt) {
  return attempt.outcome == ClaimOutcome::kHeldElsewhere || lacks_answer(attempt);
}

}  // namespace

void ExclusiveMode::set(bool is_on) {
  if (is_on == std::exchange(is_on_, is_on)) return;

  lacks_name_ = false;
  follows_loss_ = false;
}

int ExclusiveMode::before_snapshot(bool may_confirm, bool& has_taken) {
  if (!wants_lock()) return SQLITE_OK;

  // Without an answer, the fence still protects the writes.
  if (claim_ != nullptr && may_confirm && !claim_->is_valid()) (void)claim_->confirm();
  if (claim_ != nullptr && !claim_->is_lost()) return SQLITE_OK;

  // A lost claim stays until it is replaced, because its fence also refuses changes outside a transaction.
  const bool was_lost = claim_ != nullptr;
  if (const int rc = take_lock(codec::kReadUnconfirmed); rc != SQLITE_OK) return rc;

  follows_loss_ = follows_loss_ || was_lost;
  has_taken = claim_ != nullptr;
  return SQLITE_OK;
}

void ExclusiveMode::note_snapshot(const CommitMark& mark) {
  if (std::exchange(follows_loss_, false) && seen_ && !is_same_content(*seen_, mark)) {
    was_overtaken_ = true;
    if (claim_ != nullptr) claim_->release(LockClaim::kRequestTimeout);
  }
  if (claim_ != nullptr && claim_->is_valid()) seen_ = mark;
}

int ExclusiveMode::before_write() {
  if (was_overtaken_) {
    return handle_.fail(
        SQLITE_READONLY,
        formatted(
            "write refused: this connection has lost its exclusive lock of {} during a pause or an outage, "
            "and the database has changed since; reopen the connection",
            access_.write->name()));
  }
  if (!wants_lock() || claim_ != nullptr) return SQLITE_OK;
  return take_lock(codec::kNotCommitted);
}

// An outage must not be an SQLITE_BUSY, because the busy handler would repeat the whole wait again and again.
int ExclusiveMode::take_lock(int outage_code) {
  const std::string& database = access_.write->name();
  auto claim = std::make_unique<LockClaim>(
      access_, lock_name_for_database(database),
      formatted(
          "this connection has lost its exclusive lock of {} during a pause or an outage; retry the transaction",
          database));

  ClaimAttempt last = wait_in_busy_handler(*claim);
  if (depends_on_other_machines(last)) last = wait_without_limit(*claim, std::move(last));

  if (last.outcome == ClaimOutcome::kGranted) {
    claim_ = std::move(claim);
    return SQLITE_OK;
  }
  if (last.outcome == ClaimOutcome::kNoFreeName) {
    claim_.reset();
    lacks_name_ = true;
    warn(formatted(
        "PRAGMA locking_mode=EXCLUSIVE has no effect on {}: {}; remove the PRAGMA where it is not needed",
        database, last.cause.message()));
    return SQLITE_OK;
  }
  if (handle_.is_interrupted()) return handle_.fail_interrupted();

  // SQLite would answer a plain SQLITE_BUSY from a read lock with ten seconds of retries.
  if (last.is_held()) return handle_.fail(SQLITE_BUSY_TIMEOUT, "database is locked: " + conflict(last));

  const std::string message =
      formatted("cannot take the exclusive lock of {}: {}", database, last.cause.message());
  if (lacks_answer(last)) return handle_.fail(outage_code, message);
  if (failure_class(last.cause.code()) == FailureClass::kFatal)
    return handle_.fail(codec::kNodeFailed, message);
  return handle_.fail(last.cause.code() == Code::kNotLeader ? codec::kNotLeader : SQLITE_IOERR_LOCK, message);
}

// A holder is awaited for the busy timeout, and a leader for the connection's `timeout`.
ClaimAttempt ExclusiveMode::wait_in_busy_handler(LockClaim& claim) {
  const std::chrono::milliseconds timeout(settings_.options().timeout_ms);
  Deadline outage_limit = Clock::now() + timeout;
  while (true) {
    const Deadline asked_at = Clock::now();
    ClaimAttempt attempt = claim.attempt();
    const Deadline answered_at = Clock::now();
    if (handle_.is_interrupted()) return attempt;

    if (lacks_answer(attempt) && answered_at < outage_limit) {
      std::this_thread::sleep_for(kOutagePause);
      continue;
    }
    if (!attempt.is_held()) return attempt;

    LockClient::expect_nothing();
    const Deadline pause_end = answered_at + kPauseToRequestRatio * (answered_at - asked_at);
    do {
      if (!handle_.wait_in_busy_handler()) return attempt;
    } while (Clock::now() < pause_end);
    outage_limit = Clock::now() + timeout;
  }
}

// If the program runs on each machine, and all but one exited with their nodes, the cluster would lose its majority.
ClaimAttempt ExclusiveMode::wait_without_limit(LockClaim& claim, ClaimAttempt last) {
  const auto may_wait = [&] {
    return depends_on_other_machines(last) && !handle_.is_interrupted() &&
           exit_may_stop_node(settings_.has_own_timeout());
  };
  if (!may_wait()) return last;

  const Deadline report_at = Clock::now() + kReportDelay;
  Deadline ask_at = Clock::now();
  std::optional<LockMark> mark;
  wait_interruptibly([&] {
    if (Clock::now() >= ask_at) {
      last = claim.attempt();
      ask_at = Clock::now() + codec::kClaimInterval;
    }

    if (!mark && last.outcome == ClaimOutcome::kHeldElsewhere && Clock::now() >= report_at) {
      (void)mark.emplace().set(access_.node->directory(), LockMark::kExclusiveWaiter);
      warn("waiting without a time limit, because a failure of this process might stop its node: " +
           conflict(last));
    }
    return may_wait();
  });
  return last;
}

std::string ExclusiveMode::conflict(const ClaimAttempt& attempt) const {
  return formatted(
      "another connection on {} uses {} with PRAGMA locking_mode=EXCLUSIVE; close that connection, or remove the PRAGMA, "
      "or run the program with dqlite-run --single",
      attempt.holder_machine(), access_.write->name());
}

void ExclusiveMode::warn(const std::string& message) const {
  base::log_event(base::Level::kWarning, message, {{"node", access_.node->directory()}});
  base::print_error(message, Clock::now() + kPrintTimeout);
}

}  // namespace dqlite::vfs
