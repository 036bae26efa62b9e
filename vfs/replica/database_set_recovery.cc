// The part of DatabaseSet that loads the databases, and handles those whose files are lost, changed or outdated.
#include <utility>

#include "codec/base/log/log_queue.h"
#include "codec/base/text/quoting.h"
#include "vfs/file/checkpoint_record.h"
#include "vfs/replica/database_set.h"

namespace dqlite::vfs {
namespace {

constexpr const char* kOutdatedCopy =
    "the copy on this node may lack transactions that are not in its Raft log";

// Names the file that an earlier start has moved aside, if any. A program that runs before each start finds an empty
// database from then on, so the later files may lack the data.
std::string mention_earlier_file(Files& files, const DatabaseFile& file, const std::string& aside) {
  const std::string first = file.path() + ".changed-1";
  if (first == aside || !files.path_info(first).is_ok()) return "";
  return "; an earlier start has moved a changed file to " + first +
         ", so check which of the numbered files has your data";
}

Status loss_of(Files& files, const DatabaseFile& file, FileState found, const std::string& aside) {
  std::string cause =
      file.path() + (found == FileState::kUnreadable ? " was unreadable"
                                                     : " was changed or deleted while this node was down");
  if (!aside.empty() && found != FileState::kMissing) cause += ", and has been moved aside to " + aside;
  return {Code::kCorrupt, cause + mention_earlier_file(files, file, aside)};
}

// No other member has been asked yet, so the file at `aside` may be the last copy.
std::string replacement_warning(Files& files, const DatabaseFile& file, FileState found,
                                const std::string& aside) {
  if (aside.empty() || found == FileState::kMissing) {
    return file.path() +
           " was missing or empty when this node started; it is replaced with the cluster's copy, if "
           "another member has one. Only dqlite_drop(" +
           base::sql_literal(file.record().name) + ") deletes a database";
  }

  const std::string earlier = mention_earlier_file(files, file, aside);
  if (found == FileState::kUnreadable) {
    return formatted(
        "{} was unreadable or not a regular file, and was moved to {}{}; the node uses the cluster's copy, "
        "if a member still has one. Check the disk",
        file.path(), aside, earlier);
  }

  const std::string source = earlier.empty() ? base::shell_word(aside) : "FILE";
  return formatted(
      "{} was changed by another program while this node was down, as by a migration that runs before "
      "dqlite-run, and such changes are not replicated; the changed file was moved to {}{}; the node uses "
      "the cluster's copy, if a member still has one. Repeat the changes under dqlite-run or, to replace the "
      "data on all members with that file, run: dqlite-ctl restore {} --database {}",
      file.path(), aside, earlier, source, base::shell_word(file.path()));
}

std::string absence_of(const DatabaseFile& file) {
  if (file.state() == FileState::kForbidden)
    return file.failure().message() +
           "; correct the owner or the mode of that file, and open the database again";
  return formatted(
      "{}. If no member has a copy, save the remaining files, and load one or a backup with dqlite-ctl "
      "restore. To give up this one database on all members instead, call dqlite_drop({}) on a connection to "
      "another one{}",
      file.failure().message(), base::sql_literal(file.record().name),
      file.state() == FileState::kRecordLost ? "; the next open then imports the file as it is" : "");
}

}  // namespace

Result<std::unique_ptr<DatabaseFile>> DatabaseSet::inspect(const CheckpointRecord& listed) {
  return DatabaseFile::inspect(files_, paths_.directory, paths_.node_directory, listed);
}

Status DatabaseSet::load(const CheckpointRecord& listed) {
  const uint64_t id = listed.database;
  DQLITE_TRY_VALUE(std::unique_ptr<DatabaseFile> file, inspect(listed));
  if (catalog_.has_drop_of(id)) {
    if (const Status removed = file->remove(); !removed) base::queue_log(removed.message());
    return Status::ok();
  }
  const std::string name = file->record().name;
  if (name.empty()) {
    catalog_.note_unnamed(id, 0);
    return Status::ok();
  }
  if (const SharedDatabase older = catalog_.find_name(name)) {
    if (!is_unusable(older->versions().file().state())) {
      return {Code::kCorrupt, formatted("two checkpoint records in {} refer to the same database, {}; move "
                                        "db-{}.*, which is the older one, out of that directory",
                                        paths_.node_directory, name, older->id())};
    }
    catalog_.remove(*older, false);
  }
  add_inspected(std::move(file));
  permissions_.remember(name);
  return Status::ok();
}

SharedDatabase DatabaseSet::add_inspected(std::unique_ptr<DatabaseFile> file, std::string quarantine_reason) {
  const CheckpointRecord record = file->record();
  const bool is_stub = record.index < record.database && !is_unusable(file->state());
  if (is_stub || catalog_.is_outdated(record.database)) quarantine_reason = kOutdatedCopy;
  if (is_unusable(file->state())) quarantine_reason = absence_of(*file);
  MutexLock opening(opening_);
  SharedDatabase database = add(record.name, std::move(file), quarantine_reason);
  if (is_stub) catalog_.set_outdated(*database, true);
  return database;
}

Result<std::string> DatabaseSet::reopen(Database& unusable, Members members) {
  MutexLock applying(databases_.applying());
  const std::string& name = unusable.name();
  if (catalog_.find_id(unusable.id()).get() != &unusable) return std::string();
  DQLITE_TRY(databases_.check_directory());
  DQLITE_TRY_VALUE(std::unique_ptr<DatabaseFile> file, inspect(unusable.versions().file().record()));
  const FileAction action = decide(file->state(), members, on_delete_);
  if (action == FileAction::kRecreate) {
    DQLITE_TRY(add_missing(file->record(), file->failure().message()));
    return std::string();
  }
  const uint64_t skipped = unusable.skipped_entry() > file->record().index ? unusable.skipped_entry() : 0;
  std::string warning;
  Status served = skipped != 0 ? Status(Code::kCorrupt, "its file was unusable for a while") : Status::ok();
  if (action == FileAction::kMoveAside) {
    DQLITE_TRY(databases_.check_name(name));
    const FileState found = file->state();
    DQLITE_TRY_VALUE(const std::string aside, file->move_aside());
    if (aside.empty() || found != FileState::kChanged) permissions_.restore(name);
    if (file->state() == FileState::kAwaitingCopy) served = loss_of(files_, *file, found, aside);
    if (!served || !aside.empty()) warning = replacement_warning(files_, *file, found, aside);
  } else if (action != FileAction::kNone) {
    return Status(Code::kRefused, absence_of(*file));
  } else if (skipped != 0 && members == Members::kAlone) {
    return Status(
        Code::kRefused,
        file->path() +
            " is back, but lacks transactions that are in the Raft log; restart the node to apply them");
  }
  const SharedDatabase database = add_inspected(std::move(file), served.message());
  database->skip_entry(skipped);
  request_copy(*database);
  return warning;
}

// The database is quarantined before it gets its ID, because a reader would otherwise find it empty.
Status DatabaseSet::add_missing(const CheckpointRecord& listed, const std::string& reason) {
  DQLITE_TRY(databases_.check_directory());
  const CheckpointRecord stub = stub_record(listed.database, listed.name, listed.page_size);
  const std::string path = paths_.directory + "/" + stub.name;
  uint64_t skipped = catalog_.skipped_of_unnamed(stub.database).value_or(0);
  if (const SharedDatabase unusable = catalog_.find_id(stub.database)) {
    if (!DQLITE_CHECK(databases_.checks(), is_unusable(unusable->versions().file().state())))
      return databases_.checks().failure();
    skipped = unusable->skipped_entry();
    MutexLock opening(opening_);
    add(stub.name, DatabaseFile::without_file(files_, paths_.directory, paths_.node_directory, stub.name),
        reason);
  }
  without_foreign_file(stub.name)->quarantine(reason);
  Status created = RecordStore(files_, paths_.node_directory, stub.database).remove_all();
  if (created) created = create(stub.database, {stub.name, stub.page_size}, {stub.index, 0});
  if (!created) DQLITE_TRY(add_unusable(stub, created));
  const SharedDatabase database = catalog_.find_id(stub.database);
  database->skip_entry(skipped);
  (void)files_.copy_owner(candidate_path(path), path);  // if there was a file
  catalog_.set_outdated(*database, true);
  (void)catalog_.save();
  request_copy(*database);
  return Status::ok();
}

Status DatabaseSet::add_unusable(const CheckpointRecord& listed, const Status& cause) {
  DQLITE_TRY(databases_.check_directory());
  const Status failure = cause.in("cannot create the files of " + listed.name + " on this node");
  without_foreign_file(listed.name)
      ->quarantine(failure.message() + "; close this connection, and open a new one");
  request_copy(*add_inspected(DatabaseFile::unusable(files_, paths_.directory, paths_.node_directory, listed,
                                                     FileState::kRecordLost, failure)));
  return catalog_.save();
}

Status DatabaseSet::require_entries(Database& database, uint64_t index) {
  const auto has_them = [&] { return database.committed().file->record().index >= index; };
  if (!has_them()) flush(database);
  if (has_them()) return Status::ok();
  catalog_.set_outdated(database, true);
  database.quarantine(kOutdatedCopy);
  request_copy(database);
  return catalog_.save();
}

Status DatabaseSet::install_copy(Database& database, const CheckpointRecord& copy,
                                 const std::function<Status()>& replace) {
  const uint64_t earlier = database.awaited_entry();
  // A known shared entry may concern a database that has not arrived yet.
  const bool may_share = copy.shared_entry != UINT64_MAX || catalog_.size() > 1;
  if (may_share) withheld_.withhold(database, last_shared_entry(copy));

  if (Status replaced = replace(); !replaced.is_ok()) {
    withheld_.withhold(database, earlier);
    return replaced;
  }

  Checks& checks = databases_.checks();
  if (!DQLITE_CHECK(checks, database.committed().mark.index == copy.index)) return checks.failure();
  catalog_.set_outdated(database, false);
  (void)catalog_.save();
  databases_.staging().remove(database.id());
  return Status::ok();
}

}  // namespace dqlite::vfs
