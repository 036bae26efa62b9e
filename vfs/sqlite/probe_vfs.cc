#include "vfs/sqlite/probe_vfs.h"

#include <algorithm>
#include <cstdio>
#include <cstring>
#include <new>

namespace dqlite::vfs {
namespace {

constexpr size_t kWalIndexHeaderBytes = 48;
constexpr int kProbeWriteLock = 0;  // wal.c, WAL_WRITE_LOCK

thread_local ProbeVfs* probe_of_thread = nullptr;

}  // namespace

struct ProbeVfs::File {
  std::string name;
  int open_flags = 0;
  std::string content{};
  std::string wal_index{};  // empty unless this is a database in WAL mode
  bool has_released_write = false;
};

// The functions that SQLite calls.
struct ProbeMethods {
  using File = ProbeVfs::File;

  struct OpenFile {
    sqlite3_file base;
    std::shared_ptr<File> file;
  };

  static File& of(sqlite3_file* file) { return *reinterpret_cast<OpenFile*>(file)->file; }

  // Calls a method, and keeps exceptions out of SQLite.
  template <auto kMethod, typename... Arguments>
  static int guarded(Arguments... arguments) noexcept {
    try {
      return kMethod(arguments...);
    } catch (const std::bad_alloc&) {
      return SQLITE_IOERR_NOMEM;
    }
  }

  template <int kResult, typename... Arguments>
  static int returns(Arguments...) {
    return kResult;
  }

  static int close(sqlite3_file* file) {
    std::destroy_at(&reinterpret_cast<OpenFile*>(file)->file);
    return SQLITE_OK;
  }

  static int read(sqlite3_file* file, void* out, int amount, sqlite3_int64 offset) {
    const std::string& content = of(file).content;
    const auto wanted = static_cast<size_t>(amount);
    std::memset(out, 0, wanted);

    const size_t begin = std::min(static_cast<size_t>(offset), content.size());
    const size_t copied = content.copy(static_cast<char*>(out), wanted, begin);
    return copied == wanted ? SQLITE_OK : SQLITE_IOERR_SHORT_READ;
  }

  static int write(sqlite3_file* file, const void* data, int amount, sqlite3_int64 offset) {
    std::string& content = of(file).content;
    content.resize(std::max(content.size(), static_cast<size_t>(offset + amount)));
    std::memcpy(content.data() + offset, data, static_cast<size_t>(amount));
    return SQLITE_OK;
  }

  static int truncate(sqlite3_file* file, sqlite3_int64 size) {
    of(file).content.resize(static_cast<size_t>(size));
    return SQLITE_OK;
  }

  static int file_size(sqlite3_file* file, sqlite3_int64* size) {
    *size = static_cast<sqlite3_int64>(of(file).content.size());
    return SQLITE_OK;
  }

  static int check_reserved_lock(sqlite3_file*, int* result) {
    *result = 0;
    return SQLITE_OK;
  }

  static int file_control(sqlite3_file* file, int operation, void*) {
    if (operation != SQLITE_FCNTL_COMMIT_PHASETWO || of(file).wal_index.empty()) return SQLITE_NOTFOUND;

    return probe_of_thread->reach_commit_point(of(file).name);
  }

  // The first region is enough for thousands of frames.
  static int shm_map(sqlite3_file* file, int region, int size, int, void volatile** out) {
    *out = nullptr;
    if (region != 0) return SQLITE_IOERR_SHMMAP;

    of(file).wal_index.resize(static_cast<size_t>(size));
    *out = of(file).wal_index.data();
    return SQLITE_OK;
  }

  // Read locks are the only shared ones.
  static int shm_lock(sqlite3_file* file, int offset, int, int flags) {
    if (offset == kProbeWriteLock) of(file).has_released_write = (flags & SQLITE_SHM_UNLOCK) != 0;
    if ((flags & SQLITE_SHM_SHARED) != 0 && of(file).has_released_write)
      probe_of_thread->has_changed_read_lock_ = true;
    return SQLITE_OK;
  }

  static const sqlite3_io_methods* io_methods() {
    static constexpr sqlite3_io_methods kMethods = {2,
                                                    close,
                                                    read,
                                                    guarded<write>,
                                                    guarded<truncate>,
                                                    returns<SQLITE_OK>,
                                                    file_size,
                                                    returns<SQLITE_OK>,
                                                    returns<SQLITE_OK>,
                                                    check_reserved_lock,
                                                    guarded<file_control>,
                                                    returns<4096>,
                                                    returns<SQLITE_IOCAP_POWERSAFE_OVERWRITE>,
                                                    guarded<shm_map>,
                                                    shm_lock,
                                                    [](sqlite3_file*) {},
                                                    returns<SQLITE_OK>,
                                                    nullptr,
                                                    nullptr};
    return &kMethods;
  }

