#include "vfs/sharing/recent_databases.h"

#include "vfs/sharing/guest_database.h"

namespace dqlite::vfs {

void RecentDatabases::add(const std::shared_ptr<GuestDatabase>& database, Deadline now) {
  std::erase_if(entries_, [&](const Entry& entry) { return entry.database == database; });
  entries_.push_back({database, now});
  if (entries_.size() > kMostDatabases) trim(now);
}

// A host of an older version keeps each mapping as long as the guest lives, so another one of the same database would
// only add to its memory.
void RecentDatabases::trim(Deadline now) {
  size_t left = entries_.size();
  for (auto entry = entries_.begin(); entry != entries_.end(); left--) {
    const bool is_due = left > kMostDatabases || now >= entry->opened_at + kExpiry;
    const bool goes = entry->database->is_dropped() || (is_due && entry->database->can_release());
    entry = goes ? entries_.erase(entry) : entry + 1;
  }
}

}  // namespace dqlite::vfs
