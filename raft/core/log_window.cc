#include "raft/core/log_window.h"

#include <algorithm>

namespace dqlite::raft {

namespace {

// An entry without payload takes memory too.
size_t memory_of(const Entry& entry) {
  return sizeof(Entry) + entry.size_bytes();
}

}  // namespace

LogWindow::LogWindow(EntryId start, std::vector<EntryId> runs, Index last_index)
    : start_(start), runs_(std::move(runs)), last_index_(last_index) {}

std::optional<Term> LogWindow::term_at(Index index) const {
  if (index == start_.index) return start_.term;
  if (index < start_.index || index > last_index_) return std::nullopt;
  auto after = std::upper_bound(runs_.begin(), runs_.end(), index,
                                [](Index wanted, const EntryId& run) { return wanted < run.index; });
  if (after == runs_.begin()) return std::nullopt;
  return std::prev(after)->term;
}

EntryId LogWindow::largest_not_above(Index index, Term term) const {
  index = std::min(index, last_index_);
  if (index < start_.index) return {index, 0};
  for (auto run = runs_.rbegin(); run != runs_.rend(); ++run) {
    if (run->index > index) continue;
    if (run->term <= term) return {index, run->term};
    index = run->index - 1;
  }
  return start_;
}

void LogWindow::append(Entry entry) {
  last_index_ = entry.index;
  if (runs_.empty() || runs_.back().term != entry.term) runs_.push_back(entry.id());
  cached_bytes_ += memory_of(entry);
  cache_.push_back(std::move(entry));
}

void LogWindow::truncate_from(Index from) {
  while (!cache_.empty() && cache_.back().index >= from) {
    cached_bytes_ -= memory_of(cache_.back());
    cache_.pop_back();
  }
  while (!runs_.empty() && runs_.back().index >= from) runs_.pop_back();
  last_index_ = from - 1;
}

void LogWindow::compact_to(EntryId start) {
  while (!cache_.empty() && cache_.front().index <= start.index) forget_front();
  // The run of the first remaining entry now begins with that entry.
  size_t keep = 0;
  while (keep < runs_.size() && runs_[keep].index <= start.index) keep++;
  if (keep > 0) {
    if (start.index < last_index_ && (keep == runs_.size() || runs_[keep].index > start.index + 1)) {
      keep--;
      runs_[keep].index = start.index + 1;
    }
    runs_.erase(runs_.begin(), runs_.begin() + static_cast<std::ptrdiff_t>(keep));
  }
  start_ = start;
}

void LogWindow::reset(EntryId start) {
  cache_.clear();
  cached_bytes_ = 0;
  runs_.clear();
  start_ = start;
  last_index_ = start.index;
}

const Entry* LogWindow::cached(Index index) const {
  const Index begin = cache_begin();
  if (index < begin || index > last_index_) return nullptr;
  return &cache_[index - begin];
}

std::vector<Entry> LogWindow::slice(Index from, Index to, size_t max_bytes) const {
  std::vector<Entry> entries;
  size_t bytes = 0;
  for (Index index = from; index <= to; index++) {
    const Entry* entry = cached(index);
    if (entry == nullptr) break;
    bytes += entry->size_bytes();
    if (!entries.empty() && bytes > max_bytes) break;
    entries.push_back(*entry);
  }
  return entries;
}

bool LogWindow::has_bytes(Index from, size_t bytes) const {
  size_t found = 0;
  for (Index index = from; index <= last_index_ && found < bytes; index++) {
    const Entry* entry = cached(index);
    if (entry == nullptr) return true;
    found += entry->size_bytes();
  }
  return found >= bytes;
}

void LogWindow::evict(Index up_to, size_t cache_bytes) {
  while (cached_bytes_ > cache_bytes && !cache_.empty() && cache_.front().index <= up_to) forget_front();
}

void LogWindow::forget_front() {
  cached_bytes_ -= memory_of(cache_.front());
  cache_.pop_front();
}

}  // namespace dqlite::raft
