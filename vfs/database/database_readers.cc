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

void Database::remove_reader(ReadSnapshot& reader) {
  MutexLock lock(mutex_);
  readers_.remove(reader);
}

void Database::changed() {
  readers_.state_changed();
  tell_observer();
  tell_decided();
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

}  // namespace dqlite::vfs
