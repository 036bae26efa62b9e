#include "vfs/replica/verifier.h"

#include <algorithm>
#include <utility>

#include "vfs/replica/database_set.h"

namespace dqlite::vfs {
namespace {

constexpr std::chrono::milliseconds kLongestRest{20};

// False for a copy that was not read since it is quarantined: it may have been replaced by now.
bool differs_somewhere(const CopyFinding& finding) {
  return finding.status.code() == Code::kCorrupt && finding.wrong_pages == 0 && finding.index != 0;
}

}  // namespace

void Verifier::verify_all(Answer answer) {
  MutexLock lock(mutex_);
  if (worker_.is_stopping()) return;
  if (Status started = worker_.try_start(); !started) return answer(started);
  worker_.wake();
  waiting_.push_back(std::move(answer));
}

void Verifier::suspect() {
  MutexLock lock(mutex_);
  if (!worker_.try_start()) return;
  is_suspicious_ = is_suspicious_ || !is_reading_ || !worker_.is_this_thread();
  worker_.wake();
}

void Verifier::stop() {
  worker_.join();
  MutexLock lock(mutex_);  // waits for an answer that `verify_all` is giving
}

Deadline Verifier::step() {
  if (!std::exchange(has_low_priority_, true)) base::lower_thread_priority();
  std::vector<Answer> askers;
  bool reads = false;
  {
    MutexLock lock(mutex_);
    reads = !waiting_.empty() || (is_suspicious_ && Clock::now() >= rescan_at_);
    is_reading_ = reads;
    if (reads) is_suspicious_ = false;
    askers.swap(waiting_);
  }
  const auto begin = Clock::now();
  if (reads) {
    Result<Bytes> answer = Status(Code::kFull, "out of memory");
    give_answer([&](Result<Bytes> read) { answer = std::move(read); }, [this] { return read_all(); });
    for (const Answer& asker : askers) give_answer(asker, [&] { return answer; });
  }
  MutexLock lock(mutex_);
  is_reading_ = false;
  const auto end = Clock::now();
  if (reads)
    rescan_at_ = end + std::min<Clock::duration>(kRescanDelayFactor * (end - begin), kMaxRescanDelay);
  return is_suspicious_ ? rescan_at_ : base::Worker::kWhenWoken;
}

Result<Bytes> Verifier::read_all() {
  rested_at_ = Clock::now();
  read_bytes_ = 0;
  std::vector<std::pair<SharedDatabase, uint64_t>> copies;
  uint64_t total_bytes = 0;
  for (const SharedDatabase& database : set_.directory().all()) {
    const DatabaseView view = database->committed();
    const uint64_t size_bytes = uint64_t{view.mark.page_count} * view.page_size;
    copies.emplace_back(database, size_bytes);
    total_bytes += size_bytes;
  }
  total_bytes_ = total_bytes;

  std::vector<CopyFinding> findings;
  for (const auto& [database, size_bytes] : copies) {
    if (database->id() == 0) continue;
    CopyFinding finding = read_copy(*database, size_bytes);
    // Read once more, before the whole copy is given up.
    if (differs_somewhere(finding)) finding = read_copy(*database, 0);
    if (finding.status.code() == Code::kBusy && worker_.is_stopping())
      finding.status = {Code::kBusy, "the node is shutting down"};
    if (differs_somewhere(finding)) set_.quarantine(*database, finding.status);
    if (!database->is_dropped()) findings.push_back(std::move(finding));
  }
  if (Status complete = set_.directory().catalog().check_complete(); !complete)
    findings.push_back({.name = "", .status = std::move(complete)});
  return encode_findings(findings);
}

// The progress grows by exactly `size_bytes`, even if the copy has changed its size or cannot be read.
CopyFinding Verifier::read_copy(Database& database, uint64_t size_bytes) {
  const uint64_t end = read_bytes_ + size_bytes;
  CopyFinding finding = verify_copy(database, [this, end] {
    read_bytes_ = std::min(end, read_bytes_ + kVerifiedRunBytes);
    return !rest();
  });
  read_bytes_ = end;
  return finding;
}

bool Verifier::rest() {
  const auto now = Clock::now();
  if (!worker_.sleep_until(now + std::min<Clock::duration>(now - rested_at_, kLongestRest))) return false;
  rested_at_ = Clock::now();
  return true;
}

}  // namespace dqlite::vfs