  static int open(sqlite3_vfs*, const char* name, sqlite3_file* file, int flags, int* out_flags) {
    file->pMethods = nullptr;
    if (probe_of_thread == nullptr) return SQLITE_CANTOPEN;

    auto opened = std::make_shared<File>(File{name == nullptr ? "" : name, flags});
    if (name != nullptr) opened = probe_of_thread->files_.try_emplace(name, opened).first->second;
    new (file) OpenFile{{io_methods()}, std::move(opened)};
    if (out_flags != nullptr) *out_flags = flags;
    return SQLITE_OK;
  }

  static int delete_file(sqlite3_vfs*, const char* name, int sync_directory) {
    if (probe_of_thread == nullptr) return SQLITE_IOERR_DELETE;

    auto& files = probe_of_thread->files_;
    const auto found = files.find(name);
    if (found == files.end()) return SQLITE_OK;

    const bool commits = sync_directory != 0 && (found->second->open_flags & SQLITE_OPEN_SUPER_JOURNAL) != 0;
    const int rc = commits ? probe_of_thread->reach_commit_point(ProbeVfs::kSuperJournal) : SQLITE_OK;
    if (rc == SQLITE_OK) files.erase(found);
    return rc;
  }

  static int access(sqlite3_vfs*, const char* name, int, int* result) {
    *result = probe_of_thread != nullptr && probe_of_thread->files_.contains(name);
    return SQLITE_OK;
  }

  static int full_pathname(sqlite3_vfs*, const char* name, int size, char* out) {
    return std::snprintf(out, static_cast<size_t>(size), "%s", name) < size ? SQLITE_OK : SQLITE_CANTOPEN;
  }

  // An automatic extension of the application may load a library.
  template <auto kMethod, typename Return, typename... Arguments>
  static Return call_default(sqlite3_vfs*, Arguments... arguments) {
    sqlite3_vfs* default_vfs = sqlite3_vfs_find(nullptr);
    return (default_vfs->*kMethod)(default_vfs, arguments...);
  }

  static sqlite3_vfs make_vfs() {
    sqlite3_vfs made{};
    made.iVersion = 1;
    made.szOsFile = sizeof(OpenFile);
    made.mxPathname = 512;
    made.zName = ProbeVfs::kName;
    made.xOpen = guarded<open>;
    made.xDelete = guarded<delete_file>;
    made.xAccess = guarded<access>;
    made.xFullPathname = full_pathname;
    made.xDlOpen = call_default<&sqlite3_vfs::xDlOpen>;
    made.xDlError = call_default<&sqlite3_vfs::xDlError>;
    made.xDlSym = call_default<&sqlite3_vfs::xDlSym>;
    made.xDlClose = call_default<&sqlite3_vfs::xDlClose>;
    made.xRandomness = returns<0>;
    made.xSleep = returns<0>;
    made.xCurrentTime = returns<SQLITE_ERROR>;
    return made;
  }
};

ProbeVfs::ProbeVfs() {
  static sqlite3_vfs registered = ProbeMethods::make_vfs();
  sqlite3_vfs_register(&registered, 0);  // a failure makes the open fail
  probe_of_thread = this;
}

ProbeVfs::~ProbeVfs() {
  probe_of_thread = nullptr;
}

void ProbeVfs::begin_recording(bool refuses) {
  commit_points_.clear();
  refuses_ = refuses;
  has_changed_read_lock_ = false;
  for (const auto& [name, file] : files_) file->has_released_write = false;
}

std::string ProbeVfs::wal_state() const {
  std::string state;
  for (const auto& [name, file] : files_) {
    state += file->wal_index.substr(0, kWalIndexHeaderBytes);
    if ((file->open_flags & SQLITE_OPEN_WAL) != 0) state += file->content;
  }
  return state;
}

int ProbeVfs::reach_commit_point(const std::string& name) {
  commit_points_.push_back({name, wal_state(), has_changed_read_lock_});
  return refuses_ ? kRefusal : SQLITE_OK;
}

}  // namespace dqlite::vfs
