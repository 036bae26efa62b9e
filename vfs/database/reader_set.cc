#include "vfs/database/reader_set.h"

#include <new>

namespace dqlite::vfs {

void ReaderSet::remove(ReadSnapshot& reader) {
  std::erase(readers_, &reader);
  release_frames();
}

void ReaderSet::hold(ReadSnapshot& reader, const CommitMark& mark) const {
  reader.of_file = false;
  reader.backfill = wal_.checkpointed();
  reader.sequence = mark.sequence;
  reader.valid = DQLITE_CHECK(checks_, can_hold(mark)) ? UINT64_MAX : 0;
  reader.writes = false;
  reader.overtaken_at = {};
  // Compares log indexes, because a commit that changed no page has no frames, and the next writer must still
  // depend on it.
  reader.state = mark.index == wal_.newest().index ? read_state_.state.load() : 0;
  reader.idle_file.reset();
  reader.active = true;
}

bool ReaderSet::can_hold(const CommitMark& mark) const {
  return mark.sequence >= std::max({wal_.checkpointed(), checkpoint_target_, wal_.whole_since()});
}

bool ReaderSet::may_be_read() const {
  const auto is_active = [](const ReadSnapshot* reader) { return reader->active.load(); };
  return observer_ != nullptr || std::any_of(readers_.begin(), readers_.end(), is_active);
}

std::string ReaderSet::longest_reader(Deadline& since) {
  for (const ReadSnapshot* reader : readers_) {
    if (reader->active && reader->overtaken_at != Deadline{}) since = std::min(since, reader->overtaken_at);
  }
  const std::string other = observer_ == nullptr ? "" : observer_->longest_reader(since);
  return other.empty() ? "this process" : other;
}

void ReaderSet::retire_observer() {
  if (observer_ != nullptr) observer_->retire();
  observer_.reset();
}

void ReaderSet::state_changed() {
  DQLITE_CHECK(checks_, wal_.checkpointed() >= read_state_.checkpointed.load());
  read_state_.checkpointed.store(wal_.checkpointed());
  read_state_.state.fetch_add(1);
}

void ReaderSet::proposals_discarded() {
  const uint64_t last = wal_.tip().sequence;
  for (ReadSnapshot* reader : readers_) {
    if (reader->active && reader->sequence > last) reader->valid = std::min(reader->valid, last);
  }
}

void ReaderSet::copy_replaced() {
  for (ReadSnapshot* reader : readers_) reader->valid = std::min(reader->valid, reader->backfill);
}

bool ReaderSet::give_up_spilling_scans(const FileVersions& versions) {
  bool has_given_up = false;
  for (ReadSnapshot* reader : readers_) {
    if (reader->scanned_file == nullptr || !versions.spills(*reader->scanned_file)) continue;
    reader->active = false;
    reader->scanned_file.reset();
    has_given_up = true;
  }
  return has_given_up;
}

void ReaderSet::release_frames() {
  uint64_t needed = wal_.checkpointed();
  for_each([&](ReadSnapshot& reader) {
    if (reader.active) {
      needed = std::min(needed, reader.backfill);
    } else if (reader.state != read_state_.state.load()) {
      reader.idle_file.reset();  // an idle connection must not keep old pages alive
    }
  });
  wal_.release(needed);
  if (observer_ != nullptr) observer_->frames_released(needed);
}

void ReaderSet::prune() {
  if (wal_.memory_bytes() < prune_at_) return;
  std::vector<MemoryWal::Sight> sights;
  uint64_t all_after = UINT64_MAX;
  try {
    // A running checkpoint reads these frames.
    if (checkpoint_target_ != 0) sights.push_back({wal_.checkpointed(), checkpoint_target_});
    for_each([&](const ReadSnapshot& reader) {
      if (!reader.active || reader.of_file) return;
      const uint64_t to = std::min(reader.sequence, reader.valid);
      if (reader.writes) all_after = std::min(all_after, to);
      // Uncommitted frames stay in any case. A reader that was shown them may have to do without
      // (`fall_back`).
      const uint64_t seen = std::min(to, wal_.newest().sequence);
      if (seen < wal_.newest().sequence || reader.backfill < wal_.checkpointed()) {
        sights.push_back({reader.backfill, seen});
      }
    });
  } catch (const std::bad_alloc&) {
    return;
  }
  wal_.prune(sights, all_after);
  prune_at_ = next_prune_limit();
}

}  // namespace dqlite::vfs
