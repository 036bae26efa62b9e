#include "extension/node/deleted_files.h"

#include <algorithm>
#include <chrono>
#include <new>
#include <utility>

#include "codec/base/io/node_files.h"
#include "codec/base/io/node_names.h"
#include "codec/base/log/log_queue.h"
#include "vfs/sqlite/open_mark.h"

namespace dqlite::extension {
namespace {

constexpr std::chrono::milliseconds kDeletionCheckInterval{500};
// The time that `rm -rf` has to get from one database to the next, or to dqlite-node. The first applies if nobody
// waits for the drop, and the second to an open or an exit.
constexpr std::chrono::seconds kBackgroundPause{2};
constexpr std::chrono::milliseconds kForegroundPause{100};
// An open restores its file if other databases keep vanishing for this long.
constexpr std::chrono::seconds kLongestDeletion{10};

}  // namespace

DeletedFiles::DeletedFiles(vfs::DatabaseSet& set, std::function<bool()> has_directory, Drop drop)
    : set_(set), has_directory_(std::move(has_directory)), drop_(std::move(drop)) {
  worker_.start(Clock::now() + kDeletionCheckInterval);
}

Deadline DeletedFiles::check() {
  try {
    // A deletion in a subdirectory is noticed by the file's watcher, which NodeMonitor asks in rotation.
    const auto was_noticed = [](const vfs::SharedDatabase& database) {
      return database->file_watcher().has_error() && database->file_watcher().is_due_for_drop();
    };
    if (watch_.has_changed(databases_.paths().directory) ||
        std::ranges::any_of(databases_.catalog().recent(), was_noticed)) {
      for (const vfs::SharedDatabase& database : await_last_deletion(kBackgroundPause, Deadline::max()))
        decide(*database, drop_);
    }
  } catch (const std::bad_alloc&) {
    watch_ = {};  // so that the next check looks at the files again
  }
  return Clock::now() + kDeletionCheckInterval;
}

// A database that was never written has nothing to restore, and is left to its next open.
DeletedFiles::Databases DeletedFiles::find_deleted() {
  Databases deleted = databases_.all();
  std::erase_if(deleted, [this](const vfs::SharedDatabase& database) {
    return database->id() == 0 || !database->file_watcher().is_due_for_drop() || keep_if_open(*database);
  });
  return deleted;
}

bool DeletedFiles::keep_if_open(vfs::Database& database) {
  const base::Path path{databases_.paths().directory, database.name()};
  if (!vfs::OpenMark::is_set(path)) return false;
  database.file_watcher().keep("a connection on this machine had it open");
  vfs::OpenMark::clear(path);
  return true;
}

DeletedFiles::Databases DeletedFiles::await_last_deletion(Clock::duration pause, Deadline deadline) {
  for (Databases deleted = find_deleted(); !deleted.empty();) {
    if (Clock::now() + pause > deadline || !worker_.sleep_until(Clock::now() + pause)) break;
    const Databases before = std::exchange(deleted, find_deleted());
    const auto name_of = [](const vfs::SharedDatabase& database) {
      return std::pair(database->name(), database.get());
    };
    if (std::ranges::includes(before, deleted, {}, name_of, name_of)) return deleted;
  }
  return {};
}

void DeletedFiles::decide(vfs::Database& database, const Drop& drop) {
  vfs::FileWatcher& watcher = database.file_watcher();
  if (!watcher.is_due_for_drop() || keep_if_open(database)) return;
  if (!has_directory_() || base::inode_at(databases_.paths().node_directory + "/" + base::kIdentityFile) == 0)
    return watcher.keep("the node's directory was deleted or moved, too");
  if (!watcher.complete_moved_file()) return;
  const Status dropped = drop(database);
  if (!database.is_dropped()) return watcher.keep("the drop failed (" + dropped.message() + ")");
  if (dropped && database.id() != 0)
    base::queue_log(database.name() + " was dropped because its file was deleted", base::Level::kInfo);
}

void DeletedFiles::before_open(const std::string& name) {
  const vfs::SharedDatabase database = databases_.find_name(name);
  if (database == nullptr || !database->file_watcher().is_due_for_drop())
    return vfs::OpenMark::clear({databases_.paths().directory, name});
  if (database->id() != 0) {
    const Databases deleted = await_last_deletion(kForegroundPause, Clock::now() + kLongestDeletion);
    if (!std::ranges::contains(deleted, database))
      return database->file_watcher().keep("other databases kept being deleted");
  }
  decide(*database, drop_);
}

void DeletedFiles::before_exit(Deadline deadline, const Drop& drop) {
  for (const vfs::SharedDatabase& database : await_last_deletion(kForegroundPause, deadline))
    decide(*database, drop);
  set_.set_on_delete(vfs::OnDelete::kRestore);
}

}  // namespace dqlite::extension
