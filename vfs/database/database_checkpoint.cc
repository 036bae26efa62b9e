// Checkpoints of a database, and what is kept while none can be made, or while somebody reads what it
// replaces.
#include <algorithm>
#include <new>

#include "vfs/database/database.h"

namespace dqlite::vfs {
namespace {

using std::chrono::steady_clock;
using Time = steady_clock::time_point;

// Memory for frames that wait for a checkpoint which cannot be made now. More go to a spill file.
constexpr uint64_t kFramesInMemory = 64 << 20;
// How long something may be in the way before `long_wait` mentions it.
constexpr std::chrono::seconds kLongWait{10};

}  // namespace

// Compares log indexes: a commit that left all pages as they were has no frames on a node that decoded it.
bool Database::is_all_in_file() const {
  return wal_.newest().index == versions_.current()->record().index && skipped_entry_ == 0;
}

// Copies the frames some at a time, with the mutex held only meanwhile: a large transaction has many.
std::vector<PageImage> Database::copy_changes(MemoryWal::Excerpt& excerpt) {
  constexpr size_t kFramesAtOnce = 4096;
  for (bool is_more = true; is_more;) {
    MutexLock lock(mutex_);
    is_more = excerpt.copy_more(wal_, kFramesAtOnce);
  }
  return excerpt.changes();
}

Result<DatabaseCheckpoint> Database::checkpoint(uint64_t durable_index, Time deadline) {
  MutexLock work(file_watcher_.file_mutex());
  if (Status served = availability(); !served) return Status(Code::kBusy, served.message());
  if (Status placed = file_watcher_.check_now(); !placed) {
    return Status(placed.code() == Code::kCorrupt ? Code::kCorrupt : Code::kBusy, placed.message());
  }
  CheckpointPlan plan;
  const CheckpointRecord record = versions_.file().record();
  std::optional<MemoryWal::Excerpt> excerpt;
  {
    MutexLock lock(mutex_);
    plan = planner_.plan(wal_, readers_, record, durable_index, Clock::now());
    if (!plan.is_possible) return DatabaseCheckpoint{{}, record.index};
    // Compares log indexes, as in `is_all_in_file`: nodes that checkpoint one commit write the same stamp.
    if (plan.target.index == record.index) return DatabaseCheckpoint{{}, durable_index};
    excerpt.emplace(wal_, plan.target);
    readers_.set_checkpoint_target(plan.target.sequence);
  }
  Result<CheckpointCost> cost = CheckpointCost{};
  try {
    cost = carry_out(plan, record, *excerpt, deadline);
  } catch (const std::bad_alloc&) {
    cost = Status(Code::kFull, "out of memory");  // needs no allocation itself
  }
  // The file must have its name before the log may drop what is in it.
  if (cost) (void)file_watcher_.check_now();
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

// Moves the pages of a plan to the file.
Result<CheckpointCost> Database::carry_out(const CheckpointPlan& plan, CheckpointRecord record,
                                           MemoryWal::Excerpt& excerpt, Time deadline) {
  const CommitMark& target = plan.target;
  const std::vector<PageImage> pages = copy_changes(excerpt);
  if (MutexLock lock(mutex_); planner_.postpone(plan, record, pages, limits_.reader_timeout, Clock::now())) {
    Deadline since = Clock::now();
    return Status(Code::kBusy, "the checkpoint of " + name_ + " waits for a read transaction of " +
                                   readers_.longest_reader(since) +
                                   " that began long ago and needs the old pages: end it");
  }
  record.page_count = target.page_count;
  record.index = target.index;
  record.term = target.term;
  record.checksum = target.checksum;
  Result<CheckpointCost> cost =
      versions_.advance(record, pages, plan.older_pinned, deadline, plan.present_pinned);
  mutex_.lock();
  const std::shared_ptr<DatabaseObserver> observer = readers_.observer();
  mutex_.unlock();
  if (cost && observer != nullptr) observer->file_changed(pages, target);
  return cost;
}

// Moves frames that take too much memory to a spill file, while no checkpoint can be made. They stay in
// memory if the disk is full.
void Database::spill_frames() {
  std::vector<MemoryWal::Numbered> pages;
  {
    MutexLock lock(mutex_);
    if (wal_.memory_bytes() <= kFramesInMemory) return;
    pages = wal_.oldest_in_memory(wal_.memory_bytes() - kFramesInMemory / 2);
  }
  FrameList list = versions_.file().page_list(0);
  for (const MemoryWal::Numbered& page : pages) {
    if (!list.append(page.image.number, Bytes(*page.image.bytes()))) return;
  }
  const std::vector<PageImage> spilled = list.take();
  for (size_t i = 0; i < pages.size(); i++) pages[i].image = spilled[i];
  MutexLock lock(mutex_);
  wal_.replace(pages);
}

std::string Database::long_wait(Time now) {
  using std::chrono::seconds;
  MutexLock lock(mutex_);
  Time since = now;
  const std::string reader = readers_.longest_reader(since);
  const int64_t longest = duration_cast<seconds>(now - since).count();
  if (longest >= kLongWait.count()) {
    const uint64_t kept = versions_.kept_bytes() + wal_.size_bytes() - wal_.pending_bytes();
    return "a read transaction of " + reader + " has been open for more than " + std::to_string(longest) +
           " s: for it the node keeps old pages of " + name_ + ", " + std::to_string(kept >> 20) +
           " MB of them in memory; end it";
  }
  const int64_t blocked = duration_cast<seconds>(planner_.blocked_for(now)).count();
  if (blocked >= kLongWait.count()) {
    return "no checkpoint of " + name_ + " could be made for " + std::to_string(blocked) +
           " s: " + planner_.blocked_by();
  }
  return "";
}

uint64_t Database::wal_frames() {
  MutexLock lock(mutex_);
  return wal_.frame_count();
}

uint64_t Database::wal_bytes() {
  MutexLock lock(mutex_);
  return wal_.size_bytes();
}

uint64_t Database::pending_bytes() {
  MutexLock lock(mutex_);
  return wal_.pending_bytes();
}

uint64_t Database::checkpoint_space() {
  MutexLock lock(mutex_);
  const uint64_t pending = wal_.pending_bytes();
  const uint64_t in_memory =
      FileVersions::kMemoryLimit - std::min(FileVersions::kMemoryLimit, versions_.kept_bytes());
  return 2 * pending + (readers_.may_be_read() && pending > in_memory ? pending - in_memory : 0);
}

uint64_t Database::durable_point(uint64_t applied, uint64_t* term) {
  MutexLock lock(mutex_);
  const CheckpointRecord& record = versions_.current()->record();
  if (is_all_in_file()) return applied;
  *term = record.term;
  return record.index;
}

}  // namespace dqlite::vfs
