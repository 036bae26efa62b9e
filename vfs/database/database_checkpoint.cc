// The checkpoints of a Database, and the memory and disk space of the frames that wait for one.
#include <algorithm>
#include <new>
#include <utility>

#include "codec/base/log/log_queue.h"
#include "codec/base/system/large_blocks.h"
#include "codec/base/system/memory_budget.h"
#include "vfs/database/database.h"

namespace dqlite::vfs {
namespace {

// Memory for frames that wait for a checkpoint which cannot be made now. More go to a spill file.
constexpr uint64_t kFramesInMemory = 64 << 20;
// How long something may be in the way before `long_wait` mentions it.
constexpr std::chrono::seconds kLongWait{10};

// A transaction of this many pages leaves about 10 MB of small free blocks, which glibc would keep for good.
constexpr uint32_t kPagesBeforeTrim = 100000;

}  // namespace

// A page takes space either in the journal or in the growing file. The reserve is at most twice the pages, because
// it stops all writes on a disk that lacks it.
uint64_t checkpoint_space_for(uint64_t page_bytes) {
  constexpr uint64_t kMargin = 64 << 20;
  const uint64_t journal_overhead = page_bytes / 64;  // 8 bytes for each of the smallest pages
  return page_bytes + std::min(page_bytes, journal_overhead + kMargin);
}

Result<DatabaseCheckpoint> Database::checkpoint(uint64_t durable_index, Deadline deadline,
                                                std::optional<uint64_t> log_bytes) {
  Result<DatabaseCheckpoint> done = try_checkpoint(durable_index, deadline, log_bytes);
  if (done.is_ok() && done->cost.pages >= kPagesBeforeTrim) base::trim_heap();
  if (done.status().code() != Code::kFull) return done;
  if (MutexLock lock(mutex_); !readers_.give_up_spilling_scans(versions_)) return done;
  return try_checkpoint(durable_index, deadline, log_bytes);
}

std::shared_ptr<const uint64_t> Database::limit_checkpoints(uint64_t index) {
  auto limit = std::make_shared<const uint64_t>(index);
  MutexLock lock(mutex_);
  checkpoint_limit_ = limit;
  return limit;
}

Result<DatabaseCheckpoint> Database::try_checkpoint(uint64_t durable_index, Deadline deadline,
                                                    std::optional<uint64_t> log_bytes) {
  MutexLock work(file_watcher_.file_mutex());
  // Nobody waits for a quarantined copy. The log keeps what it lacks: see `durable_point`.
  if (!availability()) return DatabaseCheckpoint{{}, durable_index};
  if (Status checked = file_watcher_.check_now(); !checked) {
    return Status(checked.code() == Code::kCorrupt ? Code::kCorrupt : Code::kBusy, checked.message());
  }
  CheckpointPlan plan;
  const CheckpointRecord record = versions_.file().record();
  // The guard would reopen an idle file.
  if (!file_lags()) return DatabaseCheckpoint{{}, durable_index};

  const CopyGuard guard = versions_.file().guard_copies();
  if (log_bytes && awaits_copy(guard, *log_bytes)) {
    spill_frames();
    return DatabaseCheckpoint{.cost = {}, .index = record.index, .awaits_copy = true};
  }

  std::optional<MemoryWal::Excerpt> excerpt;
  {
    MutexLock lock(mutex_);
    plan = planner_.plan(wal_, readers_, record, durable_index, Clock::now());
    if (!plan.is_possible) return DatabaseCheckpoint{{}, record.index};
    // Compares log indexes, as in `is_all_in_file`: nodes that checkpoint one commit write the same stamp.
    if (plan.target.index == record.index) return DatabaseCheckpoint{{}, durable_index};
    if (const auto limit = checkpoint_limit_.lock(); limit != nullptr && plan.target.index > *limit) {
      return Status(Code::kBusy,
                    "the checkpoint of " + name_ +
                        " waits until the database has been compared with the former file of that name");
    }
    // If one of these checks fails, `carry_out` writes nothing.
    const uint64_t file_index = wal_.newest_at(0).index;
    DQLITE_CHECK(checks_, file_index == versions_.current()->record().index);
    DQLITE_CHECK(checks_, plan.target.index <= std::max(durable_index, file_index));
    DQLITE_CHECK(checks_, plan.target.sequence <= wal_.newest().sequence);
    excerpt.emplace(wal_, plan.target);
    readers_.set_checkpoint_target(plan.target.sequence);
  }
  Result<CheckpointCost> cost = Status(Code::kFull, "out of memory");  // needs no allocation itself
  try {
    Result<CheckpointCost> written = carry_out(plan, record, *excerpt, deadline);
    // The file must have its name before the log may drop what is in it.
    if (written) (void)file_watcher_.check_now();
    cost = std::move(written);
  } catch (const std::bad_alloc&) {
    // Readers of the file wait until the target is reset below.
  }
  {
    MutexLock lock(mutex_);
    readers_.set_checkpoint_target(0);
    checkpoint_ended_.notify_all();
    planner_.note_outcome(cost.status(), Clock::now());
    if (cost) {
      // Changes file version and mark in one step: a reader with the new file and the old mark would lose
      // pages to the next checkpoint.
      versions_.record_changed();
      wal_.checkpointed_at(plan.target);
      changed();
      readers_.release_frames();
      readers_.reset_prune_limit();
      return DatabaseCheckpoint{*cost, plan.is_last ? durable_index : plan.target.index};
    }
  }
  spill_frames();
  return cost.status();
}

bool Database::awaits_copy(const CopyGuard& guard, uint64_t log_bytes) {
  const Deadline first_open = copy_wait_.ignored_until();
  if (!guard.has_copy(first_open)) return false;

  const Result<uint64_t> free = versions_.file().free_bytes();
  const CopyWait::Facts facts{
      .now = Clock::now(),
      .file_index = versions_.file().record().index,
      .log_bytes = log_bytes,
      .spare_bytes = free.is_ok() ? *free - std::min(*free, checkpoint_space()) : UINT64_MAX,
      .is_older_than_host = guard.has_copy(first_open, copy_wait_.began()),
  };
  if (copy_wait_.continues(facts, limits_)) return true;

  base::queue_log(
      "checkpoints of " + name_ +
      " no longer wait for a program that keeps the file open for reading: the wait has taken too long, or too "
      "much disk space; a copy that this program is making may be corrupt, so use dqlite-ctl backup");
  return false;
}

// Moves the pages of a plan to the file.
Result<CheckpointCost> Database::carry_out(const CheckpointPlan& plan, CheckpointRecord record,
                                           MemoryWal::Excerpt& excerpt, Deadline deadline) {
  const CommitMark& target = plan.target;
  constexpr size_t kFramesAtOnce = 4096;  // with the mutex held: a large transaction has many
  for (bool is_more = true; is_more;) {
    MutexLock lock(mutex_);
    is_more = excerpt.copy_more(wal_, kFramesAtOnce);
  }
  const std::vector<PageImage> pages = excerpt.changes();
  DQLITE_CHECK(checks_, pages.empty() || pages.back().number <= target.page_count);
  // After any failed check the frames may be wrong. The Raft log must then be replayed on the file as it is.
  if (checks_.has_failed()) return checks_.failure();
  if (MutexLock lock(mutex_); planner_.postpone(plan, record, pages, limits_.reader_timeout, Clock::now())) {
    Deadline since = Clock::now();
    return Status(Code::kBusy, formatted("the checkpoint of {} is blocked by a long-running read transaction "
                                         "in {}, which needs the old pages; finish that transaction",
                                         name_, readers_.longest_reader(since)));
  }
  Result<CheckpointCost> cost = write_file(plan, record_at(target, std::move(record)), pages, deadline);
  mutex_.lock();
  const std::shared_ptr<DatabaseObserver> observer = readers_.observer();
  mutex_.unlock();
  if (cost && observer != nullptr) observer->file_changed(pages, target);
  return cost;
}

// After a failure on a full disk, checks the space first.
Result<CheckpointCost> Database::write_file(const CheckpointPlan& plan, const CheckpointRecord& next,
                                            const std::vector<PageImage>& pages, Deadline deadline) {
  constexpr uint64_t kOverheadPerPage = 8;     // in the journal, or in the page sums
  constexpr uint64_t kFixedBytes = 128 << 10;  // the smallest journal, and the record
  const DatabaseFile& file = versions_.file();
  const uint64_t kept_bytes = bytes_kept_for_readers(plan, file.record(), pages);
  const uint64_t spilled_bytes = kept_bytes - std::min(kept_bytes, FileVersions::memory_limit());
  const uint64_t needed_bytes =
      kFixedBytes + pages.size() * (next.page_size + kOverheadPerPage) + spilled_bytes;
  const std::string operation =
      "the checkpoint of " + name_ + (spilled_bytes != 0 ? " during a long read" : "");

  if (space_check_.has_failed()) {
    const SpaceEstimate before(needed_bytes, file.free_bytes());
    if (!space_check_.allows(before)) return before.shortage(file.directory(), operation);
  }

  Result<CheckpointCost> cost =
      versions_.advance(next, pages, plan.older_pinned, deadline, plan.present_pinned);
  if (cost.status().code() != Code::kFull) return cost;

  // The cause may also be a quota, or a lack of memory or descriptors.
  const SpaceEstimate after(needed_bytes, file.free_bytes());
  if (!after.is_short())
    return cost.status().in("cannot write " + base::megabytes_text(needed_bytes) + " for " + operation);

  space_check_.note_failure(after);
  return after.shortage(file.directory(), operation);
}

// Moves frames that take too much memory to a spill file, while no checkpoint can be made. They stay in
// memory if the disk is full.
void Database::spill_frames() {
  std::vector<MemoryWal::Numbered> pages;
  {
    MutexLock lock(mutex_);
    const uint64_t limit = base::memory_share(kFramesInMemory);
    if (wal_.memory_bytes() <= limit) return;
    pages = wal_.oldest_in_memory(wal_.memory_bytes() - limit / 2);
  }
  spill(std::move(pages));
}

// A running checkpoint holds its frames in memory, so spilling those would free nothing.
void Database::spill_backlog() {
  const uint64_t limit = base::memory_share(kFramesInMemory);
  std::vector<MemoryWal::Numbered> pages;
  {
    MutexLock lock(mutex_);
    if (wal_.memory_bytes() <= limit + limit / 2) return;
    pages = wal_.oldest_in_memory(UINT64_MAX, std::max(spilled_until_, readers_.checkpoint_target()));
    // Each spill file takes a descriptor, so it must not be small.
    if (pages.empty() || pages.size() * pages.front().image.size() < limit / 2) return;
    spilled_until_ = pages.back().sequence;
  }
  spill(std::move(pages));
}

void Database::spill(std::vector<MemoryWal::Numbered> pages) {
  FrameList list = versions_.file().page_list(0);
  for (const MemoryWal::Numbered& page : pages) {
    if (!list.append(page.image.number, Bytes(*page.image.bytes()))) return;
  }
  const std::vector<PageImage> spilled = list.take();
  for (size_t i = 0; i < pages.size(); i++) pages[i].image = spilled[i];
  MutexLock lock(mutex_);
  wal_.replace(pages);
}

std::string Database::long_wait(Deadline now) {
  using std::chrono::seconds;
  MutexLock lock(mutex_);
  Deadline since = now;
  const std::string reader = readers_.longest_reader(since);
  const int64_t longest = duration_cast<seconds>(now - since).count();
  if (longest >= kLongWait.count()) {
    const uint64_t kept = versions_.kept_bytes() + wal_.size_bytes() - wal_.pending_bytes();
    return formatted(
        "a read transaction in {} has been open for more than {} s, so the node is keeping old pages of {} "
        "({} MB of them in memory); finish that transaction",
        reader, longest, name_, kept >> 20);
  }
  const int64_t blocked = duration_cast<seconds>(planner_.blocked_for(now)).count();
  if (blocked >= kLongWait.count()) {
    return formatted("checkpoints of {} have been blocked for {} s: {}", name_, blocked,
                     planner_.blocked_by());
  }
  return "";
}

bool Database::file_lags() {
  MutexLock lock(mutex_);
  return !is_all_in_file();
}

WalSize Database::wal_size() {
  MutexLock lock(mutex_);
  return {wal_.frame_count(), wal_.pending_bytes(), wal_.size_bytes()};
}

uint64_t Database::checkpoint_space() {
  MutexLock lock(mutex_);
  const uint64_t pending = wal_.pending_bytes();
  const uint64_t in_memory =
      FileVersions::memory_limit() - std::min(FileVersions::memory_limit(), versions_.kept_bytes());
  return checkpoint_space_for(pending) +
         (readers_.may_be_read() && pending > in_memory ? pending - in_memory : 0);
}

uint64_t Database::durable_point(uint64_t applied, uint64_t* term) {
  MutexLock lock(mutex_);
  const CheckpointRecord& record = versions_.current()->record();
  if (is_all_in_file()) return applied;
  *term = record.term;
  return record.index;
}

}  // namespace dqlite::vfs
