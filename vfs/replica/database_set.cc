#include "vfs/replica/database_set.h"

#include <algorithm>

#include "codec/base/clock.h"
#include "codec/base/log_queue.h"
#include "codec/base/node_files.h"
#include "codec/command.h"
#include "vfs/database/moved_file.h"
#include "vfs/pages/spill_file.h"
#include "vfs/replica/snapshot.h"

namespace dqlite::vfs {
namespace {

// How often a wait for a checkpoint checks whether that has failed.
constexpr std::chrono::milliseconds kWatch{100};
// How long `flush` waits until stock SQLite does not read the file any more.
constexpr std::chrono::seconds kPlainReaderTimeout{5};

std::vector<SharedDatabase> unusable_of(DatabaseSet& set) {
  std::vector<SharedDatabase> found = set.databases();
  std::erase_if(found,
                [](const SharedDatabase& each) { return !is_unusable(each->versions().file().state()); });
  return found;
}

Status name_collision(const std::string& name, const Database& other) {
  return {Code::kRefused, "the name " + name + " collides with the database " + other.name() +
                              ": a file of one would be a directory of the other; choose another name"};
}

}  // namespace

Result<std::unique_ptr<DatabaseSet>> DatabaseSet::open(Files& files, NodePaths paths, const Recover& recover,
                                                       const LockTimings& timings) {
  std::unique_ptr<DatabaseSet> set(new DatabaseSet(files, std::move(paths), timings));
  DQLITE_TRY(SpillFile::sweep(files, set->paths_.node_directory));
  DQLITE_TRY(DatabaseFile::finish_removals(files, set->paths_.node_directory));
  DQLITE_TRY_VALUE(const std::vector<CheckpointRecord> expected, set->catalog_.load());
  for (const CheckpointRecord& listed : expected) DQLITE_TRY(set->load(listed));
  DQLITE_TRY(set->strays_.load());
  DQLITE_TRY(set->dropped_copies_.load());
  if (const auto unusable = unusable_of(*set); recover && !unusable.empty())
    DQLITE_TRY(recover(*set, unusable));
  (void)set->catalog_.save();
  if (set->has_subdirectories())
    (void)mark_subdirectories(files, set->paths_.directory, true);  // replaces a lost marker
  if (!expected.empty()) set->permissions_.refresh();
  DQLITE_TRY(finish_installation(*set));
  set->withheld_.withhold_newer_files(set->databases());
  set->strays_.dispose_of_candidates();
  if (!recover && !unusable_of(*set).empty()) return unusable_of(*set).front()->versions().file().failure();
  return set;
}

void DatabaseSet::attach(Replicator& replicator) {
  replicator_ = &replicator;
  leadership_.attach(replicator);
  checks_.on_failure([&replicator](const Status& reason) { replicator.fail(reason); });
  committer_ = std::make_unique<Committer>(replicator, leadership_.write_term(), limits_, timings_);
  checkpointer_ = std::make_unique<Checkpointer>(*this, replicator);
}

void DatabaseSet::begin_reading(Members members) {
  withheld_.applied(replicator_->applied_index());  // the log may have no entry after its start
  responder_.begin_answering();
  for (const SharedDatabase& database : databases()) request_copy(*database);
  repairer_.begin_checking(members);
}

void DatabaseSet::request_copy(Database& database) {
  if (replicator_ != nullptr && database.is_quarantined())
    repairer_.resync(database, {Code::kCorrupt, database.quarantine_reason()});
}

void DatabaseSet::release_files() {
  stop_reading();
  checkpointer_->stop();
  for (const SharedDatabase& database : databases()) database->versions().file().release();
}

Status DatabaseSet::has_state() {
  return replicator_->check_first_state();
}

Status DatabaseSet::has_state(Database& database) {
  DQLITE_TRY(has_state());
  Status readable = database.readability();
  return readable.code() == Code::kBusy ? readable : Status::ok();
}

// Corrupt pages are found by whoever reads them: a connection, the applier, a checkpoint, a snapshot, a backup
// or a verification.
void DatabaseSet::watch(Database& database) {
  database.versions().file().watch_corruption([this, &database](uint32_t page_number, const Status& fault) {
    if (replicator_ != nullptr) repairer_.begin(database, page_number, fault);
  });
  database.report_to(pending_);
  database.watch_waits([this] { committer_->hurry(); });
  database.file_watcher().follow(on_delete_);
  database.file_watcher().restore_only_if([this] { return check_directory().is_ok(); });
  database.file_watcher().on_moved([this, &database] {
    return complete_moved_file(files_, database, paths_.directory, paths_.node_directory);
  });
  database.file_watcher().on_missing([this] { checkpointer_->file_lost(); });
  if (database.committed().mark.page_count != 0) return;
  database.watch_first_page([this, &database] {
    // There is none yet while a start completes the installation of a snapshot, whose pages go to the file anyway.
    if (checkpointer_ != nullptr) checkpointer_->first_page_committed(database.name());
  });
}

Status DatabaseSet::check_directory() const {
  if (base::inode_at(paths_.node_directory) == directory_inode_) return Status::ok();
  return {Code::kRefused,
          paths_.node_directory +
              " was deleted or moved while the node was running; move it back, and restart the process"};
}

Result<SharedDatabase> DatabaseSet::open_database(const std::string& name, bool create) {
  if (SharedDatabase known = find_name(name);
      known != nullptr && !known->is_dropped() && known->versions().file().state() != FileState::kNoFile)
    return known;
  // Opened one at a time: two objects of one file would share its locks, and the first to be destroyed would
  // drop them.
  MutexLock opening(opening_);
  DQLITE_TRY(check_name(name));
  const bool is_new = base::inode_at(paths_.directory + "/" + name) == 0;
  if (SharedDatabase known = find_name(name)) {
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

Status DatabaseSet::check_name(const std::string& name) {
  for (const SharedDatabase& other : catalog_.colliding_with(name)) {
    if (other->id() != 0 && !is_unusable(other->versions().file().state()))
      return name_collision(name, *other);
  }
  return files_.check_name(name);
}

Status DatabaseSet::prepare_creation(const std::string& name, Deadline deadline) {
  DQLITE_TRY(check_directory());
  // Whoever creates a database holds its write lock until it has an ID.
  for (const SharedDatabase& other : catalog_.colliding_with(name)) {
    if (other->write_lock().holder().exists || other->id() != 0) return name_collision(name, *other);
  }
  DQLITE_TRY(files_.check_name(name));
  DQLITE_TRY(replicator_->check_creation(name, deadline));
  if (codec::is_in_subdirectory(name)) DQLITE_TRY(replicator_->allow_subdirectories(deadline));
  if (const SharedDatabase known = find_name(name);
      known != nullptr && known->versions().file().state() == FileState::kNoFile)
    DQLITE_TRY(claim_for_commit(name));
  copy_modes_.apply_announced(name);
  return Status::ok();
}

// The flag is set before the file appears, because a program may take that for the sign that the database is ready.
Result<SharedDatabase> DatabaseSet::claim_for_commit(const std::string& name) {
  allow_without_file(name);
  if (const SharedDatabase known = find_name(name);
      known != nullptr && known->versions().file().state() == FileState::kNoFile)
    known->set_expects_first_commit(true);
  return claim_name(name);
}

Result<SharedDatabase> DatabaseSet::claim_name(const std::string& name) {
  // Without the marker, an open of the file would create a node of its own there.
  if (codec::is_in_subdirectory(name)) DQLITE_TRY(mark_subdirectories(files_, paths_.directory, true));
  DQLITE_TRY(check_name(name));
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
  const SharedDatabase database = without_foreign_file(name);
  Status moved;
  {
    MutexLock opening(opening_);
    database->close_unrecorded([&] { moved = strays_.move_away(name); });
  }
  if (!moved) return moved.in("cannot move " + paths_.directory + "/" + name + " out of the way");
  return database->id() != 0 ? database : open_database(name, true);
}

SharedDatabase DatabaseSet::without_foreign_file(const std::string& name) {
  MutexLock opening(opening_);
  SharedDatabase known = find_name(name);
  if (known == nullptr)
    return add(name, DatabaseFile::without_file(files_, paths_.directory, paths_.node_directory, name));
  known->close_unrecorded();
  return known;
}

void DatabaseSet::allow_without_file(const std::string& name) {
  MutexLock opening(opening_);
  if (knows(name) || files_.path_info(paths_.directory + "/" + name).status().code() != Code::kNotFound)
    return;
  add(name, DatabaseFile::without_file(files_, paths_.directory, paths_.node_directory, name));
}

SharedDatabase DatabaseSet::add(const std::string& name, std::unique_ptr<DatabaseFile> file,
                                const std::string& quarantine_reason) {
  auto database = std::make_shared<Database>(name, std::move(file), limits_, timings_, checks_);
  watch(*database);
  if (!quarantine_reason.empty()) database->quarantine(quarantine_reason);

  // A file that returns to a running node may be ahead of the Raft log, and readers find it as soon as it is listed.
  const bool has_returned = replicator_ != nullptr && database->id() != 0 && quarantine_reason.empty();
  if (has_returned && catalog_.size() > 1)
    withheld_.withhold(*database, last_shared_entry(database->committed().file->record()));

  if (const SharedDatabase replaced = find_name(name)) replaced->report_to(nullptr);
  catalog_.add(database);
  return database;
}

Status DatabaseSet::adopt(const std::string& name, uint64_t id) {
  const SharedDatabase database = find_name(name);
  if (database == nullptr) return {Code::kNotFound, "no database " + name + " in " + paths_.directory};
  Status adopted = database->adopt(id, 1);
  MutexLock applying(applier_.applying());
  catalog_.add(database);
  (void)catalog_.save();
  return adopted;
}

Status DatabaseSet::drop_unwritten(Database& database) {
  MutexLock applying(applier_.applying());
  if (database.id() != 0) return {Code::kBusy, database.name() + " has just been created; try again"};
  return database.is_dropped() ? Status::ok() : remove(database, Removal::kErase);
}

Status DatabaseSet::remove(Database& database, Removal removal) {
  DQLITE_TRY(check_directory());
  const bool is_dropped = removal != Removal::kMoveAside;
  if (removal != Removal::kErase) flush(database);
  const bool needs_copy = is_dropped && removal != Removal::kErase;
  const bool lacks_copy = needs_copy && !dropped_copies_.keep(database, removal == Removal::kKeepCopy);
  MutexLock opening(opening_);
  if (check_name(database.name())) strays_.give_up(database.name());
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
  if (database.is_quarantined()) staging_.remove(database.id());
  return Status::ok();
}

bool DatabaseSet::has_subdirectories() {
  return std::ranges::any_of(databases(), codec::is_in_subdirectory, &Database::name);
}

bool DatabaseSet::has_data() {
  if (catalog_.last_drop().index != 0 || !catalog_.check_complete()) return true;
  for (const SharedDatabase& database : databases()) {
    if (database->id() != 0) return true;
  }
  return false;
}

Status DatabaseSet::create(uint64_t id, const codec::CreateDatabase& command, LogPoint content) {
  DQLITE_TRY(check_directory());
  const bool is_own_proposal = content.term != 0 && content.term == leadership_.write_term();
  if (!is_own_proposal) copy_modes_.expect_subdirectories(command.name, replicator_);
  Result<SharedDatabase> database =
      content.term != 0 ? claim_for_commit(command.name) : claim_name(command.name);
  // A file that cannot be moved keeps only this database from being written here.
  const bool is_blocked = !database && database.status().code() != Code::kFull && check_name(command.name) &&
                          is_occupied(files_, paths_.directory + "/" + command.name);
  if (is_blocked) {
    base::queue_log(database.status().message());
    database = without_foreign_file(command.name);
    MutexLock opening(opening_);
    DQLITE_TRY((*database)->versions().file().open_nameless());
  }
  DQLITE_TRY(database);
  if ((*database)->id() != 0) {
    return {Code::kCorrupt, "Raft log entry " + std::to_string(id) + " creates " + command.name +
                                ", which entry " + std::to_string((*database)->id()) + " already created"};
  }
  if (!is_blocked) copy_modes_.restrict_copy(command.name, is_own_proposal, replicator_);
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
  if (leadership_.write_term() == 0) database.discard_all();
  repairer_.resync(database, reason);
}

std::vector<SharedDatabase> DatabaseSet::active_databases() {
  constexpr size_t kFewDatabases = 32;
  return pending_->database_count() <= kFewDatabases ? databases() : pending_->list();
}

uint64_t DatabaseSet::checkpoint_space() {
  constexpr uint64_t kRecords = 1 << 20;  // records and page sums
  uint64_t bytes = kRecords + checkpoint_space_for(applier_.staged_bytes() + committer_->size_bytes());
  for (const SharedDatabase& database : active_databases()) bytes += database->checkpoint_space();
  return bytes;
}

void DatabaseSet::leadership_gained(uint64_t term) {
  withheld_.release_all();
  leadership_.gain(term, applier_.outcomes().has_seen_names());
  checkpointer_->leadership_gained();
}

void DatabaseSet::failed(const Status& reason) {
  leadership_lost();
  committer_->drop_all(reason);
}

LogPoint DatabaseSet::durable_point() {
  if (!catalog_.check_complete()) return {};  // the log may have the only copy of the skipped entries
  LogPoint applied = applier_.transaction_boundary();
  LogPoint point = applied;
  for (const SharedDatabase& database : active_databases()) {
    if (database->id() == 0) continue;
    uint64_t term = applied.term;
    uint64_t index = database->durable_point(applied.index, &term);
    if (index < point.index) point = {index, term};
  }
  return point;
}

LogPoint DatabaseSet::newest_checkpoint() {
  LogPoint newest = catalog_.last_drop();
  for (const SharedDatabase& database : databases()) {
    if (database->id() == 0) continue;
    const DatabaseView view = database->committed();
    const CheckpointRecord& record = view.file->record();
    if (record.index > newest.index) newest = {record.index, record.term};
  }
  return newest;
}

Result<CheckpointReport> DatabaseSet::checkpoint_cluster(Deadline deadline,
                                                         const AppBusyHandler& busy_handler) {
  if (replicator_->node_state() == NodeState::kNew) return CheckpointReport{};  // nothing was written yet
  DQLITE_TRY_VALUE(uint64_t index, replicator_->request_checkpoint(deadline));
  if (!busy_handler) return checkpointer_->wait(index, deadline);
  Result<CheckpointReport> report =
      checkpointer_->wait(index, std::min(deadline, Clock::now() + timings_.brief_wait));
  bool may_wait = true;
  while (report.status().code() == Code::kTimeout && Clock::now() < deadline) {
    may_wait = may_wait && busy_handler();
    // A reader in the way may be of this process, and need what the application keeps locked during this call.
    if (!may_wait && !checkpointer_->last_failure().is_ok()) break;
    report = checkpointer_->wait(index, may_wait ? Clock::now() : std::min(deadline, Clock::now() + kWatch));
  }
  return report;
}

Status DatabaseSet::checkpoint_locally(Deadline deadline) {
  checkpointer_->wait_for_guests({});
  // Checks the names of the files first: there may be nothing to checkpoint, which would check them as well.
  Status path_error;
  for (const SharedDatabase& database : databases()) {
    Status checked = database->file_watcher().restore_at_exit();
    if (checked && database->is_quarantined()) checked = database->availability();
    if (path_error.is_ok()) path_error = std::move(checked);
  }
  uint64_t bound = checkpoint_bound();
  if (!path_error.is_ok()) {
    checkpointer_->try_all(bound, deadline);
    return path_error;
  }
  checkpointer_->request(bound);
  return checkpointer_->wait(bound, deadline).status();
}

uint64_t DatabaseSet::checkpoint_bound() {
  return std::min(replicator_->durable_index(), applier_.applied_point().index);
}

std::vector<DatabaseStatus> DatabaseSet::status() {
  std::vector<DatabaseStatus> all;
  for (const SharedDatabase& database : databases()) {
    if (database->versions().file().state() == FileState::kNoFile) continue;
    DatabaseView view = database->committed();
    const WalSize wal = database->wal_size();
    all.push_back({database->name(), view.database, view.file->record().index, wal.frames, wal.all_bytes,
                   view.page_size, view.mark.page_count, view.mark.checksum,
                   database->write_lock().queue_size().owners});
  }
  return all;
}

}  // namespace dqlite::vfs
