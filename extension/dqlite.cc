// The entry point of the library, and what happens on every connection that is opened after the load.
//
// Loading starts no thread and opens no file: the first open with vfs=dqlite does. The library stays until
// the process exits, since nodes outlive the connection that loaded it. Loading it again, also by SQL's
// load_extension(), only reads the environment anew (vfs/options/environment.h).
//
// The linker's -z nodelete keeps the library loaded. SQLITE_OK_LOAD_PERMANENTLY cannot do that, because SQLite takes
// it for an error if the entry point was registered with sqlite3_auto_extension().
#include <dlfcn.h>
#include <unistd.h>

#include <new>
#include <string>
#include <utility>

#include "codec/base/fork.h"
#include "codec/base/threads/mutex.h"
#include "extension/application_sqlite.h"
#include "extension/server/process/node_registry.h"
#include "extension/server/process/process_handlers.h"
#include "extension/sql/archive_functions.h"
#include "extension/sql/program_functions.h"
#include "extension/sql/query_table.h"
#include "extension/sql/sql_functions.h"
#include "extension/sql/start_wait.h"
#include "extension/sql/tables.h"
#include "vfs/options/environment.h"
#include "vfs/options/open_request.h"
#include "vfs/sqlite/default_vfs.h"
#include "vfs/sqlite/error_codes.h"
#include "vfs/sqlite/plain_files.h"
#include "vfs/sqlite/sqlite_vfs.h"
#include "vfs/sqlite/stock_recovery.h"

extern "C" {
__attribute__((visibility("default"))) int sqlite3_dqlite_init(sqlite3* handle, char** error_message,
                                                               const sqlite3_api_routines* api);
// Only libsqlite-quorum.a defines this function (packaging/link/register.c).
__attribute__((weak, visibility("hidden"))) const sqlite3_api_routines* dqlite_linked_routines();
}

