#include "vfs/access/local_snapshot.h"

#include <algorithm>
#include <utility>

#include "vfs/replica/verifier.h"

namespace dqlite::vfs {

LocalSnapshot::LocalSnapshot(Replication& replication, WithheldDatabases& withheld, Verifier& verifier,
                             Database& database, int timeout_ms, std::shared_ptr<WriteAccess> writer)
    : replication_(replication),
      withheld_(withheld),
      verifier_(verifier),
      database_(database),
      writer_(std::move(writer)),
      timeout_(timeout_ms) {
  MutexLock lock(database_.mutex());
  database_.readers().add(reader_);
  read_state_ = &database_.readers().read_state();
}

Status LocalSnapshot::has_state() {
  if (has_state_) return Status::ok();
  const bool has_pages = database_.committed().mark.page_count != 0;
  DQLITE_TRY(replication_.has_state(database_));
  if (!has_pages) DQLITE_TRY(replication_.replicator().check_unreserved(database_.name()));
  has_state_ = has_pages;
  return Status::ok();
}

void LocalSnapshot::suspect_disk() {
  verifier_.suspect();
}

DatabaseView LocalSnapshot::hold(const CommitMark& mark) {
  database_.readers().hold(reader_, mark);
  return database_.view(mark);
}

DatabaseView LocalSnapshot::begin_read() {
  MutexLock lock(database_.mutex());
  return hold(database_.wal().newest());
}

// Takes no lock if it succeeds, because threads that only read would pass its cache line between processors.
bool LocalSnapshot::begin_same_read(DatabaseView& shown) {
  if (shown.mark.sequence != reader_.sequence) return false;
  shown.file = nullptr;
  // Compared before as well, because an active reader may keep a checkpoint waiting.
  if (read_state_->state.load() != reader_.state) return false;
  reader_.active = true;
  if (read_state_->state.load() == reader_.state) {
    shown.file = std::move(reader_.idle_file);
    return shown.file != nullptr;
  }
  reader_.active = false;
  database_.release_unread();
  return false;
}

std::optional<DatabaseView> LocalSnapshot::begin_read_again(const DatabaseView& shown) {
  MutexLock lock(database_.mutex());
  if (shown.epoch != database_.epoch() || !database_.readers().can_hold(shown.mark)) return std::nullopt;
  return hold(shown.mark);
}

DatabaseView LocalSnapshot::begin_write(Deadline deadline) {
  MutexLock lock(database_.mutex());
  const auto knows_schema = [](const MemoryWal& wal) { return !wal.has_proposed_schema(); };
  const bool is_known = database_.wait_decided(deadline, knows_schema);
  return hold(is_known ? database_.wal().tip() : database_.wal().newest());
}

std::optional<DatabaseView> LocalSnapshot::begin_read_ahead(Deadline deadline) {
  MutexLock lock(database_.mutex());
  const auto knows_page1 = [](const MemoryWal& wal) { return !wal.is_proposed(1); };
  if (!database_.wait_decided(deadline, knows_page1)) return std::nullopt;
  return hold(database_.wal().tip());
}

void LocalSnapshot::end_read(DatabaseView& shown, bool) {
  PinnedVersion file = std::move(shown.file);
  if (!reader_.active) return;
  reader_.idle_file = std::move(file);
  reader_.active = false;
  if (reader_.backfill < read_state_->checkpointed.load()) database_.release_unread();
}

bool LocalSnapshot::page_numbers(uint64_t from, uint64_t to, std::vector<uint32_t>& out) {
  MutexLock lock(database_.mutex());
  return to <= reader_.valid && database_.wal().page_numbers(from, to, out);
}

PageImage LocalSnapshot::frame(uint64_t sequence) {
  MutexLock lock(database_.mutex());
  const MemoryWal& wal = database_.wal();
  const bool is_there = !database_.is_quarantined() && sequence <= reader_.valid && wal.holds(sequence);
  return is_there ? wal.frame(sequence) : PageImage();
}

std::optional<PageImage> LocalSnapshot::newest_frame(uint32_t page_number, uint64_t until) {
  MutexLock lock(database_.mutex());
  if (database_.is_quarantined() || until > reader_.valid) return std::nullopt;
  return database_.wal().newest_between(page_number, reader_.backfill, until);
}

bool LocalSnapshot::is_tip(const CommitMark& mark) {
  MutexLock lock(database_.mutex());
  return is_same_commit(mark, database_.wal().tip());
}

// The tip cannot grow meanwhile, except through another leader, if this node does not lead any more.
std::optional<DatabaseView> LocalSnapshot::move_to_tip(const DatabaseView& tip) {
  MutexLock lock(database_.mutex());
  DatabaseView now = database_.view(database_.wal().tip());
  if (tip.epoch != now.epoch || tip.mark.sequence != now.mark.sequence || database_.is_quarantined())
    return std::nullopt;
  reader_.backfill = now.backfill;
  reader_.sequence = now.mark.sequence;
  return now;
}

uint64_t LocalSnapshot::wait_frame(uint64_t sequence, Deadline deadline, bool& is_lost) {
  MutexLock lock(database_.mutex());
  database_.wait_decided(deadline, [&](const MemoryWal& wal) {
    return reader_.valid < sequence || wal.newest().sequence >= sequence;
  });
  is_lost = reader_.valid < sequence;
  return std::min(reader_.valid, database_.wal().newest().sequence);
}

uint64_t LocalSnapshot::fall_back() {
  MutexLock lock(database_.mutex());
  return reader_.sequence = std::min({reader_.sequence, reader_.valid, database_.wal().newest().sequence});
}

bool LocalSnapshot::wait_committed(Deadline deadline) {
  bool is_lost = false;
  return wait_frame(reader_.sequence, deadline, is_lost) >= reader_.sequence;
}

std::optional<DatabaseView> LocalSnapshot::committed_by(const CommitMark& mark) {
  MutexLock lock(database_.mutex());
  reader_.sequence = mark.sequence;
  reader_.writes = false;
  return database_.view(database_.wal().newest());
}

}  // namespace dqlite::vfs
