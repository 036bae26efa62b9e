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
  std::vector<CopyFinding> findings;
  for (const SharedDatabase& database : databases_.databases()) {
    if (database->id() == 0) continue;
    const auto read = [&] { return verify_copy(*database, [this] { return !rest(); }); };
    CopyFinding finding = read();
    // Read once more, before the whole copy is given up.
    if (differs_somewhere(finding)) finding = read();
    if (finding.status.code() == Code::kBusy && worker_.is_stopping())
      finding.status = {Code::kBusy, "the node is shutting down"};
    if (differs_somewhere(finding)) databases_.quarantine(*database, finding.status);
    if (!database->is_dropped()) findings.push_back(std::move(finding));
  }
  if (Status complete = databases_.catalog().check_complete(); !complete)
    findings.push_back({.name = "", .status = std::move(complete)});
  return encode_findings(findings);
}

bool Verifier::rest() {
  const auto now = Clock::now();
  if (!worker_.sleep_until(now + std::min<Clock::duration>(now - rested_at_, kLongestRest))) return false;
  rested_at_ = Clock::now();
  return true;
}

}  // namespace dqlite::vfs