namespace dqlite::extension {
namespace {

int failed(char** error_message, const char* what, int rc) {
  if (error_message != nullptr && *error_message == nullptr) {
    *error_message = sqlite3_mprintf("dqlite: %s: %s", what, sqlite3_errstr(rc));
  }
  return rc;
}

int register_on(sqlite3* handle, char** error_message) {
  int rc = register_functions(handle);
  // SQLITE_BUSY: the functions are there already, and a running statement keeps them from being replaced.
  if (rc == SQLITE_BUSY) return SQLITE_OK;
  if (rc == SQLITE_OK) rc = register_query_table(handle);
  if (rc == SQLITE_OK) rc = register_program_functions(handle);
  if (rc == SQLITE_OK) rc = register_history_table(handle);
  if (rc == SQLITE_OK) rc = register_archive_table(handle);
  if (rc == SQLITE_OK) rc = register_tables(handle);
  return rc == SQLITE_OK ? rc : failed(error_message, "cannot register the SQL functions", rc);
}

int refuse_connection(char** error_message, const std::string& message) {
  if (error_message != nullptr) *error_message = sqlite3_mprintf("%s", message.c_str());
  return vfs::refuse_open(message);
}

// Returns the path of the main database if that is a plain file; else null.
const char* plain_file_of(sqlite3* handle) {
  const char* name = sqlite3_db_filename(handle, "main");
  return name == nullptr || *name == 0 || vfs::connection_of(handle, "main") != nullptr ? nullptr : name;
}

// Removes the empty file, too, which the application's VFS has made by now.
int refuse_mistaken_uri(sqlite3* handle, char** error_message) {
  const char* name = plain_file_of(handle);
  if (name == nullptr || !vfs::is_mistaken_uri(name)) return SQLITE_OK;
  ::unlink(name);
  return refuse_connection(error_message, vfs::mistaken_uri(name).message());
}

int refuse_lost_vfs(sqlite3* handle, char** error_message) {
  const char* name = plain_file_of(handle);
  const Status checked = name == nullptr ? Status::ok() : vfs::check_plain_uri(name);
  return checked ? SQLITE_OK : refuse_connection(error_message, checked.message());
}

int refuse_other_vfs(sqlite3* handle, char** error_message) {
  const char* name = plain_file_of(handle);
  if (name == nullptr || sqlite3_db_readonly(handle, "main") == 1 || vfs::is_opening_for_recovery())
    return SQLITE_OK;
  sqlite3_vfs* used = nullptr;
  sqlite3_file_control(handle, "main", SQLITE_FCNTL_VFS_POINTER, &used);
  const Status checked = vfs::check_other_vfs(name, used->zName);
  return checked ? SQLITE_OK : refuse_connection(error_message, checked.message());
}

// Drivers load extensions through an open connection, and it is natural to take that of the database.
int refuse_open_before_load(sqlite3* handle, char** error_message) {
  const char* name = plain_file_of(handle);
  if (name == nullptr || !vfs::environment_names(name)) return SQLITE_OK;
  return refuse_connection(
      error_message, std::string(name) +
                         " was opened before dqlite was loaded, so this connection is not "
                         "replicated; load dqlite through a connection to :memory:, then open the file");
}

// Called by SQLite for every connection that is opened after the load. One with a replicated main database
// gets a busy time-out, so that it waits for other writers; all others stay as they are [V-C5].
int connection_opened(sqlite3* handle, char** error_message, const sqlite3_api_routines*) {
  try {
    if (int rc = register_on(handle, error_message); rc != SQLITE_OK) return rc;
    if (int rc = refuse_mistaken_uri(handle, error_message); rc != SQLITE_OK) return rc;
    if (int rc = refuse_lost_vfs(handle, error_message); rc != SQLITE_OK) return rc;
    if (int rc = refuse_other_vfs(handle, error_message); rc != SQLITE_OK) return rc;
    vfs::Connection* connection = vfs::connection_of(handle, "main");
    if (connection != nullptr) {
      sqlite3_busy_timeout(handle, connection->options().timeout_ms);
      connection->opened(handle);
    }
    return SQLITE_OK;
  } catch (const std::bad_alloc&) {
    return failed(error_message, "cannot set up a connection", SQLITE_NOMEM);
  }
}

// Returns null if the process has the C library that this library was built for. Otherwise it may still load, but
// the two differ in their types and functions. Layers that imitate glibc on musl do not replace confstr().
const char* wrong_c_library() {
  const bool runs_on_glibc = ::confstr(_CS_GNU_LIBC_VERSION, nullptr, 0) != 0;
#ifdef __GLIBC__
  if (runs_on_glibc) return nullptr;
  return "wrong C library: this dqlite.so was built for glibc, but the program uses musl; install dqlite's "
         "build for musl";
#else
  if (!runs_on_glibc) return nullptr;
  return "wrong C library: this dqlite.so was built for musl, but the program uses glibc; install dqlite's "
         "build for glibc";
#endif
}

// Returns the entry point of the copy of this library that has registered the VFS, or null if that copy is linked into
// the program.
sqlite3_loadext_entry entry_point_of(const sqlite3_vfs& registered) {
  Dl_info file{};
  if (::dladdr(reinterpret_cast<void*>(registered.xOpen), &file) == 0) return nullptr;

  void* library = ::dlopen(file.dli_fname, RTLD_NOW | RTLD_NOLOAD);
  if (library == nullptr) return nullptr;
  return reinterpret_cast<sqlite3_loadext_entry>(::dlsym(library, "sqlite3_dqlite_init"));
}

int keep_list_position(sqlite3*, char**, const sqlite3_api_routines*) {
  return SQLITE_OK;
}

// If the entry point is an automatic extension, every open would load the library again, and read the environment
// while other threads may change it. SQLite fills the position of a cancelled extension with the last one, which the
// opens in progress would then skip. So the last one must be a function that does nothing.
void cancel_automatic_entry_point() {
  if (sqlite3_auto_extension(reinterpret_cast<void (*)()>(keep_list_position)) != SQLITE_OK) return;
  sqlite3_cancel_auto_extension(reinterpret_cast<void (*)()>(sqlite3_dqlite_init));
}

int register_in_process(char** error_message) {
  // Threads that open their first connections at the same time all call an automatic extension.
  static constinit base::ProcessLocal<Mutex> registering;
  static constinit bool was_registered = false;
  const MutexLock lock(registering.get());

  if (int rc = vfs::register_vfs(node_registry()); rc != SQLITE_OK) {
    return failed(error_message, "cannot register the VFS", rc);
  }
  if (const Status read = vfs::read_environment(); !read)
    return refuse_connection(error_message, read.message());
  install_start_wait();

  // This comes first, because other threads open replicated databases as soon as the default VFS is registered.
  int rc = sqlite3_auto_extension(reinterpret_cast<void (*)()>(connection_opened));
  if (rc != SQLITE_OK) return failed(error_message, "cannot register dqlite as an automatic extension", rc);
  rc = vfs::register_default_vfs();
  if (rc != SQLITE_OK) return failed(error_message, "cannot register the VFS for plain paths", rc);

  // A second time, keep_list_position would already be in the list, and not at its end.
  if (!std::exchange(was_registered, true)) cancel_automatic_entry_point();
  return SQLITE_OK;
}

int load(sqlite3* handle, char** error_message, const sqlite3_api_routines* api) {
  const auto refuse = [&](const std::string& message) {
    if (error_message != nullptr) *error_message = api->mprintf("%s", message.c_str());
    return SQLITE_ERROR;
  };
  if (const std::string obstacle = obstacle_in(*api); !obstacle.empty()) return refuse(obstacle);
  if (sqlite3_api != nullptr && sqlite3_api->vfs_find != api->vfs_find) {
    return refuse(
        "this process has two copies of SQLite, and dqlite is already loaded into the other copy; use the "
        "same driver for all replicated databases");
  }
  vfs::set_sqlite_api(api);
  if (const std::string reason = vfs::why_no_tables(); !reason.empty())
    return refuse("dqlite requires virtual tables, but " + reason);
  install_fork_handlers();

  const bool was_named = vfs::environment_names_databases();
  int rc = register_in_process(error_message);
  if (rc != SQLITE_OK || handle == nullptr) return rc;

  rc = register_on(handle, error_message);
  if (rc == SQLITE_OK) rc = refuse_mistaken_uri(handle, error_message);
  if (rc == SQLITE_OK) rc = refuse_lost_vfs(handle, error_message);
  if (rc == SQLITE_OK && !was_named) rc = refuse_open_before_load(handle, error_message);
  return rc;
}

// Returns the VFS that another copy of this library has registered with this SQLite, or null. That copy stays the only
// one, because two would not know of each other's nodes and connections.
const sqlite3_vfs* vfs_of_other_copy(const sqlite3_api_routines& api) {
  // The search comes first. Otherwise the VFS of a thread that loads this copy meanwhile would pass for another copy's, and
  // the caller would open its database before that load is complete.
  const sqlite3_vfs* registered = api.vfs_find("dqlite");
  const bool is_loaded_here = sqlite3_api != nullptr && sqlite3_api->vfs_find == api.vfs_find;
  return is_loaded_here ? nullptr : registered;
}

int load_other_copy(const sqlite3_vfs& registered, sqlite3* handle, char** error_message,
                    const sqlite3_api_routines* api) {
  // A linked copy is an automatic extension. It is called for each connection, which the other copy sets up anyway.
  const sqlite3_loadext_entry entry_point =
      dqlite_linked_routines != nullptr ? nullptr : entry_point_of(registered);
  return entry_point == nullptr ? SQLITE_OK : entry_point(handle, error_message, api);
}

}  // namespace
}  // namespace dqlite::extension

int sqlite3_dqlite_init(sqlite3* handle, char** error_message, const sqlite3_api_routines* api) {
  if (api == nullptr && dqlite_linked_routines != nullptr) api = dqlite_linked_routines();
  if (api == nullptr) return SQLITE_ERROR;  // SQLITE_OMIT_LOAD_EXTENSION: there is no function for a message
  if (const char* message = dqlite::extension::wrong_c_library()) {
    if (error_message != nullptr) *error_message = api->mprintf("%s", message);
    return SQLITE_ERROR;
  }
  if (const sqlite3_vfs* registered = dqlite::extension::vfs_of_other_copy(*api))
    return dqlite::extension::load_other_copy(*registered, handle, error_message, api);

  try {
    return dqlite::extension::load(handle, error_message, api);
  } catch (const std::bad_alloc&) {
    if (error_message != nullptr) *error_message = api->mprintf("dqlite: out of memory");
    return SQLITE_NOMEM;
  }
}
