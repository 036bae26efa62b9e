#include "vfs/sqlite/adopter.h"

#include <algorithm>
#include <memory>
#include <thread>

#include "codec/command.h"
#include "codec/node/paged_databases.h"
#include "vfs/access/held_write_lock.h"
#include "vfs/sqlite/stock_recovery.h"

namespace dqlite::vfs {
namespace {

constexpr const char* kAdoption = "an import";           // as the holder of the write lock
constexpr std::chrono::milliseconds kAdoptionPause{50};  // between two attempts
// An open that waits for the first COMMIT may wait this much longer if a second writer gets the lock before it.
constexpr std::chrono::milliseconds kFirstCommitCheck{500};

bool has_pages(Database& database) {
  return database.committed().mark.page_count != 0;
}

// Returns when the lock is held and the tip is committed.
Result<WriteGrant> lock_for_adoption(HeldWriteLock& lock, Database& database, Deadline deadline,
                                     int timeout_ms) {
  Result<WriteGrant> grant = lock.acquire(deadline, timeout_ms);
  if (grant.is_ok() && !database.wait_drained(deadline)) return awaits_majority();
  return grant;
}

// Completes or undoes a write that another program left unfinished.
Status maybe_recover(const std::string& path, bool may_call_sqlite) {
  const Result<bool> is_needed = needs_recovery(path);
  if (!is_needed || !*is_needed) return is_needed.status();
  if (may_call_sqlite) return recover_with_sqlite(path);
  return {Code::kRefused, "cannot recover " + path +
                              " from an interrupted write: the SQLite library in the process that runs the "
                              "node is single-threaded; read the file once with plain SQLite, then retry"};
}

}  // namespace

Result<std::unique_ptr<DatabaseFile>> open_checked_file(DatabaseDirectory& databases, const std::string& name,
                                                        bool may_call_sqlite, Status& damage) {
  const NodePaths& paths = databases.paths();
  const std::string path = paths.directory + "/" + name;
  DQLITE_TRY(maybe_recover(path, may_call_sqlite));
  Result<std::unique_ptr<DatabaseFile>> file =
      DatabaseFile::open_unrecorded(databases.files(), paths.directory, paths.node_directory, name, false);
  if (!file) return file;
  DQLITE_TRY((*file)->lock_found());
  if (may_call_sqlite) damage = check_locked_file(path);
  return file;
}

// The file is looked for first, because it may be renamed to the candidate meanwhile.
uint64_t bytes_to_adopt(Files& files, const std::string& path) {
  for (const std::string& each : {path, candidate_path(path)}) {
    if (const Result<FileInfo> info = files.path_info(each); info && info->size_bytes != 0)
      return info->size_bytes;
  }
  return 0;
}

void complete_moved_files(DatabaseDirectory& databases) {
  for (const SharedDatabase& database : databases.active_databases())
    database->file_watcher().complete_moved_file();
}

bool Adopter::is_needed(const std::string& name) {
  DatabaseDirectory& databases = node_.databases();
  const SharedDatabase database = databases.find_name(name);
  if (database != nullptr && database->is_quarantined()) return false;
  if (database == nullptr || database->id() == 0)
    return bytes_to_adopt(databases.files(), path_of(name)) != 0;
  return !has_pages(*database) && is_occupied(databases.files(), candidate_path(path_of(name)));
}

Status Adopter::adopt(const OpenRequest& request, int timeout_ms) {
  const std::string& name = request.path.name;
  {
    const MutexLock lock(mutex_);
    while (running_.contains(name)) ended_.wait(mutex_);
    running_[name] = false;
  }
  struct Running {
    ~Running() {
      const MutexLock lock(adopter.mutex_);
      adopter.running_.erase(name);
      adopter.ended_.notify_all();
    }
    Adopter& adopter;
    const std::string& name;
  } running{*this, name};

  if (!is_needed(name)) return Status::ok();
  DQLITE_TRY(codec::check_not_paged(node_.directory(), name));
  DQLITE_TRY(node_.databases().check_name(name));
  set_.strays().find_in_subdirectory(name);
  if (!request.is_import) complete_moved_files(node_.databases());
  DQLITE_TRY(found_(request));
  if (!is_needed(name)) return Status::ok();

  const Deadline deadline = Clock::now() + std::chrono::milliseconds(timeout_ms);
  for (;; std::this_thread::sleep_for(kAdoptionPause)) {
    const Status status = attempt(request, timeout_ms, deadline);
    set_.strays().await_disposal(name);
    set_.strays().check();
    if (status || !is_needed(name)) return Status::ok();
    const bool may_pass = failure_class(status.code()) == FailureClass::kTemporary;
    if (may_pass && Clock::now() + kAdoptionPause < deadline) continue;
    const std::string path = path_of(name);
    const bool has_moved = is_occupied(node_.databases().files(), candidate_path(path));
    // A guest would take kUnknown for the end of its host.
    return {
        status.code() == Code::kUnknown ? Code::kTimeout : status.code(),
        formatted("cannot import {}: {}{}", path, status.message(),
                  has_moved ? "; the file is kept as " + candidate_path(path) + " for the next open" : "")};
  }
}

// The first COMMIT holds the write lock until it has proposed its pages or has failed.
void Adopter::await_first_commit(Database& database, int timeout_ms) {
  const Deadline deadline = Clock::now() + std::chrono::milliseconds(timeout_ms);
  while (database.expects_first_commit() && !has_pages(database) && !database.is_quarantined() &&
         node_.can_write(true) && Clock::now() < deadline) {
    const std::shared_ptr<HostWriter> writer = node_.writer(database);
    Status locked;
    {
      HeldWriteLock lock(*writer, kAdoption);
      locked =
          lock_for_adoption(lock, database, std::min(deadline, Clock::now() + kFirstCommitCheck), timeout_ms)
              .status();
    }
    if (locked) database.set_expects_first_commit(false);
    if (locked || failure_class(locked.code()) != FailureClass::kTemporary) return;
    (void)database.wait_published(database.id() + 1, Clock::now() + kAdoptionPause);
  }
}

Status Adopter::attempt(const OpenRequest& request, int timeout_ms, Deadline deadline) {
  DatabaseDirectory& databases = node_.databases();
  Replicator& replicator = node_.storage().replication().replicator();
  const std::string& name = request.path.name;
  if (!request.is_read_only) DQLITE_TRY(node_.become_writable(true, timeout_ms, {}));
  if (Status current = node_.read_barrier(deadline); !current || !is_needed(name)) return current;
  if (request.fence.is_set()) DQLITE_TRY(replicator.check_fence(request.fence));
  if (request.is_read_only) {
    return {Code::kRefused,
            "the cluster has no database of that name, and this open is read-only; open the file once for "
            "writing"};
  }
  const SharedDatabase database = set_.without_foreign_file(name);
  if (database->id() == 0) DQLITE_TRY(check_adoptable_name(name));
  // The level is raised before the file is moved, so that a refusal leaves the file in its place.
  if (codec::is_in_subdirectory(name)) DQLITE_TRY(replicator.allow_subdirectories(deadline));
  const std::shared_ptr<HostWriter> writer = node_.writer(*database);
  HeldWriteLock lock(*writer, kAdoption);
  // The holder of the lock may be adopting the same file on another machine.
  const auto bytes = static_cast<int64_t>(bytes_to_adopt(databases.files(), path_of(name)));
  DQLITE_TRY_VALUE(
      WriteGrant grant,
      lock_for_adoption(lock, *database, deadline + bytes * node_.timings().reply_per_byte, timeout_ms));
  CommitPart part{writer.get(), std::move(grant), {database, &lock, database->committed(), {}}};
  if (part.change.base.mark.page_count != 0) return Status::ok();
  DQLITE_TRY(commit_file(request, part, timeout_ms));
  if (has_pages(*database)) return Status::ok();
  return {Code::kTimeout,
          "the cluster has committed the file, but this node has not applied it yet; try again"};
}

Status Adopter::commit_file(const OpenRequest& request, CommitPart& part, int timeout_ms) {
  DatabaseDirectory& databases = node_.databases();
  Files& files = databases.files();
  const std::string& name = request.path.name;
  const std::string path = path_of(name);
  DatabaseCommit& change = part.change;
  const bool has_name = change.base.database == 0 && is_occupied(files, path);
  Status damage;
  Result<std::unique_ptr<DatabaseFile>> opened =
      open_checked_file(databases, has_name ? name : candidate_path(name), request.may_call_sqlite, damage);
  DQLITE_TRY(damage);
  if (request.is_import && opened.status().code() == Code::kBusy)
    return {Code::kRefused, opened.status().message()};
  DQLITE_TRY_VALUE(const std::unique_ptr<DatabaseFile> file, std::move(opened));
  const FoundFile found = file->found();
  if (found.empty) return {Code::kBusy, "another program is changing the file"};
  if (change.base.page_size != 0 && change.base.page_size != found.page_size) {
    return {Code::kRefused,
            "the cluster has an empty database of that name with a page size of " +
                std::to_string(change.base.page_size) +
                " bytes; call dqlite_drop(), which moves the file aside, then rename the file back"};
  }
  FrameList frames = node_.frame_list();
  Status read = file->read_found([&](uint32_t number, Bytes page) {
    if (part.grant.lease != nullptr) part.grant.lease->touch();
    return frames.append(number, std::move(page));
  });
  if (!read) return read;
  DQLITE_TRY(set_.claim_name(name));
  DQLITE_TRY(files.copy_owner(candidate_path(path), path));
  change.frames = frames.take();
  change.page_count = found.page_count;
  // Another program must not write to the candidate until the outcome is known, so `file` stays open.
  set_committing(name, true);
  if (reserve_) reserve_(name);
  Status committed = node_.commit({&part, 1}, {.timeout_ms = timeout_ms, .fences = {request.fence}});
  set_committing(name, false);
  return committed;
}

void Adopter::set_committing(const std::string& name, bool is_committing) {
  const MutexLock lock(mutex_);
  running_[name] = is_committing;
}

bool Adopter::is_committing(const std::string& name) {
  const MutexLock lock(mutex_);
  const auto found = running_.find(name);
  return found != running_.end() && found->second;
}

}  // namespace dqlite::vfs
