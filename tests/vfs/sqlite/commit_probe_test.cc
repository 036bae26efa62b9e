// The probe of SQLite's commits. A VFS between SQLite and the probe's own makes SQLite appear to behave differently.
// tests/integration/versions has the same with a changed SQLite.

#include "vfs/sqlite/commit_probe.h"

#include "tests/vfs/fixture.h"
#include "vfs/sqlite/probe_vfs.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

namespace {

enum class Change {
  kNone,
  kNoPhaseTwo,
  kIgnoredError,
  kEarlyPhaseTwo,
  kLatePhaseTwo,
  kNeverSyncs,
  kAlwaysSyncs
};

struct ChangedSqlite {
  static constexpr int kFirstReadLock = 3;
  static inline Change change = Change::kNone;
  static inline const sqlite3_api_routines* real_api = nullptr;
  static inline sqlite3_vfs* inner_vfs = nullptr;
  static inline const sqlite3_io_methods* inner_methods = nullptr;
  static inline sqlite3_io_methods methods{};
  static inline sqlite3_vfs outer_vfs{};

  static int file_control(sqlite3_file* file, int operation, void* argument) {
    const bool is_phase_two = operation == SQLITE_FCNTL_COMMIT_PHASETWO;
    if (is_phase_two && change == Change::kNoPhaseTwo) return SQLITE_OK;
    if (is_phase_two && change == Change::kLatePhaseTwo)
      inner_methods->xShmLock(file, kFirstReadLock, 1, SQLITE_SHM_UNLOCK | SQLITE_SHM_SHARED);

    const int rc = inner_methods->xFileControl(file, operation, argument);
    return is_phase_two && change == Change::kIgnoredError ? SQLITE_OK : rc;
  }

  static int shm_lock(sqlite3_file* file, int offset, int count, int flags) {
    const bool begins_write = offset == 0 && (flags & SQLITE_SHM_LOCK) != 0;
    if (begins_write && change == Change::kEarlyPhaseTwo)
      inner_methods->xFileControl(file, SQLITE_FCNTL_COMMIT_PHASETWO, nullptr);
    return inner_methods->xShmLock(file, offset, count, flags);
  }

  static int open_file(sqlite3_vfs*, const char* name, sqlite3_file* file, int flags, int* out_flags) {
    const int rc = inner_vfs->xOpen(inner_vfs, name, file, flags, out_flags);
    inner_methods = file->pMethods;
    methods = *inner_methods;
    methods.xFileControl = file_control;
    methods.xShmLock = shm_lock;
    file->pMethods = &methods;
    return rc;
  }

  static int delete_file(sqlite3_vfs*, const char* name, int syncs) {
    if (change == Change::kNeverSyncs || change == Change::kAlwaysSyncs)
      syncs = change == Change::kAlwaysSyncs;
    return inner_vfs->xDelete(inner_vfs, name, syncs);
  }

  static int open(const char* path, sqlite3** handle, int flags, const char* vfs_name) {
    inner_vfs = sqlite3_vfs_find(vfs_name);
    outer_vfs = *inner_vfs;
    outer_vfs.zName = "changed";
    outer_vfs.xOpen = open_file;
    outer_vfs.xDelete = delete_file;
    sqlite3_vfs_register(&outer_vfs, 0);
    return real_api->open_v2(path, handle, flags, outer_vfs.zName);
  }
};

}  // namespace

TEST_GROUP(CommitProbe) {
  TemporaryDirectory directory;
  TestNode node{directory.path()};

  static Status probe_with(Change change) {
    ChangedSqlite::real_api = sqlite3_api;
    sqlite3_api_routines changed = *sqlite3_api;
    changed.open_v2 = ChangedSqlite::open;
    ChangedSqlite::change = change;

    set_sqlite_api(&changed);
    Status result = probe_commits();
    set_sqlite_api(ChangedSqlite::real_api);
    sqlite3_vfs_unregister(&ChangedSqlite::outer_vfs);
    return result;
  }

  static void check_noticed(Change change, const char* phrase) {
    const Status result = probe_with(change);
    CHECK(result.code() == Code::kRefused);
    STRCMP_CONTAINS(phrase, result.message().c_str());
  }
};

TEST(CommitProbe, this_sqlite_passes) {
  STRCMP_EQUAL("", probe_commits().message().c_str());
  CHECK(probe_with(Change::kNone).is_ok());
}

TEST(CommitProbe, each_violated_assumption_is_noticed) {
  check_noticed(Change::kNoPhaseTwo, "does not notify");
  check_noticed(Change::kIgnoredError, "ignores an error");
  check_noticed(Change::kEarlyPhaseTwo, "before it has written all pages");
  check_noticed(Change::kLatePhaseTwo, "ends its snapshot");
  check_noticed(Change::kNeverSyncs, "another order");
  check_noticed(Change::kAlwaysSyncs, "rollback");
}

TEST(CommitProbe, its_vfs_opens_nothing_outside_a_probe) {
  CHECK(probe_commits().is_ok());
  sqlite3* handle = nullptr;
  LONGS_EQUAL(SQLITE_CANTOPEN, sqlite3_open_v2("x.db", &handle, SQLITE_OPEN_READWRITE, ProbeVfs::kName));
  sqlite3_close(handle);
}

TEST(CommitProbe, an_automatic_extension_may_load_a_library) {
  const sqlite3_loadext_entry load_library = [](sqlite3* handle, char**, const sqlite3_api_routines*) {
    sqlite3_db_config(handle, SQLITE_DBCONFIG_ENABLE_LOAD_EXTENSION, 1, nullptr);
    return sqlite3_load_extension(handle, "/dev/null/missing", nullptr, nullptr) == SQLITE_ERROR
               ? SQLITE_OK
               : SQLITE_ERROR;
  };
  sqlite3_auto_extension(reinterpret_cast<void (*)()>(load_library));
  const Status result = probe_commits();
  sqlite3_cancel_auto_extension(reinterpret_cast<void (*)()>(load_library));
  CHECK(result.is_ok());
}
