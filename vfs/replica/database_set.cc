#include "vfs/replica/database_set.h"

#include "codec/base/clock.h"
#include "codec/base/io/node_files.h"
#include "codec/base/log/log_queue.h"
#include "codec/command.h"
#include "vfs/database/moved_file.h"

namespace dqlite::vfs {
namespace {

// How long `flush` waits until stock SQLite does not read the file any more.
constexpr std::chrono::seconds kPlainReaderTimeout{5};

}  // namespace

void DatabaseSet::request_copy(Database& database) {
  if (replication_.is_attached() && database.is_quarantined())
    hooks_.fetch(database, {Code::kCorrupt, database.quarantine_reason()});
}

void DatabaseSet::watch(Database& database) {
  database.report_to(databases_.pending());
  database.file_watcher().follow(on_delete_);
  database.file_watcher().restore_only_if([this] { return databases_.check_directory().is_ok(); });
  database.file_watcher().on_moved([this, &database] {
    return complete_moved_file(files_, database, paths_.directory, paths_.node_directory);
  });
  hooks_.watch(database);
}

Result<SharedDatabase> DatabaseSet::open_database(const std::string& name, bool create) {
  if (SharedDatabase known = catalog_.find_name(name);
      known != nullptr && !known->is_dropped() && known->versions().file().state() != FileState::kNoFile)
    return known;
  // Opened one at a time: two objects of one file would share its locks, and the first to be destroyed would
  // drop them.
  MutexLock opening(opening_);
  DQLITE_TRY(databases_.check_name(name));
  const bool is_new = base::inode_at(paths_.directory + "/" + name) == 0;
  if (SharedDatabase known = catalog_.find_name(name)) {
    DatabaseFile& file = known->versions().file();
    Status opened = file.state() != FileState::kNoFile ? Status::ok() : file.open_late(create);
    if (opened) permissions_.follow(name, is_new);
    if (opened || (!create && opened.code() == Code::kNotFound)) return known;
    return opened;
  }
  DQLITE_TRY_VALUE(
      std::unique_ptr<DatabaseFile> file,
      DatabaseFile::open_unrecorded(files_, paths_.directory, paths_.node_directory, name, create));
  permissions_.follow(name, is_new);
  return add(name, std::move(file));
}

void DatabaseSet::flush(Database& database) {
  (void)database.checkpoint(database.committed().mark.index, Clock::now() + kPlainReaderTimeout);
}

Status DatabaseSet::prepare_creation(const std::string& name, Deadline deadline) {
  DQLITE_TRY(databases_.check_directory());
  // Whoever creates a database holds its write lock until it has an ID.
  for (const SharedDatabase& other : catalog_.colliding_with(name)) {
    if (other->write_lock().holder().exists || other->id() != 0) return name_collision(name, *other);
  }
  DQLITE_TRY(files_.check_name(name));
  DQLITE_TRY(replication_.replicator().check_creation(name, deadline));
  if (codec::is_in_subdirectory(name)) DQLITE_TRY(replication_.replicator().allow_subdirectories(deadline));
  if (const SharedDatabase known = catalog_.find_name(name);
      known != nullptr && known->versions().file().state() == FileState::kNoFile) {
    const MutexLock claiming(claiming_);
    DQLITE_TRY(claim_for_commit(name));
  }
  copy_modes_.apply_announced(name);
  return Status::ok();
}

// The flag is set before the file appears, because a program may take that for the sign that the database is ready.
Result<SharedDatabase> DatabaseSet::claim_for_commit(const std::string& name) {
  allow_without_file(name);
  if (const SharedDatabase known = catalog_.find_name(name);
      known != nullptr && known->versions().file().state() == FileState::kNoFile)
    known->set_expects_first_commit(true);
  return claim(name);
}

Result<SharedDatabase> DatabaseSet::claim_name(const std::string& name) {
  const MutexLock claiming(claiming_);
  return claim(name);
}

Result<SharedDatabase> DatabaseSet::claim(const std::string& name) {
  // Without the marker, an open of the file would create a node of its own there.
  if (codec::is_in_subdirectory(name)) DQLITE_TRY(mark_subdirectories(files_, paths_.directory, true));
  DQLITE_TRY(databases_.check_name(name));
  strays_.find_in_subdirectory(name);
  const std::string path = paths_.directory + "/" + name;
  if (is_occupied(files_, path) || is_link(files_, path)) return move_file_away(name);
  Result<SharedDatabase> database = open_database(name, true);
  // An empty file may be locked, belong to another user, or have a -wal beside it.
  const Code code = database.status().code();
  return code == Code::kBusy || code == Code::kRefused ? move_file_away(name) : std::move(database);
}

// Does nothing to a database that has a record.
Result<SharedDatabase> DatabaseSet::move_file_away(const std::string& name) {
  const SharedDatabase database = close_unrecorded(name);
  Status moved;
  {
    MutexLock opening(opening_);
    database->close_unrecorded([&] { moved = strays_.move_away(name); });
  }
  if (!moved) return moved.in(formatted("cannot move {}/{} out of the way", paths_.directory, name));
  return database->id() != 0 ? database : open_database(name, true);
}

SharedDatabase DatabaseSet::without_foreign_file(const std::string& name) {
  const MutexLock claiming(claiming_);
  return close_unrecorded(name);
}

SharedDatabase DatabaseSet::close_unrecorded(const std::string& name) {
  MutexLock opening(opening_);
  SharedDatabase known = catalog_.find_name(name);
  if (known == nullptr)
    return add(name, DatabaseFile::without_file(files_, paths_.directory, paths_.node_directory, name));
  known->close_unrecorded();
  return known;
}

void DatabaseSet::allow_without_file(const std::string& name) {
  MutexLock opening(opening_);
  if (databases_.knows(name) ||
      files_.path_info(paths_.directory + "/" + name).status().code() != Code::kNotFound)
    return;
  add(name, DatabaseFile::without_file(files_, paths_.directory, paths_.node_directory, name));
}

SharedDatabase DatabaseSet::add(const std::string& name, std::unique_ptr<DatabaseFile> file,
                                const std::string& quarantine_reason) {
  auto database = std::make_shared<Database>(name, std::move(file), databases_.limits(), databases_.timings(),
                                             databases_.checks());
  watch(*database);
  if (!quarantine_reason.empty()) database->quarantine(quarantine_reason);

  // A file that returns to a running node may be ahead of the Raft log, and readers find it as soon as it is listed.
  const bool has_returned = replication_.is_attached() && database->id() != 0 && quarantine_reason.empty();
  if (has_returned && catalog_.size() > 1)
    withheld_.withhold(*database, last_shared_entry(database->committed().file->record()));

  if (const SharedDatabase replaced = catalog_.find_name(name)) replaced->report_to(nullptr);
  catalog_.add(database);
  return database;
}

Status DatabaseSet::adopt(const std::string& name, uint64_t id) {
  const SharedDatabase database = catalog_.find_name(name);
  if (database == nullptr) return {Code::kNotFound, "no database " + name + " in " + paths_.directory};
  Status adopted = database->adopt(id, 1);
  MutexLock applying(databases_.applying());
  catalog_.add(database);
  (void)catalog_.save();
  return adopted;
}

Status DatabaseSet::drop_unwritten(Database& database) {
  MutexLock applying(databases_.applying());
  if (database.id() != 0) return {Code::kBusy, database.name() + " has just been created; try again"};
  return database.is_dropped() ? Status::ok() : remove(database, Removal::kErase);
}

Status DatabaseSet::remove(Database& database, Removal removal) {
  DQLITE_TRY(databases_.check_directory());
  const bool is_dropped = removal != Removal::kMoveAside;
  if (removal != Removal::kErase) flush(database);
  const bool needs_copy = is_dropped && removal != Removal::kErase;
  const bool lacks_copy = needs_copy && !dropped_copies_.keep(database, removal == Removal::kKeepCopy);
  MutexLock opening(opening_);
  if (databases_.check_name(database.name())) strays_.give_up(database.name());
  const bool has_file = codec::is_in_subdirectory(database.name()) &&
                        files_.path_info(paths_.directory + "/" + database.name());
  const Status removed = database
                             .drop([&] {
                               if (lacks_copy && database.versions().file().locate() == FileState::kInPlace)
                                 strays_.keep_dropped(database.name());
                               return is_dropped ? Status::ok() : strays_.keep_unlisted(database.name());
                             })
                             .in("cannot remove the files of " + database.name());
  // Files that the system refuses to erase do not keep a drop from taking effect. The next start tries again.
  if (removed.code() != Code::kRefused || !is_dropped || database.id() == 0) DQLITE_TRY(removed);
  if (!removed) base::queue_log(removed.message());
  catalog_.remove(database, is_dropped);
  (void)catalog_.save();
  files_.forget(database.name(), has_file);
  permissions_.forget(database.name());
  copy_modes_.forget(database.name());
  dropped_copies_.forget(database.id());
  if (database.is_quarantined()) databases_.staging().remove(database.id());
  return Status::ok();
}

Status DatabaseSet::create(uint64_t id, const codec::CreateDatabase& command, LogPoint content) {
  DQLITE_TRY(databases_.check_directory());
  Replicator* const replicator = replication_.is_attached() ? &replication_.replicator() : nullptr;
  const bool is_own_proposal = content.term != 0 && content.term == replication_.leadership().write_term();
  if (!is_own_proposal) copy_modes_.expect_subdirectories(command.name, replicator);

  const MutexLock claiming(claiming_);
  Result<SharedDatabase> database = content.term != 0 ? claim_for_commit(command.name) : claim(command.name);
  // A file that cannot be moved keeps only this database from being written here.
  const bool is_blocked = !database && database.status().code() != Code::kFull &&
                          databases_.check_name(command.name) &&
                          is_occupied(files_, paths_.directory + "/" + command.name);
  if (is_blocked) {
    base::queue_log(database.status().message());
    database = close_unrecorded(command.name);
    MutexLock opening(opening_);
    DQLITE_TRY((*database)->versions().file().open_nameless());
  }
  DQLITE_TRY(database);
  if ((*database)->id() != 0) {
    return {Code::kCorrupt, formatted("Raft log entry {} creates {}, which entry {} already created", id,
                                      command.name, (*database)->id())};
  }
  if (!is_blocked) copy_modes_.restrict_copy(command.name, is_own_proposal, replicator);
  if (!is_blocked) permissions_.follow(command.name, false);
  Status created = (*database)->create(id, command.page_size, content.index, content.term);
  catalog_.add(*database);
  (void)catalog_.save();
  // Another program is using the empty file, so the next attempt gets a new one.
  if (created.code() == Code::kBusy) (void)move_file_away(command.name);
  return created;
}

void DatabaseSet::quarantine(Database& database, const Status& reason) {
  if (database.is_dropped()) return;
  database.quarantine(reason.message());
  if (replication_.leadership().write_term() == 0) database.discard_all();
  hooks_.fetch(database, reason);
}

}  // namespace dqlite::vfs
