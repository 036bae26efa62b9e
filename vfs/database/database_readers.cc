// The readers of a database: which committed state each one holds, and what is kept for it.
#include <algorithm>
#include <new>

#include "vfs/database/database.h"

namespace dqlite::vfs {

void Database::observe(std::shared_ptr<DatabaseObserver> observer) {
  std::lock_guard lock(mutex_);
  observer_ = std::move(observer);
  tell_observer();
}

void Database::tell_observer() {
  if (observer_ != nullptr && !observer_->changed(wal_, versions_.current(), !is_quarantined_))
    retire_observer();
}

void Database::retire_observer() {
  if (observer_ != nullptr) observer_->retire();
  observer_.reset();
}

void Database::release_unread() {
  std::lock_guard lock(mutex_);
  release_frames();
}

CommitMark Database::mark_at(uint64_t index) {
  std::lock_guard lock(mutex_);
  const CommitMark& mark = wal_.newest_at(index);
  return mark.index == index ? mark : CommitMark{.index = index};
}

void Database::add_reader(ReadSnapshot& reader) {
  std::lock_guard lock(mutex_);
  readers_.push_back(&reader);
}

void Database::remove_reader(ReadSnapshot& reader) {
  std::lock_guard lock(mutex_);
  std::erase(readers_, &reader);
  release_frames();
}

void Database::changed() {
  read_state_.checkpointed.store(wal_.checkpointed());
  read_state_.state.fetch_add(1);
  tell_observer();
  tell_decided();
}

void Database::hold(ReadSnapshot& reader, const DatabaseView& shown) {
  reader.of_file = false;
  reader.backfill = shown.backfill;
  reader.sequence = shown.mark.sequence;
  reader.valid = UINT64_MAX;
  reader.writes = false;
  reader.in_the_way_since = {};
  // Compares log indexes: a commit that left all pages as they were has no frames, and whoever writes must
  // stand on it all the same.
  reader.state = shown.mark.index == wal_.newest().index ? read_state_.state.load() : 0;
  reader.idle_file.reset();
  reader.active = true;
}

DatabaseView Database::begin_read(ReadSnapshot& reader) {
  std::lock_guard lock(mutex_);
  DatabaseView now = view(wal_.newest());
  hold(reader, now);
  return now;
}

DatabaseView Database::committed_by(ReadSnapshot& reader, const CommitMark& mark) {
  std::lock_guard lock(mutex_);
  reader.sequence = mark.sequence;
  reader.writes = false;
  return view(wal_.newest());
}

PinnedVersion Database::begin_same_read(ReadSnapshot& reader) {
  // Compared before as well, since a reader that says it is active may keep a checkpoint waiting.
  if (read_state_.state.load() != reader.state) return nullptr;
  reader.active = true;
  if (read_state_.state.load() == reader.state) return std::move(reader.idle_file);
  reader.active = false;
  std::lock_guard lock(mutex_);
  release_frames();
  return nullptr;
}

std::optional<DatabaseView> Database::begin_read_again(ReadSnapshot& reader, const DatabaseView& shown) {
  std::lock_guard lock(mutex_);
  const uint64_t oldest = std::max({wal_.checkpointed(), checkpoint_target_, wal_.whole_since()});
  if (shown.epoch != epoch_ || shown.mark.sequence < oldest) return std::nullopt;
  DatabaseView now = view(shown.mark);
  hold(reader, now);
  return now;
}

void Database::end_read(ReadSnapshot& reader, PinnedVersion file) {
  if (!reader.active) return;
  reader.idle_file = std::move(file);
  reader.active = false;
  if (reader.backfill >= read_state_.checkpointed.load()) return;
  std::lock_guard lock(mutex_);
  release_frames();
}

PinnedVersion Database::begin_file_read(ReadSnapshot& reader, uint64_t& index, uint64_t& term) {
  std::unique_lock lock(mutex_);
  // A running checkpoint has already decided which old pages are needed.
  checkpoint_ended_.wait(lock, [&] { return checkpoint_target_ == 0; });
  reader.of_file = true;
  reader.backfill = UINT64_MAX;
  reader.sequence = wal_.checkpointed();
  reader.active = true;
  readers_.push_back(&reader);
  PinnedVersion version = versions_.current();
  if (!is_all_in_file() && version->record().index < index) {
    index = version->record().index;
    term = version->record().term;
  }
  return version;
}

void Database::end_file_read(ReadSnapshot& reader) {
  remove_reader(reader);
}

PageImage Database::frame(const ReadSnapshot& reader, uint64_t sequence) {
  std::lock_guard lock(mutex_);
  return !is_quarantined_ && sequence <= reader.valid && wal_.holds(sequence) ? wal_.frame(sequence)
                                                                              : PageImage();
}

bool Database::page_numbers(const ReadSnapshot& reader, uint64_t from, uint64_t to,
                            std::vector<uint32_t>& out) {
  std::lock_guard lock(mutex_);
  return to <= reader.valid && wal_.page_numbers(from, to, out);
}

void Database::release_frames() {
  uint64_t needed = wal_.checkpointed();
  visit_readers([&](ReadSnapshot& reader) {
    if (reader.active) {
      needed = std::min(needed, reader.backfill);
    } else if (reader.state != read_state_.state.load()) {
      reader.idle_file.reset();  // an idle connection must not keep old pages alive
    }
  });
  wal_.release(needed);
}

// Called with each commit. Searches only when the frames in memory have doubled since the last time, so that
// a commit costs little on average.
void Database::prune() {
  if (wal_.memory_bytes() < prune_at_) return;
  std::vector<MemoryWal::Sight> sights;
  uint64_t all_after = UINT64_MAX;
  try {
    // A running checkpoint reads these frames.
    if (checkpoint_target_ != 0) sights.push_back({wal_.checkpointed(), checkpoint_target_});
    visit_readers([&](const ReadSnapshot& reader) {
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
  prune_at_ = std::max(kPruneFrom, 2 * wal_.memory_bytes());
}

}  // namespace dqlite::vfs
