#include "vfs/sqlite/default_vfs.h"

#include <algorithm>
#include <atomic>
#include <cstddef>
#include <cstring>
#include <new>
#include <string>
#include <string_view>

#include "codec/base/io/node_files.h"
#include "vfs/options/environment.h"
#include "vfs/options/open_request.h"
#include "vfs/os/call_stack.h"
#include "vfs/os/launcher.h"
#include "vfs/os/sqlite_api.h"
#include "vfs/sqlite/cipher_vfs.h"
#include "vfs/sqlite/diverging_files.h"
#include "vfs/sqlite/error_codes.h"
#include "vfs/sqlite/plain_files.h"
#include "vfs/sqlite/private_cache.h"
#include "vfs/sqlite/sqlite_vfs.h"

namespace dqlite::vfs {
namespace {

// A WriteWatch examines the writes to a plain database, or to its WAL.
//
// The file has a copy of its methods with another xWrite, until a write shows that the database may be changed. Used on the
// thread that SQLite uses the file on.
// It lies behind the inner VFS's part of the file.
struct WriteWatch {
  sqlite3_io_methods methods;  // first, so that the file's `pMethods` leads here
  const sqlite3_io_methods* original;
  const char* name;
  bool is_wal;
  mutable bool is_guarded = false;  // true once `would_diverge` has been true
};

// Returns the path of the database whose journal or WAL this is. SQLite's function for that cannot be used, because a VFS above
// this one may pass a copy of the name.
std::string database_of(std::string_view side_file) {
  while (side_file.starts_with("//")) side_file.remove_prefix(1);  // see private_cache.h
  return std::string(side_file.substr(0, side_file.rfind('-')));
}

// A refusal must come before the first change, or it would also fail the rollback. So a transaction is refused when it creates its
// journal, or writes its WAL. The database itself is written only with the journal modes OFF and MEMORY, or to complete an earlier
// transaction.
int check_write(const WriteWatch& watch) {
  const std::string path = watch.is_wal ? database_of(watch.name) : watch.name;
  if (!watch.is_guarded && !would_diverge(path)) {
    report_plain_write(path);
    return SQLITE_OK;
  }

  watch.is_guarded = true;
  const bool completes_transaction =
      !watch.is_wal && (base::inode_at(path + "-wal") != 0 || base::inode_at(path + "-journal") != 0);
  if (completes_transaction || is_inside_backup()) return SQLITE_OK;

  // Only after an I/O error does SQLite discard the cached pages that it could not roll back.
  return refuse_plain_change(path, watch.is_wal ? SQLITE_READONLY : SQLITE_IOERR_WRITE);
}

size_t offset_of_watch(const sqlite3_vfs& inner) {
  return (static_cast<size_t>(inner.szOsFile) + alignof(WriteWatch) - 1) / alignof(WriteWatch) *
         alignof(WriteWatch);
}

// A table of an older version ends earlier.
size_t size_of_methods(int version) {
  if (version >= 3) return sizeof(sqlite3_io_methods);
  return version == 2 ? offsetof(sqlite3_io_methods, xFetch) : offsetof(sqlite3_io_methods, xShmMap);
}

int write_watched(sqlite3_file* file, const void* data, int amount, sqlite3_int64 offset) {
  const auto* watch = reinterpret_cast<const WriteWatch*>(file->pMethods);
  try {
    if (const int code = check_write(*watch); code != SQLITE_OK) return code;
  } catch (const std::bad_alloc&) {
    return SQLITE_IOERR_NOMEM;
  }

  if (!watch->is_guarded) file->pMethods = watch->original;
  return watch->original->xWrite(file, data, amount, offset);
}

// Returns the `szOsFile` that a VFS needs to watch the files of `inner`.
int size_with_watch(const sqlite3_vfs& inner) {
  return static_cast<int>(offset_of_watch(inner) + sizeof(WriteWatch));
}

// `inner` has just opened `file` as `name`, which SQLite keeps until it closes the file.
void watch_writes(const sqlite3_vfs& inner, sqlite3_file* file, const char* name, bool is_wal) {
  sqlite3_file* watched = below_cipher(inner, file);
  auto* watch = new (reinterpret_cast<char*>(file) + offset_of_watch(inner))
      WriteWatch{{}, watched->pMethods, name, is_wal};
  std::memcpy(&watch->methods, watched->pMethods, size_of_methods(watched->pMethods->iVersion));
  watch->methods.iVersion = std::min(watch->methods.iVersion, 3);
  watch->methods.xWrite = write_watched;
  watched->pMethods = &watch->methods;
}

std::atomic<sqlite3_vfs*> former_default{nullptr};
sqlite3_vfs* replicating_vfs = nullptr;

// A file that a node has must not be written past it. A URI that became a name is refused there.
bool is_for_replicating_vfs(const char* name) {
  return environment_names(name) || is_replicated_here(name) || is_mistaken_uri(name) ||
         is_imported_beside_named(name);
}

int open_plain(const char* name, sqlite3_file* file, int flags, int* out_flags) {
  sqlite3_vfs* vfs = plain_vfs();
  const int code = vfs->xOpen(vfs, name, file, flags, out_flags);
  if (code != SQLITE_OK) return code;

  const bool is_wal = (flags & SQLITE_OPEN_WAL) != 0;
  watch_writes(*vfs, file, name, is_wal);
  if (!is_wal) note_plain_open(name);
  return SQLITE_OK;
}

// A journal that is to be rolled back is opened without SQLITE_OPEN_CREATE.
bool begins_refused_change(const char* name, int flags) {
  const bool creates_journal = (flags & SQLITE_OPEN_MAIN_JOURNAL) != 0 && (flags & SQLITE_OPEN_CREATE) != 0;
  if (name == nullptr || !creates_journal) return false;

  const std::string path = database_of(name);
  return would_diverge(path) && !is_for_replicating_vfs(path.c_str()) && !is_inside_backup();
}

// All files but databases and their WALs are the same to both VFSs.
int open_by_name(sqlite3_vfs*, const char* name, sqlite3_file* file, int flags, int* out_flags) {
  file->pMethods = nullptr;
  try {
    if (name != nullptr && (flags & SQLITE_OPEN_MAIN_DB) != 0 &&
        !is_for_replicating_vfs(without_mark(name))) {
      remove_mark(name);
      Status allowed = check_plain_uri(name);
      if (allowed) allowed = check_plain_open(name, (flags & SQLITE_OPEN_READWRITE) != 0);
      return allowed ? open_plain(name, file, flags, out_flags) : refuse_open(allowed.message());
    }
    if (name != nullptr && (flags & SQLITE_OPEN_WAL) != 0 && !is_replicated_wal(name))
      return open_plain(name, file, flags, out_flags);
    if (begins_refused_change(name, flags)) return refuse_plain_change(database_of(name), SQLITE_READONLY);
    return replicating_vfs->xOpen(replicating_vfs, name, file, flags, out_flags);
  } catch (const std::bad_alloc&) {
    return SQLITE_IOERR_NOMEM;
  }
}

// The replicating VFS refuses a link that leads away from a node's directory. A plain database may be one.
int resolve_by_name(sqlite3_vfs*, const char* name, int size, char* out) {
  try {
    const int code = plain_vfs()->xFullPathname(plain_vfs(), name, size, out);
    if ((code & 0xff) != SQLITE_OK || !(environment_names(out) || environment_names(name) ||
                                        is_replicated_here(out) || is_imported_beside_named(out)))
      return code;
    const int accepted = accept_full_pathname(name, size, out);
    return accepted == SQLITE_OK ? code : accepted;
  } catch (const std::bad_alloc&) {
    return SQLITE_IOERR_NOMEM;
  }
}

KeyableVfs make_default_vfs() {
  former_default = application_vfs();
  replicating_vfs = sqlite3_vfs_find("dqlite");
  KeyableVfs made{*replicating_vfs};
  share_cipher_files(made);
  made.pNext = nullptr;
  made.szOsFile = std::max(made.szOsFile, size_with_watch(*plain_vfs()));
  made.zName = "dqlite-environment";
  made.xOpen = open_by_name;
  made.xFullPathname = resolve_by_name;
  return made;
}

}  // namespace

int register_default_vfs() {
  if (!environment_names_databases()) return SQLITE_OK;
  static KeyableVfs default_vfs = make_default_vfs();
  // SQLite forgets which VFS is the default one when a program shuts it down and begins again.
  return sqlite3_vfs_find(nullptr) == &default_vfs ? SQLITE_OK : sqlite3_vfs_register(&default_vfs, 1);
}

bool refuses_changes(const sqlite3_file* file) {
  if (file == nullptr || file->pMethods == nullptr || file->pMethods->xWrite != write_watched) return false;
  return would_diverge(reinterpret_cast<const WriteWatch*>(file->pMethods)->name);
}

sqlite3_vfs* plain_vfs() {
  sqlite3_vfs* former = former_default.load();
  return former != nullptr ? former : application_vfs();
}

}  // namespace dqlite::vfs
