#include "raft/pipeline/log_writer.h"

#include <algorithm>

#include "codec/base/log/event_log.h"

namespace dqlite::raft {

namespace {

constexpr size_t kMaxBatchBytes = 1 << 20;
constexpr std::chrono::milliseconds kFullRetryInterval{100};
constexpr std::chrono::milliseconds kSlowWrite{500};  // the shortest election time-out

size_t size_of(const Persist& persist) {
  size_t size = 64;
  for (const Entry& entry : persist.entries) size += 64 + entry.size_bytes();
  return size;
}

void report_if_slow(Clock::duration time, size_t bytes) {
  if (time < kSlowWrite) return;
  base::log_event(
      base::Level::kWarning, "a write to the Raft log was slow",
      {{"write_ms", static_cast<uint64_t>(time / std::chrono::milliseconds(1))}, {"bytes", bytes}});
}

}  // namespace

Status LogWriter::start() {
  return executor_->start("dqlite-log", {[this] { work(); }, [this] { end(); }}, events_.failed);
}

void LogWriter::close(Index commit) {
  if (closing_.load()) return;
  final_commit_.store(commit);
  closing_.store(true);
  mailbox_.close();
}

void LogWriter::work() {
  if (has_failed_) return;
  std::vector<Persist> persists;
  mailbox_.take_all(persists);
  for (Persist& persist : persists) taken_.push_back(std::move(persist));

  const Status written = write_all();
  if (written) return;
  if (written.code() == Code::kFull && !closing_.load()) {
    if (!is_full_.exchange(true)) events_.full(written);
    return executor_->rest(kFullRetryInterval);
  }
  has_failed_ = true;
  events_.failed(written);
  executor_->close();
}

// A call that found no space must be repeated before any other.
Status LogWriter::write_all() {
  if (!batch_.empty()) DQLITE_TRY(write_batch());
  if (is_closing_segment_.load()) DQLITE_TRY(close_active_segment());
  for (fill_batch(); !batch_.empty(); fill_batch()) DQLITE_TRY(write_batch());
  return Status::ok();
}

void LogWriter::close_segment() {
  is_closing_segment_.store(true);
  executor_->wake();
}

Status LogWriter::close_active_segment() {
  DQLITE_TRY_VALUE(last_closed_, log_->close_segment());
  if (is_full_.exchange(false)) events_.full(Status::ok());
  is_closing_segment_.store(false);
  return Status::ok();
}

void LogWriter::put(Persist persist) {
  waiting_bytes_ += size_of(persist);
  mailbox_.put_quietly(std::move(persist));
}

void LogWriter::fill_batch() {
  while (!taken_.empty()) {
    const size_t size = size_of(taken_.front());
    if (!batch_.empty() && batch_bytes_ + size > kMaxBatchBytes) return;
    batch_bytes_ += size;
    batch_.push_back(std::move(taken_.front()));
    taken_.pop_front();
  }
}

Status LogWriter::raise_level_for_batch() {
  uint32_t level = kFirstFeatureLevel;
  for (const Persist& persist : batch_) {
    for (const Entry& entry : persist.entries) level = std::max(level, feature_level_of(entry));
  }
  return level == kFirstFeatureLevel ? Status::ok() : raise_level_(level);
}

Status LogWriter::write_batch() {
  DQLITE_TRY(raise_level_for_batch());
  const Deadline began = base::is_logging() ? Clock::now() : Deadline::max();
  Status written = log_->append(batch_);
  if (began != Deadline::max()) report_if_slow(Clock::now() - began, batch_bytes_);
  if (!written) return written;
  if (is_full_.exchange(false)) events_.full(Status::ok());
  uint64_t newest = durable_token_.load(std::memory_order_relaxed);
  for (const Persist& persist : batch_) newest = std::max(newest, persist.token);
  batch_.clear();
  waiting_bytes_ -= std::exchange(batch_bytes_, 0);
  durable_token_.store(newest, std::memory_order_release);
  events_.progressed();
  return Status::ok();
}

void LogWriter::end() {
  // A failure breaks no promise: the next start only knows of fewer entries that they are committed.
  if (log_ && !has_failed_) (void)log_->append_commit(final_commit_.load());
}

}  // namespace dqlite::raft
