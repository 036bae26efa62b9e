#include "vfs/database/checkpoint_planner.h"

#include <algorithm>

namespace dqlite::vfs {

uint64_t bytes_kept_for_readers(const CheckpointPlan& plan, const CheckpointRecord& file,
                                const std::vector<PageImage>& pages) {
  if (!plan.older_pinned) return 0;

  const auto new_pages = std::ranges::upper_bound(pages, file.page_count, {}, &PageImage::number);
  uint64_t replaced = static_cast<uint64_t>(new_pages - pages.begin());
  if (file.page_count > plan.target.page_count) replaced += file.page_count - plan.target.page_count;
  return replaced * file.page_size;
}

CheckpointPlan CheckpointPlanner::plan(const MemoryWal& wal, ReaderSet& readers, const CheckpointRecord& file,
                                       uint64_t durable_index, Deadline now) {
  if (postponed_index_ <= file.index || wal.newest_at(postponed_index_).sequence < wal.whole_since()) {
    postponed_index_ = 0;
  }
  const uint64_t bound = postponed_index_ == 0 ? durable_index : std::min(durable_index, postponed_index_);
  CheckpointPlan plan;
  plan.target = wal.newest_at(bound);
  plan.is_last = wal.newest_at(durable_index).index == plan.target.index;
  plan.is_possible = plan.target.index == file.index || plan.target.sequence >= wal.whole_since();
  readers.for_each([&](ReadSnapshot& reader) {
    // A reader whose frames were discarded continues with the state before them.
    if (!reader.active || std::min(reader.sequence, reader.valid) >= plan.target.sequence) return;
    plan.older_pinned = true;
    plan.present_pinned |= (reader.of_file ? reader.sequence : reader.backfill) >= wal.checkpointed();
    if (reader.of_file) return;
    plan.older_connection = true;
    if (reader.overtaken_at == Deadline{}) reader.overtaken_at = now;
  });
  return plan;
}

bool CheckpointPlanner::postpone(const CheckpointPlan& plan, const CheckpointRecord& file,
                                 const std::vector<PageImage>& pages, Clock::duration timeout, Deadline now) {
  if (!plan.older_connection || bytes_kept_for_readers(plan, file, pages) <= FileVersions::memory_limit())
    return false;
  if (postponed_since_ == Deadline{}) postponed_since_ = now;
  if (now >= postponed_since_ + timeout) return false;
  postponed_index_ = plan.target.index;
  return true;
}

void CheckpointPlanner::note_outcome(const Status& outcome, Deadline now) {
  if (outcome) {
    postponed_since_ = {};
    blocked_since_ = {};
    return;
  }
  if (blocked_since_ == Deadline{}) blocked_since_ = now;
  blocked_by_ = outcome.message();
}

}  // namespace dqlite::vfs
