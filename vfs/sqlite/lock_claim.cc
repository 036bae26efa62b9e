#include "vfs/sqlite/lock_claim.h"

#include <exception>
#include <utility>

#include "codec/base/random.h"
#include "codec/checksum.h"
#include "vfs/sqlite/lock_renewer.h"
#include "vfs/sqlite/sqlite_vfs.h"

namespace dqlite::vfs {
namespace {

// The second dot prevents a collision with the readable names of dqlite_lock().
std::string hashed_lock_name(std::string_view kind, std::string_view name) {
  return formatted("{}.{}-{}", codec::kConnectionLockPrefix, kind, codec::checksum(as_bytes(name)));
}

LockClaim::Attempt failed_attempt(const Status& cause) {
  using Outcome = LockClaim::Attempt::Outcome;
  if (cause.message().contains(codec::kTooManyLocks)) return {Outcome::kNoFreeName, cause};

  const bool is_temporary = failure_class(cause.code()) == FailureClass::kTemporary;
  return {is_temporary ? Outcome::kOutage : Outcome::kFailed, cause};
}

uint64_t unix_time_ms() {
  return static_cast<uint64_t>(std::chrono::system_clock::now().time_since_epoch() /
                               std::chrono::milliseconds(1));
}

}  // namespace

std::string lock_name_for_application(std::string_view name) {
  std::string readable = std::string(codec::kConnectionLockPrefix).append(name);
  if (codec::is_lock_name(readable) && !name.starts_with('.')) return readable;
  return hashed_lock_name("name", name);
}

std::string lock_name_for_database(std::string_view database) {
  return hashed_lock_name("database", database);
}

LockClaim::LockClaim(const DatabaseAccess& access, std::string name, std::string loss)
    : access_(access),
      own_node_(*access.node),
      database_(access.write->name()),
      name_(std::move(name)),
      loss_(std::move(loss)) {}

// If the release is lost, the host releases the lock when it finds that the mark is gone.
LockClaim::~LockClaim() {
  if (is_inherited()) return;

  if (fence_.is_set()) LockRenewer::of_process().remove(*this);
  if (is_queued_) release(kRequestTimeout);
}

Result<codec::LockAnswer> LockClaim::ask(NodeAccess& node, codec::LockRequest::Action action,
                                         std::chrono::milliseconds timeout) const {
  codec::LockRequest request{.action = action, .name = name_, .fence = fence_};
  request.takeover_ms = kPeriodMs;
  request.unix_time_ms = unix_time_ms();
  request.details.is_tool = true;  // so that members of version 0.37.0 do not take it for a service

  DQLITE_TRY_VALUE(codec::LockAnswer answer,
                   ask_for_lock(node, database_, request, static_cast<int>(timeout.count())));
  DQLITE_TRY(answer.status);
  return answer;
}

// --- the wait ---

// The mark must precede the first request. Otherwise the host would assume that the holder has exited, and release the lock.
Status LockClaim::prepare() {
  while (fence_.claim == LockMark::kExclusiveWaiter) {
    DQLITE_TRY_VALUE(fence_.claim, base::random_number());
  }
  DQLITE_TRY(mark_.set(own_node_.directory(), fence_.claim));
  return LockRenewer::of_process().start();
}

LockClaim::Attempt LockClaim::attempt() {
  using Outcome = Attempt::Outcome;
  if (Status prepared = prepare(); !prepared.is_ok()) return {Outcome::kFailed, std::move(prepared)};

  const Deadline asked_at = boot_time();
  const Result<codec::LockAnswer> answer = ask(own_node_, codec::LockRequest::Action::kClaim);
  is_queued_ = answer.is_ok();
  if (!answer.is_ok()) return failed_attempt(answer.status());

  const codec::LockView& lock = answer->lock;
  if (!lock.fence.is_set())
    return {Outcome::kPending, {Code::kNoQuorum, "the leader has not granted it yet"}};
  if (lock.fence.claim != fence_.claim) {
    const bool is_here = lock.address == answer->own_address;
    return {is_here ? Outcome::kHeldHere : Outcome::kHeldElsewhere,
            {},
            lock.address.empty() ? "a removed member" : lock.address};
  }
  if (answer->applied_index < lock.fence.epoch)
    return {Outcome::kPending, {Code::kNoQuorum, "this machine has not caught up with the cluster yet"}};
  return take_grant(lock.fence, asked_at);
}

// The leader has granted or renewed the lock after `asked_at`.
LockClaim::Attempt LockClaim::take_grant(const codec::Fence& granted, Deadline asked_at) {
  fence_ = granted;
  valid_until_ = asked_at + codec::time_to_stop(kPeriodMs);
  LockRenewer::of_process().add(*this);
  return {};
}

// --- after the grant ---

Status LockClaim::renew() {
  const Deadline asked_at = boot_time();
  DQLITE_TRY_VALUE(const codec::LockAnswer answer, ask(own_node_, codec::LockRequest::Action::kClaim));

  if (answer.lock.fence != fence_) is_lost_ = true;
  valid_until_ = asked_at + codec::time_to_stop(kPeriodMs);
  return Status::ok();
}

Status LockClaim::confirm() {
  if (is_lost_) return Status::ok();
  if (!is_inherited()) return renew();

  DQLITE_TRY_VALUE(const codec::LockAnswer answer, ask(*access_.node, codec::LockRequest::Action::kList));
  if (answer.lock.fence != fence_) is_lost_ = true;
  return Status::ok();
}

Status LockClaim::explain(const Status& refusal) {
  const std::string of_leader = codec::fenced_off(fence_).message();
  std::string message = refusal.message();
  const size_t found = message.find(of_leader);
  if (found == std::string::npos) return refusal;

  is_lost_ = true;
  return {refusal.code(), message.replace(found, of_leader.size(), loss_)};
}

void LockClaim::release(std::chrono::milliseconds timeout) noexcept {
  if (is_lost_.exchange(true)) return;

  try {
    (void)ask(own_node_, codec::LockRequest::Action::kRelease, timeout);
  } catch (const std::exception&) {
    // There was no memory. The lock expires.
  }
}

}  // namespace dqlite::vfs
