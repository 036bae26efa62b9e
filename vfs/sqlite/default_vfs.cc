#include "vfs/sqlite/default_vfs.h"

#include <algorithm>
#include <atomic>
#include <cstddef>
#include <cstring>
#include <new>

#include "vfs/options/environment.h"
#include "vfs/options/open_request.h"
#include "vfs/os/launcher.h"
#include "vfs/os/sqlite_api.h"
#include "vfs/sqlite/cipher_vfs.h"
#include "vfs/sqlite/error_codes.h"
#include "vfs/sqlite/plain_files.h"
#include "vfs/sqlite/private_cache.h"
#include "vfs/sqlite/sqlite_vfs.h"

namespace dqlite::vfs {
namespace {

// A WriteWatch calls a function when SQLite first writes to an open file of another VFS.
//
// Until then the file has a copy of its methods with another xWrite; afterwards it has its own again. Used on the
// thread that SQLite uses the file on.
// It lies behind the inner VFS's part of the file.
struct WriteWatch {
  sqlite3_io_methods methods;  // first, so that the file's `pMethods` leads here
  const sqlite3_io_methods* original;
  const char* name;
  void (*callback)(const char*) noexcept;
};

size_t offset_of_watch(const sqlite3_vfs& inner) {
  return (static_cast<size_t>(inner.szOsFile) + alignof(WriteWatch) - 1) / alignof(WriteWatch) *
         alignof(WriteWatch);
}

// A table of an older version ends earlier.
size_t size_of_methods(int version) {
  if (version >= 3) return sizeof(sqlite3_io_methods);
  return version == 2 ? offsetof(sqlite3_io_methods, xFetch) : offsetof(sqlite3_io_methods, xShmMap);
}

int write_first(sqlite3_file* file, const void* data, int amount, sqlite3_int64 offset) {
  const auto* watch = reinterpret_cast<const WriteWatch*>(file->pMethods);
  file->pMethods = watch->original;
  watch->callback(watch->name);
  return file->pMethods->xWrite(file, data, amount, offset);
}

// Returns the `szOsFile` that a VFS needs to watch the files of `inner`.
int size_for_first_write(const sqlite3_vfs& inner) {
  return static_cast<int>(offset_of_watch(inner) + sizeof(WriteWatch));
}

// `inner` has just opened `file` as `name`, which SQLite keeps until it closes the file.
void on_first_write(const sqlite3_vfs& inner, sqlite3_file* file, const char* name,
                    void (*callback)(const char* name) noexcept) {
  sqlite3_file* watched = below_cipher(inner, file);
  auto* watch = new (reinterpret_cast<char*>(file) + offset_of_watch(inner))
      WriteWatch{{}, watched->pMethods, name, callback};
  std::memcpy(&watch->methods, watched->pMethods, size_of_methods(watched->pMethods->iVersion));
  watch->methods.iVersion = std::min(watch->methods.iVersion, 3);
  watch->methods.xWrite = write_first;
  watched->pMethods = &watch->methods;
}

std::atomic<sqlite3_vfs*> former_default{nullptr};
sqlite3_vfs* replicating_vfs = nullptr;

// A file that a node has must not be written past it. A URI that became a name is refused there.
bool is_for_replicating_vfs(const char* name) {
  return environment_names(name) || is_replicated_here(name) || is_mistaken_uri(name);
}

int open_plain(const char* name, sqlite3_file* file, int flags, int* out_flags) {
  sqlite3_vfs* vfs = plain_vfs();
  const int code = vfs->xOpen(vfs, name, file, flags, out_flags);
  if (code == SQLITE_OK) on_first_write(*vfs, file, name, report_plain_write);
  return code;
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
    return replicating_vfs->xOpen(replicating_vfs, name, file, flags, out_flags);
  } catch (const std::bad_alloc&) {
    return SQLITE_IOERR_NOMEM;
  }
}

// The replicating VFS refuses a link that leads away from a node's directory. A plain database may be one.
int resolve_by_name(sqlite3_vfs*, const char* name, int size, char* out) {
  try {
    const int code = plain_vfs()->xFullPathname(plain_vfs(), name, size, out);
    if ((code & 0xff) != SQLITE_OK ||
        !(environment_names(out) || environment_names(name) || is_replicated_here(out)))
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
  made.szOsFile = std::max(made.szOsFile, size_for_first_write(*plain_vfs()));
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

sqlite3_vfs* plain_vfs() {
  sqlite3_vfs* former = former_default.load();
  return former != nullptr ? former : application_vfs();
}

}  // namespace dqlite::vfs
