#include "vfs/sqlite/sqlite_vfs.h"

#include <algorithm>
#include <cstring>
#include <memory>
#include <new>
#include <string>
#include <utility>

#include "codec/base/fork.h"
#include "codec/base/io/node_files.h"
#include "codec/base/io/trusted_path.h"
#include "codec/base/net/refusal_notice.h"
#include "codec/base/threads/memory_retry.h"
#include "codec/cluster_lock.h"
#include "codec/command.h"
#include "codec/options/ctl_timeout.h"
#include "codec/options/parameters.h"
#include "codec/options/path_values.h"
#include "codec/options/settings.h"
#include "vfs/access/name_check.h"
#include "vfs/options/environment.h"
#include "vfs/options/open_request.h"
#include "vfs/options/uri_parameters.h"
#include "vfs/os/launcher.h"
#include "vfs/sqlite/cipher_vfs.h"
#include "vfs/sqlite/connection_registry.h"
#include "vfs/sqlite/error_codes.h"
#include "vfs/sqlite/plain_files.h"
#include "vfs/sqlite/private_cache.h"

namespace dqlite::vfs {
namespace {

struct ConnectionFile {
  sqlite3_file base;
  Connection* connection;           // a WAL file has that of its main file, and does not own it
  const char* wal_name;             // of a main file; SQLite opens the WAL with this very pointer
  bool wants_shared_cache = false;  // true if the application has asked for one
  KeyProbe* key_probe = nullptr;    // null without a cipher VFS; owned like `connection`
};

// The `wal_name` of the main file that this thread has locked last; it is compared, never read. SQLite opens a WAL
// right after it has locked the main file (pager.c, sqlite3PagerSharedLock). Any other pointer may be a copy that
// another VFS has made, and sqlite3_database_file_object() would crash on that.
thread_local const char* expected_wal_name = nullptr;

sqlite3_vfs* app_vfs = nullptr;
NodeProvider* node_provider = nullptr;

Connection& connection(sqlite3_file* file) {
  return *reinterpret_cast<ConnectionFile*>(file)->connection;
}

KeyProbe* key_probe_of(sqlite3_file* file) {
  return reinterpret_cast<ConnectionFile*>(file)->key_probe;
}

// True, with a message for the application, if the database has been given an encryption key.
bool refuse_cipher_key(sqlite3_file* file) {
  if (key_probe_of(file) == nullptr) return false;

  const Status checked = key_probe_of(file)->check();
  if (checked.is_ok()) return false;
  refuse_open(checked.message());
  return true;
}

// Keeps exceptions out of SQLite. Out of memory becomes an extended code of SQLITE_IOERR, which ends a
// transaction even at COMMIT [A11]. SQLite itself turns that into SQLITE_NOMEM.
template <typename Function>
int guarded(Function&& function) noexcept {
  base::have_thread_data();
  try {
    return function();
  } catch (const std::bad_alloc&) {
    return SQLITE_IOERR_NOMEM;
  } catch (const std::exception& error) {
    report_error(nullptr, SQLITE_IOERR,
                 std::string("cannot create a thread or acquire a lock: ") + error.what());
    return SQLITE_IOERR;
  }
}

// Like `guarded`, for a call that SQLite may make during a commit.
template <typename Function>
int guarded_io(sqlite3_file* file, Function&& function) noexcept {
  const int rc = guarded(std::forward<Function>(function));
  if (rc == SQLITE_OK || rc == SQLITE_IOERR_SHORT_READ) return rc;

  Connection& failed = connection(file);
  if (failed.is_writing(failed.handle())) {
    failed.errors().write_failed(rc);
  } else {
    failed.errors().keep_error(rc);
    failed.errors().report_if_read_refused(rc);
  }
  return rc;
}

[[gnu::cold]] int reopen_or_report(sqlite3* handle) {
  return guarded([&] {
    const Status status = reopen_inherited(handle);
    if (status) return SQLITE_OK;
    const int code = status.reason() == Reason::kDropped ? codec::kDropped : SQLITE_IOERR;
    report_error(handle, code, status.message());
    return code;
  });
}

// Each call that needs the node asks this first, so that a connection which a forked child has inherited is
// opened again. False, with a message for the application, if it cannot be.
bool reach_node(sqlite3_file* file) {
  return !connection(file).is_inherited() || reopen_or_report(connection(file).handle()) == SQLITE_OK;
}

template <typename... Arguments>
int do_nothing(sqlite3_file*, Arguments...) {
  return SQLITE_OK;
}

// --- the main file ---

int main_close(sqlite3_file* file) {
  base::have_thread_data();
  expected_wal_name = nullptr;
  delete key_probe_of(file);
  delete &connection(file);
  reinterpret_cast<ConnectionFile*>(file)->connection = nullptr;
  return SQLITE_OK;
}

int main_read(sqlite3_file* file, void* out, int amount, sqlite3_int64 offset) {
  if (!reach_node(file)) return SQLITE_IOERR_READ;
  return guarded_io(file, [&] { return connection(file).read(out, amount, offset); });
}

int main_write(sqlite3_file* file, const void*, int, sqlite3_int64) {
  report_error(connection(file).handle(), SQLITE_IOERR_WRITE,
               "unexpected write: SQLite tried to write directly to the database file instead of its WAL");
  return SQLITE_IOERR_WRITE;
}

int main_truncate(sqlite3_file*, sqlite3_int64) {
  return SQLITE_IOERR_TRUNCATE;
}

int main_file_size(sqlite3_file* file, sqlite3_int64* size) {
  if (!reach_node(file)) return SQLITE_IOERR_FSTAT;
  return guarded([&] { return connection(file).file_size(size); });
}

// The locks of rollback mode do nothing here, except EXCLUSIVE. After SHARED, SQLite asks for the WAL by
// its name, which the node must know.
int main_lock(sqlite3_file* file, int level) {
  return guarded([&] {
    if (level >= SQLITE_LOCK_EXCLUSIVE) return connection(file).refuse_exclusive();
    if (!reach_node(file)) return SQLITE_IOERR_LOCK;
    if (refuse_cipher_key(file)) return SQLITE_CANTOPEN;
    if (level == SQLITE_LOCK_SHARED) expected_wal_name = reinterpret_cast<ConnectionFile*>(file)->wal_name;
    return SQLITE_OK;
  });
}

int main_check_reserved_lock(sqlite3_file*, int* result) {
  *result = 0;
  return SQLITE_OK;
}

// Warns if the application expects to read the uncommitted rows of other connections. `pragma` is the argument of
// SQLITE_FCNTL_PRAGMA. The warning reaches the node like one about a URI, also from a guest.
void warn_of_read_uncommitted(const ConnectionFile& file, char** pragma) {
  const char* value = pragma[2];
  if (!file.wants_shared_cache || value == nullptr || sqlite3_stricmp(pragma[1], "read_uncommitted") != 0)
    return;
  for (const char* off : {"0", "no", "off", "false"}) {
    if (sqlite3_stricmp(value, off) == 0) return;
  }
  OpenRequest request = file.connection->request();
  request.parameters.parameter_error =
      "PRAGMA read_uncommitted has no effect on " + request.path.name +
      ", because a replicated database has no shared cache; read uncommitted rows on the connection that wrote them";
  (void)node_provider->open(request, false);
}

int main_file_control(sqlite3_file* file, int operation, void* argument) {
  if (operation == SQLITE_FCNTL_COMMIT_PHASETWO && !reach_node(file)) return SQLITE_IOERR_WRITE;
  const int result = guarded([&] {
    if (KeyProbe* probe = key_probe_of(file)) {
      if (const int rc = probe->file_control(operation, argument); rc != SQLITE_NOTFOUND) return rc;
    }
    if (operation == SQLITE_FCNTL_PRAGMA)
      warn_of_read_uncommitted(*reinterpret_cast<ConnectionFile*>(file), static_cast<char**>(argument));
    return connection(file).file_control(operation, argument);
  });

  if (operation == SQLITE_FCNTL_COMMIT_PHASETWO && result != SQLITE_OK)
    connection(file).errors().write_failed(result);
  return result;
}

int sector_size(sqlite3_file*) {
  return 4096;
}

int device_characteristics(sqlite3_file*) {
  // Without POWERSAFE_OVERWRITE SQLite would fill each commit up to a whole sector.
  return SQLITE_IOCAP_POWERSAFE_OVERWRITE | SQLITE_IOCAP_SEQUENTIAL | SQLITE_IOCAP_UNDELETABLE_WHEN_OPEN;
}

int main_shm_map(sqlite3_file* file, int region, int size, int extend, void volatile** out) {
  if (!reach_node(file)) return SQLITE_IOERR_SHMMAP;
  return guarded_io(file, [&] { return connection(file).shm_map(region, size, extend, out); });
}

int main_shm_lock(sqlite3_file* file, int offset, int count, int flags) {
  if (connection(file).is_inherited()) {
    if (connection(file).shm_lock_inherited(offset, flags)) return SQLITE_OK;
    if (const int rc = reopen_or_report(connection(file).handle()); rc != SQLITE_OK)
      return rc == codec::kDropped ? rc : SQLITE_IOERR_SHMLOCK;
  }
  const int rc = guarded([&] { return connection(file).shm_lock(offset, count, flags); });
  if (rc != SQLITE_OK && (rc & 0xff) != SQLITE_BUSY) connection(file).errors().keep_error(rc);
  return rc;
}

// No barrier is needed: only this connection uses the memory.
void main_shm_barrier(sqlite3_file*) {}

int main_shm_unmap(sqlite3_file* file, int) {
  return guarded([&] { return connection(file).shm_unmap(); });
}

// SQLite never writes to a fetched page.
int main_fetch(sqlite3_file* file, sqlite3_int64 offset, int amount, void** out) {
  *out = nullptr;
  if (connection(file).is_inherited()) return SQLITE_OK;
  return guarded([&] {
    *out = const_cast<void*>(connection(file).fetch(offset, amount));
    return SQLITE_OK;
  });
}

int main_unfetch(sqlite3_file* file, sqlite3_int64, void* page) {
  connection(file).unfetch(page);
  return SQLITE_OK;
}

constexpr sqlite3_io_methods kMainMethods = {3,
                                             main_close,
                                             main_read,
                                             main_write,
                                             main_truncate,
                                             do_nothing,
                                             main_file_size,
                                             main_lock,
                                             do_nothing,
                                             main_check_reserved_lock,
                                             main_file_control,
                                             sector_size,
                                             device_characteristics,
                                             main_shm_map,
                                             main_shm_lock,
                                             main_shm_barrier,
                                             main_shm_unmap,
                                             main_fetch,
                                             main_unfetch};

// --- the WAL, which exists in memory only ---

int wal_read(sqlite3_file* file, void* out, int amount, sqlite3_int64 offset) {
  if (!reach_node(file)) return SQLITE_IOERR_READ;
  return guarded_io(file, [&] { return connection(file).wal_read(out, amount, offset); });
}

int wal_write(sqlite3_file* file, const void* data, int amount, sqlite3_int64 offset) {
  if (!reach_node(file)) return SQLITE_IOERR_WRITE;
  return guarded_io(file, [&] {
    if (refuse_cipher_key(file)) return SQLITE_IOERR_WRITE;  // the key was set after the first read
    return connection(file).wal_write(data, amount, offset);
  });
}

int wal_file_size(sqlite3_file*, sqlite3_int64* size) {
  *size = 0;
  return SQLITE_OK;
}

int wal_file_control(sqlite3_file*, int, void*) {
  return SQLITE_NOTFOUND;
}

constexpr sqlite3_io_methods kWalMethods = {1,
                                            do_nothing,
                                            wal_read,
                                            wal_write,
                                            do_nothing,
                                            do_nothing,
                                            wal_file_size,
                                            do_nothing,
                                            do_nothing,
                                            main_check_reserved_lock,
                                            wal_file_control,
                                            sector_size,
                                            device_characteristics,
                                            nullptr,
                                            nullptr,
                                            nullptr,
                                            nullptr,
                                            nullptr,
                                            nullptr};

// --- names ---

bool is_known_to_node(const base::Path& database) {
  const std::shared_ptr<NodeAccess> node = node_provider->find(database.directory);
  return node != nullptr && node->knows(database.name);
}

// True if `path` is a replicated database of this process with `suffix` after its name.
bool belongs_to_database(const char* path, std::string_view suffix) {
  std::string_view text = without_mark(path);
  if (!text.ends_with(suffix)) return false;
  return is_known_to_node(
      node_provider->split_at_node(std::string(text.substr(0, text.size() - suffix.size()))));
}

// A running node keeps its databases even if its `dqlite-node` was deleted.
base::Path locate(const std::string& path) {
  base::Path running = node_provider->split_at_node(path);
  return is_known_to_node(running) && (!codec::is_in_subdirectory(running.name) ||
                                       !base::has_node(base::split_path(path).directory))
             ? running
             : locate_with_environment(path);
}

// --- opening ---

// True if ATTACH or VACUUM INTO has passed the VFS on for a file that did not ask for it, and that the node
// does not have [V-C1].
bool is_passed_on(const char* name) {
  const UriParameters uri(name);
  if (uri.find("vfs") || uri.find("listen") || uri.find("join") || environment_names(name)) return false;
  if (is_replicated_here(name) || is_mistaken_uri(name) || !ConnectionRegistry::inside_attach()) return false;
  if (base::inode_at(name) != 0) return true;

  // Otherwise a plain file would take the place of a database that another member has just created.
  const std::shared_ptr<NodeAccess> node = node_provider->find(node_provider->split_at_node(name).directory);
  // A failure is ignored, because the statement has not asked for a replicated database, and may save a local copy in an outage.
  constexpr int kNameTimeoutMs = 2000;
  if (node != nullptr) (void)refresh_missing_name(*node, ReadMode::kByRole, kNameTimeoutMs);
  return !is_replicated_here(name);
}

// Opens a main database: starts its node if necessary, opens the database there, and joins or adopts as the
// URI says.
Status open_main(const char* name, sqlite3_file* file, int flags, int attempts = 3) {
  DQLITE_TRY_VALUE(std::unique_ptr<KeyProbe> key_probe, KeyProbe::open(name));
  note_replicated_open(name);
  const base::Path path = locate(name);
  DQLITE_TRY_VALUE(OpenRequest request, read_open_request(name, path, node_provider->runs(path.directory)));
  request.is_read_only = (flags & SQLITE_OPEN_READONLY) != 0;
  bool create = (flags & SQLITE_OPEN_CREATE) != 0;
  Result<OpenedNode> node = node_provider->open(request, create);
  if (!node) return naming_variable(node.status(), request);
  Result<DatabaseAccess> access = node->node->access(request.path.name, node->timeout_ms);
  // The database may have been dropped between the two steps. An open that may create it then does so.
  if (create && attempts > 1 && access.status().code() == Code::kNotFound)
    return open_main(name, file, flags, attempts - 1);
  DQLITE_TRY(access);

  // Another member may have dropped the database before this open began, and may have created another of that name.
  refresh_names(*access, request.read_mode, node->timeout_ms);
  if (attempts > 1 && access->write->is_dropped()) return open_main(name, file, flags, attempts - 1);

  uint32_t page_size = access->state->committed().page_size;
  if (request.page_size != 0 && page_size != 0 && page_size != request.page_size) {
    const std::string source = source_of("page_size", request.variables.contains("page_size"));
    return {Code::kInvalid, formatted("page_size={}{}, but {} has a page size of {} bytes; the page size "
                                      "cannot be changed after the database is created",
                                      request.page_size, source, request.path.name, page_size)};
  }
  ConnectionOptions options{node->timeout_ms, request.page_size};
  // Without a majority, dqlite-run --single ends its program before this timeout.
  if (request.fence.is_set() && !request.parameters.timeout_ms)
    options.write_timeout_ms = codec::kMaxTakeoverMs;
  options.renumber_after = node->renumber_after;
  options.host_idle_ms = node->idle_ms;
  if (request.max_transaction_mb) {
    options.max_transaction_mb = static_cast<uint64_t>(*request.max_transaction_mb);
  }
  if (!request.parameters.parameter_error.empty())
    tell_shell_user(request.path.name +
                    " was opened in spite of a mistake: " + request.parameters.parameter_error);
  request.parameters.parameter_error.clear();  // was logged
  request.parameters.is_parameter_error_severe = false;
  auto* opened = new Connection(file, node->owner, std::move(*access), options, std::move(request));
  *reinterpret_cast<ConnectionFile*>(file) = {
      {&kMainMethods}, opened, sqlite3_filename_wal(name), false, key_probe.release()};
  return Status::ok();
}

Status claim_and_open_main(const char* name, sqlite3_file* file, int flags) {
  DQLITE_TRY(claim_replication());
  Status opened = open_main(name, file, flags);
  if (!opened && node_provider->find(locate(name).directory) == nullptr) release_replication();
  return opened;
}

// Applications take SQLITE_CANTOPEN for the answer that a database does not exist, which the node may be unable to tell.
int code_of_refused_open(const Status& refusal, const char* name, int flags) {
  const bool is_outage = refusal.code() == Code::kNoQuorum || refusal.code() == Code::kTimeout;
  const bool must_exist = (flags & SQLITE_OPEN_CREATE) == 0;
  return is_outage && must_exist && base::inode_at(name) == 0 ? codec::kReadUnconfirmed : SQLITE_CANTOPEN;
}

// A VFS above this one could change pages, or keep the call that commits a transaction to itself.
int open_wal(const char* name, sqlite3_file* file) {
  const bool is_expected = std::exchange(expected_wal_name, nullptr) == name;
  sqlite3_file* main_file = is_expected ? sqlite3_database_file_object(name) : nullptr;
  Connection* owner = connection_of(main_file);
  if (owner == nullptr) {
    return refuse_open(std::string(without_mark(name)) +
                       " belongs to a replicated database, which cannot be used through another VFS; open it "
                       "with vfs=dqlite");
  }
  *reinterpret_cast<ConnectionFile*>(file) = {{&kWalMethods}, owner, nullptr, false, key_probe_of(main_file)};
  return SQLITE_OK;
}

int open_file(sqlite3_vfs*, const char* name, sqlite3_file* file, int flags, int* out_flags) {
  file->pMethods = nullptr;
  return guarded([&] {
    if (name != nullptr && (flags & SQLITE_OPEN_WAL) != 0 && is_replicated_wal(name))
      return open_wal(name, file);
    if ((flags & SQLITE_OPEN_SUPER_JOURNAL) != 0) open_super_journal(name);
    if (name == nullptr || (flags & SQLITE_OPEN_MAIN_DB) == 0)
      return app_vfs->xOpen(app_vfs, name, file, flags, out_flags);
    const bool is_plain = is_passed_on(without_mark(name));
    const bool wants_shared_cache = take_shared_cache_request();
    // xFullPathname cannot tell that a file is plain. Its next open finds the cache only under the marked name.
    if (!is_plain || !wants_shared_cache) remove_mark(name);
    const Status status = is_plain ? check_plain_uri(name) : claim_and_open_main(name, file, flags);
    if (!status) return refuse_open(status.message(), code_of_refused_open(status, name, flags));
    if (is_plain) return app_vfs->xOpen(app_vfs, name, file, flags, out_flags);
    reinterpret_cast<ConnectionFile*>(file)->wants_shared_cache = wants_shared_cache;
    if (out_flags != nullptr) *out_flags = flags;
    return SQLITE_OK;
  });
}

int delete_file(sqlite3_vfs*, const char* name, int sync_directory) {
  return guarded([&] {
    if (belongs_to_database(name, "-wal") || belongs_to_database(name, "-journal")) return SQLITE_OK;
    // SQLite asks for a sync when it deletes a super-journal to commit (vdbeaux.c), and not when it rolls
    // back (pager.c, pager_delsuper).
    if (sync_directory != 0) {
      if (int rc = Connection::super_journal_deleted(name); rc != SQLITE_OK) return rc;
    }
    return app_vfs->xDelete(app_vfs, name, sync_directory);
  });
}

int access_file(sqlite3_vfs*, const char* name, int flags, int* result) {
  return guarded([&] {
    if (is_replicated_wal(name)) {
      *result = 1;
      return SQLITE_OK;
    }
    if (belongs_to_database(name, "-journal")) {
      // There may be the journal of a checkpoint. It belongs to the node, and SQLite must not roll it back.
      *result = 0;
      return SQLITE_OK;
    }
    return app_vfs->xAccess(app_vfs, name, flags, result);
  });
}

int sleep_for(sqlite3_vfs*, int duration_us) {
  try {
    if (LockClient::sleep(duration_us)) return duration_us;
  } catch (const std::bad_alloc&) {
    // The writer sleeps outside the queue, and keeps its place.
  }
  return app_vfs->xSleep(app_vfs, duration_us);
}

// --- everything else is the application's ---

// Refuses a link that leads out of a node's directory to where no node is: an open would begin another cluster there.
Status check_link(const std::string& name, const std::string& target) {
  if (name == target || codec::normal_path(name) == target) return Status::ok();
  DQLITE_TRY(base::check_links(name));

  // The target is examined last. Both paths may lead to one directory, in which another process is creating the node.
  const std::string directory = base::split_path(name).directory;
  const bool is_next_to_node = base::has_node(directory);
  const base::Path meant = locate_with_environment(codec::normal_path(name));
  const base::Path reached = locate_with_environment(target);
  if (codec::is_in_subdirectory(reached.name) || base::has_node(reached.directory)) return Status::ok();

  if (is_next_to_node) {
    return {Code::kRefused, formatted("{} is a symbolic link to {}, but {}/dqlite-node is still next to the "
                                      "link; move that directory next to the link's target",
                                      name, target, directory)};
  }
  if (!codec::is_in_subdirectory(meant.name)) return Status::ok();
  return {Code::kRefused, formatted("{} would not be replicated, because a symbolic link leads from {} to "
                                    "{}; put the link's target in its place",
                                    name, meant.directory, target)};
}

int full_pathname(sqlite3_vfs*, const char* name, int size, char* out) {
  const int code = app_vfs->xFullPathname(app_vfs, name, size, out);
  if ((code & 0xff) != SQLITE_OK) return code;  // SQLITE_OK_SYMLINK is no error
  const int accepted = accept_full_pathname(name, size, out);
  return accepted == SQLITE_OK ? code : accepted;
}

// Calls this method of the application's VFS.
template <auto kMethod, typename Return, typename... Arguments>
Return pass_on(sqlite3_vfs*, Arguments... arguments) {
  return (app_vfs->*kMethod)(app_vfs, arguments...);
}

KeyableVfs dqlite_vfs = {};

}  // namespace

int accept_full_pathname(const char* name, int size, char* resolved) {
  return guarded([&] {
    if (const Status allowed = check_link(name, resolved); !allowed) return refuse_open(allowed.message());
    mark_path(resolved, size);
    return SQLITE_OK;
  });
}

Status open_on_node(DatabaseSet& set, const OpenRequest& request, bool create, int timeout_ms,
                    const std::function<Status(Database&)>& opened) {
  DQLITE_TRY_VALUE(SharedDatabase database, set.open_database(request.path.name, create));
  const Status placed =
      database->file_watcher().check_name(Clock::now() + std::chrono::milliseconds(timeout_ms));
  return placed ? opened(*database) : placed;
}

Result<OpenedNode> open_node(const std::string& directory) {
  DQLITE_TRY(claim_replication());
  const std::string path = directory + "/" + std::string(kNodeOnly);
  const auto free_name = [](const char* name) { sqlite3_free_filename(const_cast<char*>(name)); };
  const std::unique_ptr<const char, decltype(free_name)> name(
      sqlite3_create_filename(path.c_str(), "", "", 0, nullptr));
  if (name == nullptr) throw std::bad_alloc();
  const base::Path located{locate_with_environment(codec::resolved_path(directory) / kNodeOnly).directory,
                           std::string(kNodeOnly)};
  DQLITE_TRY_VALUE(const OpenRequest request,
                   read_open_request(name.get(), located, node_provider->runs(located.directory)));
  Result<OpenedNode> node = node_provider->open(request, true);
  return node ? node : naming_variable(node.status(), request);
}

bool prepare_kill(const std::string& directory) {
  const codec::Settings variables = environment_variables();
  const auto launcher = variables.find(codec::kLauncherNodeSetting);
  if (launcher == variables.end()) return node_provider->prepare_kill("");

  // If this process is the host, the launcher's node process takes the node over.
  return launcher->second == directory + "/" && node_provider->prepare_kill(directory);
}

bool exit_may_stop_node(bool has_own_timeout) {
  // A node that runs only for a command of dqlite-ctl is not meant to complete a majority.
  if (codec::kCtlTimeout) return false;

  const codec::Settings variables = environment_variables();
  if (variables.contains(codec::kLauncherNodeSetting) || node_provider->exit_stops_node()) return true;

  const bool is_tool = variables.contains(base::kRefusalNoticeSetting);
  return !has_own_timeout && !is_tool && node_provider->has_host_in_group();
}

bool has_other_members(const std::string& directory) {
  return node_provider->has_other_members(directory);
}

Result<codec::LockAnswer> ask_for_lock(NodeAccess& node, const std::string& database,
                                       const codec::LockRequest& request, int timeout_ms) {
  return node_provider->ask_for_lock(node, database, request, timeout_ms);
}

bool is_replicated_here(const char* path) {
  return belongs_to_database(path, "") ||
         node_provider->has_ended_node_with(std::string(without_mark(path))) ||
         (base::fork_generation != 0 && ConnectionRegistry::has_inherited(base::locate_database(path)));
}

bool is_replicated_wal(const char* name) {
  base::have_thread_data();
  return name == expected_wal_name || belongs_to_database(name, "-wal");
}

// The databases are opened in their first order, so that the same URI gives the node its parameters. Nothing is
// created: the directory may have been removed since [G33].
Status reopen_inherited(sqlite3* handle) {
  const std::vector<Connection*> inherited = ConnectionRegistry::of(handle, true);
  for (const Connection* each : inherited) DQLITE_TRY(each->check_reopen());
  for (Connection* each : inherited) {
    const std::string& name = each->request().path.name;
    const Result<OpenedNode> node = node_provider->open(each->request(), false);
    Result<DatabaseAccess> access =
        node ? node->node->access_id(name, each->database_id(), node->timeout_ms) : node.status();
    if (!access) return access.status().in("cannot reopen " + name + " after fork()");
    each->reopen(node->owner, std::move(*access));
  }
  return Status::ok();
}

Connection* connection_of(sqlite3_file* file) {
  if (file == nullptr || file->pMethods != &kMainMethods) return nullptr;
  return reinterpret_cast<ConnectionFile*>(file)->connection;
}

Connection* connection_of(sqlite3* handle, const char* schema) {
  return connection_of(file_of(handle, schema));
}

int register_vfs(NodeProvider& provider) {
  adapt_cipher_vfs();
  if (sqlite3_vfs_find("dqlite") == &dqlite_vfs) return SQLITE_OK;
  report_load_to_launcher();
  share_cipher_files(dqlite_vfs);
  app_vfs = application_vfs();
  if (app_vfs == nullptr) return SQLITE_ERROR;
  node_provider = &provider;
  dqlite_vfs.iVersion = std::min(app_vfs->iVersion, 2);
  dqlite_vfs.szOsFile = std::max(app_vfs->szOsFile, static_cast<int>(sizeof(ConnectionFile)));
  dqlite_vfs.mxPathname = app_vfs->mxPathname;
  dqlite_vfs.zName = "dqlite";
  dqlite_vfs.xOpen = open_file;
  dqlite_vfs.xDelete = delete_file;
  dqlite_vfs.xAccess = access_file;
  dqlite_vfs.xFullPathname = full_pathname;
  dqlite_vfs.xDlOpen = pass_on<&sqlite3_vfs::xDlOpen>;
  dqlite_vfs.xDlError = pass_on<&sqlite3_vfs::xDlError>;
  dqlite_vfs.xDlSym = pass_on<&sqlite3_vfs::xDlSym>;
  dqlite_vfs.xDlClose = pass_on<&sqlite3_vfs::xDlClose>;
  dqlite_vfs.xRandomness = pass_on<&sqlite3_vfs::xRandomness>;
  dqlite_vfs.xSleep = sleep_for;
  dqlite_vfs.xCurrentTime = pass_on<&sqlite3_vfs::xCurrentTime>;
  dqlite_vfs.xGetLastError = pass_on<&sqlite3_vfs::xGetLastError>;
  if (app_vfs->iVersion >= 2) dqlite_vfs.xCurrentTimeInt64 = pass_on<&sqlite3_vfs::xCurrentTimeInt64>;
  return sqlite3_vfs_register(&dqlite_vfs, 0);
}

}  // namespace dqlite::vfs
