#include "vfs/sqlite/connection.h"

#include <algorithm>
#include <cstring>
#include <new>

#include "codec/base/clock.h"
#include "codec/page.h"
#include "vfs/sqlite/connection_registry.h"
#include "vfs/sqlite/error_codes.h"

namespace dqlite::vfs {
namespace {

// SQLite's lock numbers (wal.c: WAL_WRITE_LOCK, WAL_CKPT_LOCK, WAL_READ_LOCK).
constexpr int kWriteLock = 0;
constexpr int kCheckpointLock = 1;
constexpr int kFirstReadLock = 3;

constexpr uint32_t kDefaultPageSize = 4096;

// Size of a database whose data the node has not got yet (JoiningSchema): more than one page,
// whatever their size.
constexpr sqlite3_int64 kSizeWithoutState = 2 * codec::kMaxPageSize;

}  // namespace

template <typename Part, Part Connection::*kPart>
std::vector<Part*> Connection::parts_of(sqlite3* handle) {
  std::vector<Part*> parts;
  for (Connection* sibling : ConnectionRegistry::of(handle)) parts.push_back(&(sibling->*kPart));
  return parts;
}

Connection::Connection(const sqlite3_file* file, DatabaseAccess access, const ConnectionOptions& options,
                       OpenRequest request)
    : access_(std::move(access)),
      options_(options),
      handle_(file),
      last_thread_(std::this_thread::get_id()),
      view_(access_, handle_, options_.timeout_ms, options_.renumber_after),
      schema_(access_, handle_, view_, parts_of<JoiningSchema, &Connection::schema_>),
      lock_(access_, handle_, options_.timeout_ms, parts_of<LockClient, &Connection::lock_>),
      write_(access_, handle_, view_, lock_, options_.max_transaction_mb),
      upgrade_(access_, handle_, view_, lock_, write_),
      request_(std::move(request)) {
  ConnectionRegistry::add(this);
}

Connection::~Connection() {
  ConnectionRegistry::remove(this);
  if (is_inherited()) {
    leak_inherited();
  } else {
    lock_.release();
  }
}

// SQLite's first check of the schema finds a database without pages, so that PRAGMA page_size and auto_vacuum still
// count if a joining node founds a cluster after all. This call makes that check, before a backup does it and copies
// the empty database (JoiningSchema).
void Connection::opened(sqlite3* new_handle) {
  // SQLite calls xFetch only if `mmap_size` is not 0 (pager.c, pagerFixMaplimit); the size itself has no effect. The
  // empty statement clears the error of a SQLite without this PRAGMA, which would fail the open.
  if (sqlite3_exec(new_handle, "PRAGMA main.mmap_size = 1", nullptr, nullptr, nullptr) != SQLITE_OK)
    sqlite3_exec(new_handle, "", nullptr, nullptr, nullptr);
  if (access_.state->has_state()) return;
  sqlite3_table_column_metadata(new_handle, "main", "sqlite_schema", nullptr, nullptr, nullptr, nullptr,
                                nullptr, nullptr);
}

// The end of an operation that begins now and may take the time-out of the URI.
Deadline Connection::deadline() const {
  return std::chrono::steady_clock::now() + std::chrono::milliseconds(options_.timeout_ms);
}

// The page size of the database; before its first page is written, the one that it will have.
uint32_t Connection::page_size() const {
  if (view_.snapshot().page_size != 0) return view_.snapshot().page_size;
  if (first_page_size_ != 0) return first_page_size_;
  uint32_t known = access_.state->committed().page_size;
  if (known != 0) return known;
  return options_.page_size != 0 ? options_.page_size : kDefaultPageSize;
}

int Connection::read(void* out, int amount, sqlite3_int64 offset) {
  const std::span<uint8_t> bytes(static_cast<uint8_t*>(out), static_cast<size_t>(amount));
  size_t done = 0;
  if (view_.has_read_lock()) write_.touch_lease();
  const int rc = view_.read(bytes, offset, done);
  if (rc != SQLITE_OK || done == bytes.size()) return rc;
  std::fill(bytes.begin() + static_cast<ptrdiff_t>(done), bytes.end(), uint8_t{0});
  if (schema_.shows_placeholder() && view_.has_read_lock()) return schema_.read_placeholder(bytes, offset);
  const uint32_t known = access_.state->committed().page_size;
  const uint32_t wanted = known != 0 ? known : options_.page_size;
  if (done == 0 && offset == 0 && wanted != 0 && amount >= 18) {
    // sqlite3BtreeOpen (btree.c) reads the page size from here, and creates a new database with it.
    bytes[16] = static_cast<uint8_t>(wanted >> 8);
    bytes[17] = static_cast<uint8_t>(wanted >> 16);
  }
  return SQLITE_IOERR_SHORT_READ;
}

// Returns the size as of the snapshot; without one, that of the newest commit.
int Connection::file_size(sqlite3_int64* size) {
  DatabaseView view = view_.has_read_lock() ? view_.snapshot() : access_.state->committed();
  if (view.mark.page_count > 0) {
    *size = static_cast<sqlite3_int64>(view.mark.page_count) * view.page_size;
  } else {
    // Until SQLite has opened the WAL, an empty database has one page. If it had none, SQLite would delete
    // the WAL and choose a rollback journal (pager.c, pagerOpenWalIfPresent) [V-C2].
    *size = schema_.shows_placeholder() ? kSizeWithoutState : view_.is_mapped() ? 0 : page_size();
  }
  return SQLITE_OK;
}

// SQLite asks for EXCLUSIVE to checkpoint when a connection closes (wal.c, sqlite3WalClose), and to leave WAL
// mode (pager.c, sqlite3PagerCloseWal). Since it is refused, it does neither.
//
// Before the wal-index is mapped, only a connection in exclusive locking mode asks. In this mode SQLite would
// make a wal-index of its own in heap memory, and see no commits of others. `pragma` keeps connections out of
// it, but is not called for `PRAGMA locking_mode` if the main database is a plain file.
int Connection::refuse_exclusive() {
  if (view_.is_mapped()) return SQLITE_BUSY;
  return handle_.fail(
      SQLITE_CANTOPEN,
      "this connection is in exclusive locking mode, in which it cannot use a replicated database: run PRAGMA "
      "locking_mode = normal before the ATTACH, or use a SQLite that was built without "
      "SQLITE_DEFAULT_LOCKING_MODE=1");
}

// Answers PRAGMA journal_mode and locking_mode. `arguments` (pragma.c): the answer, the name of the PRAGMA,
// and the wanted value or null. After SQLITE_NOTFOUND SQLite carries the PRAGMA out, and its answer has the
// usual type and column name.
int Connection::pragma(char** arguments) {
  const char* name = arguments[1] != nullptr ? arguments[1] : "";
  char* wanted = arguments[2];
  const bool is_journal_mode = sqlite3_stricmp(name, "journal_mode") == 0;
  if (wanted == nullptr || (!is_journal_mode && sqlite3_stricmp(name, "locking_mode") != 0)) {
    return SQLITE_NOTFOUND;
  }
  // Applications set these modes when they start, and here neither can change [V-D4]. For a value that it
  // does not know, SQLite only returns the present mode. The string is SQLite's own copy.
  if (*wanted != 0) {
    *wanted = '?';
  } else if (is_journal_mode) {  // SQLite takes an empty value for DELETE
    arguments[0] = sqlite3_mprintf("wal");
    return SQLITE_OK;
  }
  return SQLITE_NOTFOUND;
}

int Connection::file_control(int operation, void* argument) {
  switch (operation) {
    case SQLITE_FCNTL_PDB:
      handle_.set_handle(static_cast<sqlite3**>(argument));
      return SQLITE_OK;
    case SQLITE_FCNTL_BUSYHANDLER:
      handle_.set_busy_handler(static_cast<void**>(argument));
      return SQLITE_OK;
    case SQLITE_FCNTL_COMMIT_PHASETWO:
      return commit_phase_two();
    case SQLITE_FCNTL_PRAGMA:
      return pragma(static_cast<char**>(argument));
    case SQLITE_FCNTL_VFSNAME:
      *static_cast<char**>(argument) = sqlite3_mprintf("dqlite");
      return SQLITE_OK;
    case SQLITE_FCNTL_POWERSAFE_OVERWRITE:
    case SQLITE_FCNTL_PERSIST_WAL:
      *static_cast<int*>(argument) = 1;
      return SQLITE_OK;
    case SQLITE_FCNTL_HAS_MOVED:
      *static_cast<int*>(argument) = 0;
      return SQLITE_OK;
    case SQLITE_FCNTL_MMAP_SIZE:  // the file is never mapped, which would go around the snapshot
      *static_cast<sqlite3_int64*>(argument) = 0;
      return SQLITE_OK;
    default:
      // Nothing is forwarded to the real file: a lock time-out would change the order of locks, and a chunk
      // size would pad the file [V-D9].
      return SQLITE_NOTFOUND;
  }
}

// Returns a region of the private wal-index.
int Connection::shm_map(int region, int, int, void volatile** out) {
  *out = nullptr;  // SQLite uses the pointer that it finds here even if this call fails
  *out = view_.map(static_cast<size_t>(region));
  return SQLITE_OK;
}

int Connection::shm_unmap() {
  if (view_.has_read_lock() && !is_inherited()) unlock_read();
  view_.unmap();
  return SQLITE_OK;
}

// Does what each of SQLite's locks stands for: a snapshot, the write turn, a checkpoint. The memory itself
// needs no lock, since nobody shares it.
int Connection::shm_lock(int offset, int count, int flags) {
  last_thread_.store(std::this_thread::get_id(), std::memory_order_release);
  bool lock = (flags & SQLITE_SHM_LOCK) != 0;
  bool exclusive = (flags & SQLITE_SHM_EXCLUSIVE) != 0;
  if (offset >= kFirstReadLock) {
    if (!exclusive) return lock ? lock_read() : unlock_read();
    // With one exclusive slot SQLite only sets its read mark. With several it wants to restart the WAL
    // (walRestartLog), which the VFS does itself. Under the checkpoint lock SQLite may: `unlock_checkpoint`
    // restores the wal-index.
    return lock && count > 1 && !checkpoint_.is_locked ? SQLITE_BUSY : SQLITE_OK;
  }
  if (offset == kWriteLock && exclusive && count == 1) {
    if (lock) return lock_write();
    write_.unlock_write();
    return SQLITE_OK;
  }
  if (offset == kCheckpointLock && exclusive && count == 1)
    return lock ? lock_checkpoint() : unlock_checkpoint();
  // Refused: sqlite3_snapshot_open, which shares the checkpoint lock [V-D11], and WAL recovery.
  return lock ? SQLITE_BUSY : SQLITE_OK;
}

// Follows SQLite to the end of the parent's transaction. Under WRITE, SQLite may exchange its read lock for
// another one [V-D8], and needs one to roll back.
bool Connection::shm_lock_inherited(int offset, int flags) {
  const bool lock = (flags & SQLITE_SHM_LOCK) != 0;
  if (lock && !write_.is_open()) return false;
  if (offset >= kFirstReadLock && (flags & SQLITE_SHM_SHARED) != 0) view_.set_read_lock(lock);
  if (offset == kWriteLock && !lock) write_.unlock_inherited();
  return true;
}

}  // namespace dqlite::vfs
