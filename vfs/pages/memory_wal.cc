#include "vfs/pages/memory_wal.h"

#include <algorithm>
#include <utility>

namespace dqlite::vfs {

void MemoryWal::reset(const CommitMark& base) {
  DQLITE_CHECK(checks_, marks_.empty() || base.sequence >= tip().sequence);
  frames_.clear();
  frame_bytes_ = 0;
  memory_bytes_ = 0;
  first_ = base.sequence + 1;
  whole_since_ = base.sequence;
  marks_.assign(1, base);
  proposed_ = 0;
  newest_frames_.clear();
  shrinks_.clear();
}

bool MemoryWal::append(const std::vector<PageImage>& frames, CommitMark mark) {
  const CommitMark before = tip();
  if (!DQLITE_CHECK(checks_, !mark.is_proposed() || mark.proposal != 0)) return false;
  if (!DQLITE_CHECK(checks_, mark.is_proposed() || !has_proposed())) return false;
  if (!DQLITE_CHECK(checks_, mark.is_proposed() || mark.index > before.index)) return false;
  if (!DQLITE_CHECK(checks_, frames_.empty() || frames_.back().sequence <= before.sequence)) return false;

  const size_t mark_count = marks_.size();
  try {
    mark.sequence = before.sequence;
    for (const PageImage& image : frames)
      append_frame(image, ++mark.sequence, image.number > mark.page_count);
    marks_.push_back(mark);
    if (mark.page_count < before.page_count) shrinks_.push_back(mark);
  } catch (...) {
    if (marks_.size() > mark_count) marks_.pop_back();
    cut_frames(before.sequence);
    throw;
  }
  if (mark.is_proposed()) proposed_++;
  return true;
}

// Computes the position from the end, where usually no frame is missing; searches only if one is.
size_t MemoryWal::position(uint64_t sequence) const {
  if (frames_.empty() || sequence > frames_.back().sequence) return frames_.size();
  const uint64_t from_end = frames_.back().sequence - sequence;
  if (from_end < frames_.size()) {
    const size_t at = frames_.size() - 1 - from_end;
    if (frames_[at].sequence == sequence) return at;
  }
  const auto found =
      std::lower_bound(frames_.begin(), frames_.end(), sequence,
                       [](const Frame& frame, uint64_t wanted) { return frame.sequence < wanted; });
  return static_cast<size_t>(found - frames_.begin());
}

void MemoryWal::append_frame(const PageImage& image, uint64_t sequence, bool above_end) {
  frames_.push_back({image, sequence, kNever, above_end});
  frame_bytes_ += image.size();
  if (!image.is_spilled()) memory_bytes_ += image.size();
  if (above_end) return;
  const uint64_t before = newest_frames_.of(image.number);
  newest_frames_.set(image.number, sequence);
  if (before != 0 && holds(before)) frames_[position(before)].replaced = sequence;
}

void MemoryWal::forget_size(const PageImage& image) {
  frame_bytes_ -= image.size();
  if (!image.is_spilled()) memory_bytes_ -= image.size();
}

bool MemoryWal::commit_oldest(uint64_t index, uint64_t term) {
  if (!DQLITE_CHECK(checks_, has_proposed())) return false;
  if (!DQLITE_CHECK(checks_, index > newest().index)) return false;

  CommitMark& oldest = marks_[marks_.size() - proposed_];
  oldest.index = index;
  oldest.term = term;
  proposed_--;
  return true;
}

bool MemoryWal::discard(uint64_t proposal) {
  const auto first = std::find_if(marks_.end() - static_cast<ptrdiff_t>(proposed_), marks_.end(),
                                  [proposal](const CommitMark& mark) { return mark.proposal == proposal; });
  if (first == marks_.end()) return false;
  proposed_ -= static_cast<size_t>(marks_.end() - first);
  marks_.erase(first, marks_.end());
  cut_frames(tip().sequence);
  return true;
}

std::optional<size_t> MemoryWal::commits_after(uint64_t index) const {
  if (marks_.front().index > index) return std::nullopt;
  const auto newest = marks_.rbegin() + static_cast<ptrdiff_t>(proposed_);
  const auto is_older = [index](const CommitMark& mark) { return mark.index <= index; };
  return static_cast<size_t>(std::find_if(newest, marks_.rend(), is_older) - newest);
}

bool MemoryWal::has_proposed_schema() const {
  return std::any_of(marks_.end() - static_cast<ptrdiff_t>(proposed_), marks_.end(),
                     [](const CommitMark& mark) { return mark.changes_schema; });
}

// Drops the frames after `last`. Allocates nothing, since it also cleans up after an allocation that failed.
void MemoryWal::cut_frames(uint64_t last) {
  std::erase_if(shrinks_, [last](const CommitMark& shrink) { return shrink.sequence > last; });
  while (!frames_.empty() && frames_.back().sequence > last) {
    const PageImage& image = frames_.back().image;
    if (newest_frames_.of(image.number) != 0) newest_frames_.change(image.number, 0);
    forget_size(image);
    frames_.pop_back();
  }
  // Frames that were replaced by dropped ones are the newest of their pages again.
  for (Frame& frame : frames_) {
    if (frame.replaced != kNever && frame.replaced > last) frame.replaced = kNever;
    if (frame.above_end || frame.replaced != kNever) continue;
    if (newest_frames_.of(frame.image.number) < frame.sequence) {
      newest_frames_.change(frame.image.number, frame.sequence);
    }
  }
  newest_frames_.trim();
}

// Returns 0 if the page has no frame up to `until`.
uint64_t MemoryWal::newest_frame(uint32_t page_number, uint64_t until) const {
  const uint64_t newest = newest_frames_.of(page_number);
  if (newest <= until) return newest;
  // Slow but rare: almost all callers ask for the newest state.
  for (size_t i = position(until + 1); i > 0; i--) {
    const Frame& frame = frames_[i - 1];
    if (frame.image.number == page_number && !frame.above_end) return frame.sequence;
  }
  return 0;
}

PageImage MemoryWal::newest_between(uint32_t page_number, uint64_t after, uint64_t until) const {
  const uint64_t sequence = newest_frame(page_number, until);
  return sequence > after && holds(sequence) ? frame(sequence) : PageImage();
}

const CommitMark& MemoryWal::newest_at(uint64_t index) const {
  auto above = std::upper_bound(marks_.begin() + 1, marks_.end(), index,
                                [](uint64_t wanted, const CommitMark& mark) { return wanted < mark.index; });
  return *(above - 1);
}

bool MemoryWal::cut_off(const std::vector<CommitMark>& shrinks, uint32_t page_number, uint64_t sequence,
                        uint64_t until) {
  return std::any_of(shrinks.begin(), shrinks.end(), [&](const CommitMark& shrink) {
    // Frames of the shrinking commit itself count as cut, too, if their pages are above its new size.
    return sequence <= shrink.sequence && shrink.sequence <= until && page_number > shrink.page_count;
  });
}

MemoryWal::Found MemoryWal::find(uint32_t page_number, const CommitMark& mark) const {
  if (page_number == 0 || page_number > mark.page_count) return {Source::kNone, {}};
  const uint64_t sequence = newest_frame(page_number, mark.sequence);
  if (sequence > checkpointed()) {
    if (cut_off(shrinks_, page_number, sequence, mark.sequence)) return {Source::kZeros, {}};
    return {Source::kFrame, frame(sequence)};
  }
  bool in_file = page_number <= marks_.front().page_count;
  if (!in_file || cut_off(shrinks_, page_number, checkpointed(), mark.sequence)) return {Source::kZeros, {}};
  return {Source::kFile, {}};
}

std::vector<PageImage> MemoryWal::changes_until(const CommitMark& mark) const {
  Excerpt excerpt(*this, mark);
  excerpt.copy_more(*this, SIZE_MAX);
  return excerpt.changes();
}

MemoryWal::Excerpt::Excerpt(const MemoryWal& wal, const CommitMark& mark)
    : mark_(mark),
      checkpointed_(wal.checkpointed()),
      pages_in_file_(wal.marks_.front().page_count),
      shrinks_(wal.shrinks_) {
  DQLITE_CHECK(wal.checks_, mark.sequence >= wal.whole_since());
}

bool MemoryWal::Excerpt::copy_more(const MemoryWal& wal, size_t most) {
  if (!DQLITE_CHECK(wal.checks_, wal.checkpointed() == checkpointed_)) return false;
  const uint64_t last = frames_.empty() ? checkpointed_ : frames_.back().sequence;
  const size_t first = wal.position(last + 1);
  const size_t left = wal.position(mark_.sequence + 1) - first;
  const auto begin = wal.frames_.begin() + static_cast<ptrdiff_t>(first);
  frames_.insert(frames_.end(), begin, begin + static_cast<ptrdiff_t>(std::min(left, most)));
  return left > most;
}

std::vector<PageImage> MemoryWal::Excerpt::changes() const {
  // Positions of the frames that count, sorted by page and age. Small integers, since there may be many.
  std::vector<uint32_t> order;
  order.reserve(frames_.size());
  for (size_t i = 0; i < frames_.size(); i++) {
    const Frame& frame = frames_[i];
    if (!frame.above_end && frame.image.number <= mark_.page_count) order.push_back(static_cast<uint32_t>(i));
  }
  const auto number_of = [this](uint32_t i) { return frames_[i].image.number; };
  std::sort(order.begin(), order.end(), [&](uint32_t a, uint32_t b) {
    return number_of(a) != number_of(b) ? number_of(a) < number_of(b) : a < b;
  });
  // Pages of the file that were cut off and came back into range differ from the file, whether they were
  // written or not.
  uint64_t cut = UINT32_MAX;
  for (const CommitMark& shrink : shrinks_) {
    if (shrink.sequence <= mark_.sequence) cut = std::min<uint64_t>(cut, shrink.page_count);
  }
  const uint64_t cut_end = std::min(pages_in_file_, mark_.page_count);
  std::vector<PageImage> changes;
  changes.reserve(order.size());
  const auto add_zeros_below = [&](uint64_t number) {
    for (; cut < cut_end && cut + 1 < number; cut++)
      changes.emplace_back(static_cast<uint32_t>(cut + 1), nullptr);
  };
  for (size_t k = 0; k < order.size(); k++) {
    const uint32_t number = number_of(order[k]);
    if (k + 1 < order.size() && number_of(order[k + 1]) == number) continue;
    add_zeros_below(number);
    if (cut + 1 == number) cut++;
    const bool is_zeros = cut_off(shrinks_, number, frames_[order[k]].sequence, mark_.sequence);
    changes.push_back(is_zeros ? PageImage(number, nullptr) : frames_[order[k]].image);
  }
  add_zeros_below(UINT64_MAX);
  return changes;
}

void MemoryWal::checkpointed_at(const CommitMark& mark) {
  if (!DQLITE_CHECK(checks_, mark.sequence >= checkpointed())) return;
  if (!DQLITE_CHECK(checks_, mark.index <= newest().index)) return;

  const CommitMark reached = mark;
  while (marks_.size() > 1 && marks_.front().index < reached.index) marks_.pop_front();
  marks_.front() = reached;
  std::erase_if(shrinks_, [&](const CommitMark& shrink) { return shrink.sequence <= reached.sequence; });
}

void MemoryWal::release(uint64_t sequence) {
  sequence = std::min(sequence, checkpointed());
  first_ = std::max(first_, sequence + 1);
  while (!frames_.empty() && frames_.front().sequence <= sequence) {
    forget_size(frames_.front().image);
    frames_.pop_front();
  }
  newest_frames_.forget(sequence);
  DQLITE_CHECK(checks_, memory_bytes_ <= frame_bytes_ && (frame_bytes_ == 0 || !frames_.empty()));
}

bool MemoryWal::page_numbers(uint64_t from, uint64_t to, std::vector<uint32_t>& out) const {
  if (from >= to) return true;
  if (from + 1 < first_ || to > tip().sequence) return false;
  out.assign(to - from, 0);
  auto frame = frames_.begin() + static_cast<ptrdiff_t>(position(from + 1));
  for (; frame != frames_.end() && frame->sequence <= to; ++frame)
    out[frame->sequence - from - 1] = frame->image.number;
  return true;
}

// Allocates nothing: it runs with each commit, which must not fail here.
void MemoryWal::prune(const std::vector<Sight>& sights, uint64_t all_after) {
  const uint64_t last = newest().sequence;
  const auto is_seen = [&](const Frame& frame) {
    if (frame.sequence > std::min(last, all_after)) return true;
    if (frame.above_end) return false;
    if (frame.sequence > checkpointed() && frame.replaced > last) return true;
    return std::any_of(sights.begin(), sights.end(), [&frame](const Sight& sight) {
      return sight.from < frame.sequence && frame.sequence <= sight.to && sight.to < frame.replaced;
    });
  };
  size_t kept = 0;
  for (size_t i = 0; i < frames_.size(); i++) {
    if (!is_seen(frames_[i])) {
      forget_size(frames_[i].image);
      continue;
    }
    if (kept != i) frames_[kept] = std::move(frames_[i]);
    kept++;
  }
  frames_.erase(frames_.begin() + static_cast<ptrdiff_t>(kept), frames_.end());
  whole_since_ = last;
}

// A proposed frame could be discarded before `replace`, and its sequence used again.
std::vector<MemoryWal::Numbered> MemoryWal::oldest_in_memory(uint64_t bytes, uint64_t after) const {
  std::vector<Numbered> found;
  uint64_t size = 0;
  for (size_t i = position(after + 1); i < frames_.size(); i++) {
    const Frame& frame = frames_[i];
    if (size >= bytes || frame.sequence > newest().sequence) break;
    if (frame.image.is_spilled() || frame.image.is_zeros()) continue;
    found.push_back({frame.sequence, frame.image});
    size += frame.image.size();
  }
  return found;
}

void MemoryWal::replace(const std::vector<Numbered>& spilled) {
  for (const Numbered& page : spilled) {
    const size_t at = position(page.sequence);
    if (at == frames_.size() || frames_[at].sequence != page.sequence) continue;
    if (frames_[at].image.is_spilled()) continue;
    if (!DQLITE_CHECK(checks_, frames_[at].image.number == page.image.number)) return;
    memory_bytes_ -= frames_[at].image.size();
    frames_[at].image = page.image;
  }
}

}  // namespace dqlite::vfs
