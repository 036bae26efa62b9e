// The readers of a database: which committed state each one holds, and what is kept for it.
#include <algorithm>
#include <new>

#include "vfs/database/database.h"

namespace dqlite::vfs {

void Database::observe(std::shared_ptr<DatabaseObserver> observer) {
  MutexLock lock(mutex_);
  readers_.set_observer(std::move(observer));
  tell_observer();
}

void Database::tell_observer() {
  DatabaseObserver* observer = readers_.observer().get();
  if (observer != nullptr && !observer->changed(wal_, versions_.current(), !is_quarantined_))
    readers_.retire_observer();
}

void Database::release_unread() {
  MutexLock lock(mutex_);
  readers_.release_frames();
}

CommitMark Database::mark_at(uint64_t index) {
  MutexLock lock(mutex_);
  const CommitMark& mark = wal_.newest_at(index);
  return mark.index == index ? mark : CommitMark{.index = index};
}

void Database::add_reader(ReadSnapshot& reader) {
  MutexLock lock(mutex_);
  readers_.add(reader);
}

void Database::remove_reader(ReadSnapshot& reader) {
  MutexLock lock(mutex_);
  readers_.remove(reader);
}

void Database::changed() {
  readers_.state_changed();
  tell_observer();
  tell_decided();
}

DatabaseView Database::begin_read(ReadSnapshot& reader) {
  MutexLock lock(mutex_);
  DatabaseView now = view(wal_.newest());
  readers_.hold(reader, now.mark);
  return now;
}

DatabaseView Database::committed_by(ReadSnapshot& reader, const CommitMark& mark) {
  MutexLock lock(mutex_);
  reader.sequence = mark.sequence;
  reader.writes = false;
  return view(wal_.newest());
}

PinnedVersion Database::begin_same_read(ReadSnapshot& reader) {
  // Compared before as well, since a reader that says it is active may keep a checkpoint waiting.
  if (readers_.read_state().state.load() != reader.state) return nullptr;
  reader.active = true;
  if (readers_.read_state().state.load() == reader.state) return std::move(reader.idle_file);
  reader.active = false;
  MutexLock lock(mutex_);
  readers_.release_frames();
  return nullptr;
}

std::optional<DatabaseView> Database::begin_read_again(ReadSnapshot& reader, const DatabaseView& shown) {
  MutexLock lock(mutex_);
  if (shown.epoch != epoch_ || !readers_.can_hold(shown.mark)) return std::nullopt;
  DatabaseView now = view(shown.mark);
  readers_.hold(reader, now.mark);
  return now;
}

void Database::end_read(ReadSnapshot& reader, PinnedVersion file) {
  if (!reader.active) return;
  reader.idle_file = std::move(file);
  reader.active = false;
  if (reader.backfill >= readers_.read_state().checkpointed.load()) return;
  MutexLock lock(mutex_);
  readers_.release_frames();
}

PinnedVersion Database::begin_file_read(ReadSnapshot& reader, uint64_t& index, uint64_t& term) {
  MutexLock lock(mutex_);
  // A running checkpoint has already decided which old pages are needed.
  while (readers_.checkpoint_target() != 0) checkpoint_ended_.wait(mutex_);
  reader.of_file = true;
  reader.backfill = UINT64_MAX;
  reader.sequence = wal_.checkpointed();
  reader.active = true;
  readers_.add(reader);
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
  MutexLock lock(mutex_);
  return !is_quarantined_ && sequence <= reader.valid && wal_.holds(sequence) ? wal_.frame(sequence)
                                                                              : PageImage();
}

bool Database::page_numbers(const ReadSnapshot& reader, uint64_t from, uint64_t to,
                            std::vector<uint32_t>& out) {
  MutexLock lock(mutex_);
  return to <= reader.valid && wal_.page_numbers(from, to, out);
}

}  // namespace dqlite::vfs
