#include "vfs/replica/withheld_databases.h"

#include <algorithm>

namespace dqlite::vfs {

// A file has its part of every entry up to its own index. So no entry up to the index of the oldest file is awaited.
void WithheldDatabases::withhold_newer_files(const std::vector<SharedDatabase>& databases) {
  uint64_t oldest = UINT64_MAX;
  for (const SharedDatabase& database : databases) {
    if (database->id() != 0) oldest = std::min(oldest, database->committed().mark.index);
  }

  for (const SharedDatabase& database : databases) {
    const uint64_t entry = last_shared_entry(database->committed().file->record());
    if (entry > oldest && !database->is_quarantined()) withhold(*database, entry);
  }
}

void WithheldDatabases::withhold(Database& database, uint64_t entry) {
  const SharedDatabase shared = database.shared_from_this();
  const MutexLock lock(mutex_);
  const uint64_t earlier = database.awaited_entry();
  const uint64_t awaited = entry > applied_ ? entry : 0;
  if (awaited == earlier) return;

  if (awaited != 0) by_entry_.emplace(awaited, shared);
  const bool was_listed = by_entry_.erase({earlier, shared}) != 0;
  DQLITE_CHECK(database.checks(), was_listed == (earlier != 0));
  database.set_awaited_entry(awaited);
  released_.notify_all();
}

void WithheldDatabases::applied(uint64_t index) {
  const MutexLock lock(mutex_);
  applied_ = std::max(applied_, index);
  release_up_to(applied_);
}

void WithheldDatabases::release_all() {
  const MutexLock lock(mutex_);
  release_up_to(UINT64_MAX);
}

void WithheldDatabases::release_up_to(uint64_t index) {
  while (!by_entry_.empty() && by_entry_.begin()->first <= index) {
    const auto& [entry, database] = *by_entry_.begin();
    if (DQLITE_CHECK(database->checks(), database->awaited_entry() == entry)) database->set_awaited_entry(0);
    by_entry_.erase(by_entry_.begin());
    released_.notify_all();
  }
}

uint64_t WithheldDatabases::awaited_entry() {
  const MutexLock lock(mutex_);
  return by_entry_.empty() ? 0 : by_entry_.rbegin()->first;
}

Status WithheldDatabases::wait_readable(Database& database, Clock::duration timeout) {
  if (!database.is_withheld()) return database.availability();

  const Deadline deadline = Clock::now() + timeout;
  const MutexLock lock(mutex_);
  while (database.is_withheld() && released_.wait_until(mutex_, deadline)) {
  }
  return database.readability();
}

}  // namespace dqlite::vfs
