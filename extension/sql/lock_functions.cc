#include "extension/sql/lock_functions.h"

#include <algorithm>
#include <memory>
#include <optional>
#include <thread>
#include <utility>

#include "codec/options/parameter_values.h"
#include "codec/result_codes.h"
#include "extension/server/gateway/failure.h"
#include "extension/server/process/node_stopper.h"
#include "extension/sql/stop_signals.h"
#include "vfs/sqlite/sqlite_vfs.h"

namespace dqlite::extension {
namespace {

using LockAttempt = vfs::LockClaim::Attempt;
using LockOutcome = LockAttempt::Outcome;

constexpr parameter::Declaration kLockWait{.name = "wait",
                                           .type = parameter::Type::kNumber,
                                           .measure = codec::Measure::kMilliseconds,
                                           .lowest = 0,
                                           .highest = parameter::kDayMs,
                                           .scope = parameter::Scope::kConnection};
// Keeps the messages that repeat a name readable.
constexpr size_t kMaxLockNameBytes = 1000;
// The pauses between two attempts grow from the first to the longest, which is the delay with which a waiter learns of its grant.
constexpr std::chrono::milliseconds kFirstLockPause{2};
constexpr std::chrono::milliseconds kLongestLockPause{100};
// Even a wait of 0 outlasts an ordinary election.
constexpr std::chrono::seconds kLeastOutageWait{2};

struct LockOrder {
  std::string name;
  Deadline deadline = Deadline::max();
};

Result<LockOrder> read_lock_order(const SqlRow& arguments) {
  const auto* name = value_at<std::string>(arguments, 0);
  if (name == nullptr || name->empty() || name->size() > kMaxLockNameBytes) {
    return Status(
        Code::kInvalid,
        formatted(
            "invalid argument to dqlite_lock(): expected a name as text of 1 to {} bytes, as in dqlite_lock('migrations')",
            kMaxLockNameBytes));
  }
  if (arguments.size() == 1 || value_at<std::nullptr_t>(arguments, 1) != nullptr) return LockOrder{*name};

  const auto* number = value_at<int64_t>(arguments, 1);
  const std::string typed = number != nullptr ? std::to_string(*number) : text_at(arguments, 1);
  const std::string mistake = codec::mistake_in_value(kLockWait, typed);
  if (!mistake.empty()) return Status(Code::kInvalid, "invalid wait of dqlite_lock(): " + mistake);

  codec::ParameterValues values;
  values.set(kLockWait, typed);
  return LockOrder{*name, Clock::now() + std::chrono::milliseconds(values.amount(kLockWait).value_or(0))};
}

// A transaction would keep a snapshot from before the grant, or would lose its fence.
Status check_outside_transaction(const ConnectionNode& node, const char* function) {
  sqlite3* handle = node.connection->handle();
  if (sqlite3_get_autocommit(handle) != 0 && sqlite3_txn_state(handle, nullptr) == SQLITE_TXN_NONE)
    return Status::ok();

  return {Code::kRefused,
          formatted("cannot call {}() inside a transaction; finish the transaction and all other statements, "
                    "then run SELECT {}(...) by itself",
                    function, function)};
}

LockResult lock_failure(const Status& status) {
  return {result_code(status), status.message()};
}

// Returns when the call gives up if `last` remains the outcome.
Deadline end_of_lock_wait(const LockAttempt& last, const LockOrder& order, Deadline began,
                          const ConnectionNode& node) {
  const std::chrono::milliseconds timeout(node.connection->options().timeout_ms);
  if (last.outcome == LockOutcome::kPending) return std::max(order.deadline, began + timeout);
  if (last.outcome == LockOutcome::kOutage) return std::max(order.deadline, began + kLeastOutageWait);
  return order.deadline;
}

LockResult refusal_of_lock(const LockAttempt& last, const std::string& name) {
  const std::string failure = formatted("cannot take the lock '{}': ", name);
  if (last.is_held())
    return {SQLITE_BUSY,
            failure + "a connection on " + last.holder_machine() + " holds it; retry, or wait longer"};
  if (last.outcome == LockOutcome::kNoFreeName)
    return {SQLITE_BUSY, failure + last.cause.message() + "; retry when some are released"};
  if (last.outcome == LockOutcome::kFailed) return {result_code(last.cause), failure + last.cause.message()};
  return {codec::kNoQuorum, failure + last.cause.message()};
}

LockResult await_grant(vfs::LockClaim& claim, const LockOrder& order, const ConnectionNode& node,
                       const Cancel& is_interrupted) {
  const Deadline began = Clock::now();
  std::optional<StopSignals> signals;
  for (auto pause = kFirstLockPause;; pause = std::min(2 * pause, kLongestLockPause)) {
    if (node.is_stopped()) return lock_failure(was_stopped(node.connection->node().directory()));

    const LockAttempt last = claim.attempt();
    if (last.outcome == LockOutcome::kGranted) return {};

    const Deadline end = end_of_lock_wait(last, order, began, node);
    if (last.outcome == LockOutcome::kFailed || Clock::now() >= end) return refusal_of_lock(last, order.name);

    if (!signals) signals.emplace();
    std::this_thread::sleep_until(std::min(end, Clock::now() + pause));
    if (is_interrupted() || signals->have_arrived()) return {SQLITE_INTERRUPT, "interrupted"};
  }
}

LockResult confirm_named_lock(vfs::LockClaim& claim, const std::string& name) {
  if (claim.name() != vfs::lock_name_for_application(name)) {
    return {
        SQLITE_ERROR,
        formatted(
            "cannot take the lock '{}': this connection has another lock; call dqlite_unlock() first, or use "
            "a second connection",
            name)};
  }

  const Status confirmed = claim.confirm();
  if (claim.is_lost()) return {SQLITE_ERROR, claim.loss()};
  if (confirmed.is_ok() || claim.is_valid()) return {};
  return {codec::kNoQuorum, formatted("cannot confirm the lock '{}': {}", name, confirmed.message())};
}

}  // namespace

LockResult take_named_lock(const ConnectionNode& node, const SqlRow& arguments,
                           const Cancel& is_interrupted) {
  const Result<LockOrder> order = read_lock_order(arguments);
  if (!order.is_ok()) return lock_failure(order.status());
  if (const Status outside = check_outside_transaction(node, "dqlite_lock"); !outside.is_ok())
    return lock_failure(outside);

  // DETACH would release the lock, and the connection's other databases would lose their fence.
  if (node.connection != vfs::connection_of(node.connection->handle(), "main")) {
    return {
        SQLITE_ERROR,
        "cannot call dqlite_lock(): the main database is not replicated; open a replicated database as main"};
  }

  std::unique_ptr<vfs::LockClaim>& held = node.connection->named_lock();
  if (held != nullptr) return confirm_named_lock(*held, order->name);

  auto claim = std::make_unique<vfs::LockClaim>(
      node.connection->access(), vfs::lock_name_for_application(order->name),
      formatted(
          "this connection has lost its lock '{}', so another connection may hold it; call dqlite_unlock(), and begin the work again",
          order->name));
  LockResult result = await_grant(*claim, *order, node, is_interrupted);
  if (result.code == SQLITE_OK) held = std::move(claim);
  return result;
}

Result<bool> release_named_lock(const ConnectionNode& node) {
  DQLITE_TRY(check_outside_transaction(node, "dqlite_unlock"));

  const std::unique_ptr<vfs::LockClaim> claim = std::move(node.connection->named_lock());
  if (claim == nullptr) return false;

  return claim->confirm().is_ok() ? !claim->is_lost() : claim->is_valid();
}

}  // namespace dqlite::extension
