#include "vfs/sharing/guest_database.h"

#include <algorithm>

#include "codec/base/io/node_files.h"
#include "vfs/access/database_identity.h"
#include "vfs/database/dropped_error.h"

namespace dqlite::vfs {
namespace {

// The watching thread does not wait long for an answer, since it has to take over if the host ends.
constexpr std::chrono::milliseconds kFollowTime{100};

}  // namespace

// Before it returns, proposals of the host's own threads get the time to be committed (failover_grace.h).
Result<WriteGrant> GuestDatabase::request_grant(Deadline deadline, int timeout_ms) {
  std::shared_ptr<Lease> lease = node_.lease_client().pending_lease(*this, timeout_ms);
  if (deadline == Deadline() && has_long_queue()) {
    const Deadline asked_at = lease->phase() == LeasePhase::kIdle ? Clock::now() : lease->asked_at();
    deadline = asked_at + node_.timings().long_queue_wait;
  }
  DQLITE_TRY_VALUE(const sharing::Grant granted, lease->await(deadline));
  node_.note_answer();
  if (is_dropped()) return dropped_error(name_);  // a request without an ID may have met the next database
  const std::shared_ptr<Mapping> known = newest();
  known->wait_until(
      lease->granted_at() + node_.timings().grace_for_host_commit.load(), [&](const PublishedState& state) {
        return state.newest.sequence >= std::min(state.tip.sequence, known->published().own_until.load());
      });
  return WriteGrant{granted.term, std::move(lease)};  // the term comes with the grant [G66]
}

void GuestDatabase::release(WriteLock::Owner owner) {
  write_lock_.release(owner);
  node_.lease_client().maintain(*this);
}

void GuestDatabase::read_identity() {
  if (id_ == 0) id_ = newest_->state().database;
  is_dropped_ = is_dropped_ || newest_->published().is_dropped;
}

uint64_t GuestDatabase::id() {
  MutexLock lock(mutex_);
  read_identity();
  return id_;
}

bool GuestDatabase::is_dropped() {
  MutexLock lock(mutex_);
  read_identity();
  return is_dropped_;
}

void GuestDatabase::identify(sharing::Acquire& request) {
  request.database = name_;
  request.database_id = id_to_send(id());
}

Status GuestDatabase::wait(sharing::Wait::What what, Deadline deadline) {
  if (is_dropped()) return dropped_error(name_);
  return node_.wait({.what = what, .database = name_, .database_id = id_to_send(id())}, deadline).status();
}

// A follower may learn the ID after the leader has refused the retry.
Result<uint64_t> GuestDatabase::outcome_after_drop(uint64_t name, uint64_t sent_after, Deadline deadline) {
  (void)newest()->wait_until(deadline, [](const PublishedState& state) { return state.database != 0; });
  if (id() == 0) return Status::unexplained(Code::kUnknown);
  DQLITE_TRY_VALUE(
      const sharing::Done done,
      node_.wait({.database = name_, .database_id = id(), .name = name, .sent_after = sent_after}, deadline));
  return done.number;
}

std::shared_ptr<Mapping> GuestDatabase::newest() {
  MutexLock lock(mutex_);
  return newest_;
}

Status GuestDatabase::renew(const std::shared_ptr<Mapping>& outdated, Deadline deadline) {
  if (is_dropped()) return dropped_error(name_);
  const uint64_t asked = id();
  const Result<std::shared_ptr<Mapping>> mapped = node_.map(name_, asked, deadline, outdated.get());
  move_on();  // the last generation may have caught up since the last check
  MutexLock lock(mutex_);
  const Code code = mapped.status().code();
  if (code != Code::kTimeout) refusal_ = code == Code::kPoisoned ? Status::ok() : mapped.status();
  read_identity();
  is_dropped_ = is_dropped_ || mapped.status().reason() == Reason::kDropped;
  if (is_dropped_) return dropped_error(name_);
  DQLITE_TRY(mapped);
  silent_at_ = UINT64_MAX;
  const std::shared_ptr<Mapping>& next = *mapped;
  if (asked != id_ && (*mapped)->state().database != id_)
    return Status::unexplained(Code::kBusy);  // it has just got its ID
  const bool is_older =
      next->link()->generation() < newest_->link()->generation() || next->published().is_retired != 0;
  if (newest_ != outdated && (newest_->is_current() || is_older)) return Status::ok();  // another was faster
  // If this process skipped a host generation, that host may have published newer commits than its predecessor.
  const bool follows = next->link()->generation() <= newest_->link()->generation() + 1;
  if (follows && !newest_->may_be_behind && newest_->published().is_retired == 0) next->may_be_behind = false;
  next->published().writable.write_predictor.learn_from(shown_->published().writable.write_predictor);
  shown_->pin_file_in(next);
  for (const std::weak_ptr<Mapping>& old : superseded_) {
    if (const std::shared_ptr<Mapping> mapping = old.lock()) mapping->pin_file_in(next);
  }
  newest_ = next;
  return Status::ok();
}

bool GuestDatabase::has_file_at(const std::string& path) {
  const Result<FileInfo> mapped = newest()->file().info();
  return mapped && mapped->inode == base::inode_at(path);
}

Status GuestDatabase::refusal() {
  MutexLock lock(mutex_);
  return newest_->is_current() ? Status::ok() : refusal_;
}

std::shared_ptr<Mapping> GuestDatabase::move_on() {
  MutexLock lock(mutex_);
  if (newest_ != shown_ &&
      (newest_->is_caught_up || newest_->state().newest.index >= shown_->state().newest.index)) {
    superseded_.push_back(shown_);
    std::exchange(shown_, newest_)->is_superseded = true;
  }
  std::erase_if(superseded_, [this](const std::weak_ptr<Mapping>& old) {
    const std::shared_ptr<Mapping> mapping = old.lock();
    return mapping == nullptr || (DQLITE_CHECK(node_.checks(), mapping->is_superseded) && mapping->discard());
  });
  return shown_;
}

std::shared_ptr<Mapping> GuestDatabase::mapping(int timeout_ms) {
  const std::shared_ptr<Mapping> known = newest();
  const uint64_t signs = node_.answer_count();
  if (!known->is_current() && silent_at_ != signs) {
    const Deadline deadline = Clock::now() + std::max(std::chrono::milliseconds(timeout_ms), kFollowTime);
    if (!renew(known, deadline) && Clock::now() >= deadline) silent_at_ = signs;
  }
  std::shared_ptr<Mapping> shown = move_on();
  if (!shown->needs_host() || shown == newest()) return shown;
  (void)wait_caught_up(newest(), timeout_ms);
  return move_on();
}

bool GuestDatabase::wait_timed_out(int timeout_ms, const Cancel& is_cancelled) {
  const std::shared_ptr<Mapping> known = newest();
  if (!known->may_be_behind) return false;
  const Status status = wait_caught_up(known, timeout_ms, is_cancelled);
  return !status && status.code() != Code::kBusy;
}

Status GuestDatabase::wait_caught_up(const std::shared_ptr<Mapping>& known, int timeout_ms,
                                     const Cancel& is_cancelled) {
  const Deadline deadline = Clock::now() + std::chrono::milliseconds(timeout_ms);
  Status status = node_.wait({sharing::Wait::kCaughtUp}, deadline, is_cancelled).status();
  if (!status.is_ok() && is_cancelled()) return interrupted();

  if (status && known->is_current()) known->is_caught_up = true;
  // A host that does not answer is waited for once.
  if (known->is_caught_up || status.code() == Code::kTimeout) known->may_be_behind = false;
  return status;
}

bool GuestDatabase::follow(const std::shared_ptr<ReadLink>& link) {
  std::shared_ptr<Mapping> known = newest();
  if (!known->is_current() || known->link() != link) (void)renew(known, Clock::now() + kFollowTime);
  known = newest();
  // A node that was restored or recovered may never reach the old index.
  if (move_on() != known && node_.wait({sharing::Wait::kCaughtUp}, Clock::now(), [] { return true; }))
    known->is_caught_up = known->is_current();
  MutexLock lock(mutex_);
  return (is_dropped_ || shown_->is_current()) && superseded_.empty();
}

void GuestDatabase::teach(WritePredictor& other) {
  other.learn_from(newest()->published().writable.write_predictor);
}

void GuestDatabase::stop_guarding() {
  (void)newest()->file().lock(kGuestByte, 1, LockKind::kNone);  // else it goes with the process
}

void GuestDatabase::discard() {
  MutexLock lock(mutex_);
  read_identity();
  shown_->discard();
  newest_->discard();
}

}  // namespace dqlite::vfs
