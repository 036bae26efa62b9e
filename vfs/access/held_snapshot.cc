#include "vfs/access/held_snapshot.h"

#include <algorithm>
#include <vector>

namespace dqlite::vfs {
namespace {

Status held_snapshot_lost() {
  return {Code::kBusy, "read snapshot lost: the state being read is no longer available; retry"};
}

}  // namespace

Status HeldSnapshot::find_frames() {
  std::vector<uint32_t> numbers;
  if (!state_.page_numbers(view_.backfill, view_.mark.sequence, numbers)) return held_snapshot_lost();

  uint64_t sequence = view_.backfill;
  for (const uint32_t number : numbers) newest_frames_[number] = ++sequence;
  has_frames_ = true;
  return Status::ok();
}

Status HeldSnapshot::read(uint32_t page_number, std::span<uint8_t> out) {
  if (!has_frames_) DQLITE_TRY(find_frames());

  if (const auto newest = newest_frames_.find(page_number); newest != newest_frames_.end()) {
    const PageImage frame = state_.frame(newest->second);
    return frame.number == page_number ? frame.read(out) : held_snapshot_lost();
  }

  std::ranges::fill(out, uint8_t{0});
  return page_number > view_.file_page_count ? Status::ok() : state_.read_file(view_, page_number, out);
}

}  // namespace dqlite::vfs
