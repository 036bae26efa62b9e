// Keeps a static program under dqlite-run from writing to the named database before it has called dqlite_register().
//
// dqlite-preload.so does that in other programs, but is never loaded into a static one. So a constructor puts a check in front
// of SQLite's VFSs for Unix. It does not register the extension, because the program may have to configure SQLite first. It also
// saves dqlite-run's variables, so that the program keeps its database and its fence even if it clears its environment.
#include <link.h>
#include <sys/auxv.h>
#include <unistd.h>

#include <algorithm>
#include <cstdio>
#include <cstdlib>
#include <new>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "codec/base/text/utf8.h"
#include "vfs/options/environment.h"
#include "vfs/os/sqlite_api.h"
#include "vfs/sqlite/stock_recovery.h"

// The references are weak, as in register.c. Its table must not be filled before the program runs.
extern "C" {
void dqlite_restore_variables();
const sqlite3_api_routines* dqlite_linked_routines();
[[gnu::weak, gnu::visibility("default")]] int linked_config(int option, ...) __asm__("sqlite3_config");
[[gnu::weak, gnu::visibility("default")]] int linked_initialize() __asm__("sqlite3_initialize");
[[gnu::weak, gnu::visibility("default")]] int linked_shutdown() __asm__("sqlite3_shutdown");
[[gnu::weak, gnu::visibility("default")]] sqlite3_vfs* linked_vfs_find(const char* name) __asm__(
    "sqlite3_vfs_find");
}

namespace dqlite {
namespace {

decltype(sqlite3_vfs::xOpen) open_unix_file = nullptr;
std::vector<std::string>* saved_variables = nullptr;  // never freed, because putenv() keeps its argument

// sqlite3_shutdown() leaves the VFS "dqlite" in the list, but the next initialization makes "unix" the default again.
bool is_registered() {
  return linked_vfs_find("dqlite") != nullptr && linked_vfs_find(nullptr) != linked_vfs_find("unix");
}

// Returns true also if the variables are invalid, because the registration fails then.
bool may_be_named(const char* name) {
  if (vfs::environment_names_databases()) return vfs::environment_names(name);

  dqlite_linked_routines();
  return !vfs::read_environment().is_ok() || vfs::environment_names(name);
}

// Returns true if the file may be opened. dqlite-run recognizes this check by its reason (extension/programs/common/binaries/reachability.c).
bool report_unreplicated(const char* name) {
  const char* reason = "dqlite_register() has not been called; call it before the open";
  const std::string path = base::one_line(name);
  if (vfs::environment_variables()["allow_unreplicated"] == "1") {
    std::fprintf(stderr, "dqlite-run: warning: %s is not replicated: %s\n", path.c_str(), reason);
    return true;
  }

  std::fprintf(stderr, "dqlite-run: cannot open a database: %s would not be replicated: %s\n", path.c_str(),
               reason);
  return false;
}

int open_checked(sqlite3_vfs* unix_vfs, const char* name, sqlite3_file* file, int flags, int* out_flags) {
  constexpr int kWritableDatabase = SQLITE_OPEN_MAIN_DB | SQLITE_OPEN_READWRITE;
  const bool is_writable_database = name != nullptr && (flags & kWritableDatabase) == kWritableDatabase;

  file->pMethods = nullptr;
  try {
    const bool is_unreplicated =
        is_writable_database && !is_registered() && !vfs::is_opening_for_recovery() && may_be_named(name);
    if (is_unreplicated && !report_unreplicated(name)) return SQLITE_CANTOPEN;
  } catch (const std::bad_alloc&) {
    return SQLITE_IOERR_NOMEM;
  }
  return open_unix_file(unix_vfs, name, file, flags, out_flags);
}

// SQLite's VFSs are static variables, so the change outlasts sqlite3_shutdown().
void check_opens_of_unix_vfss() {
  const sqlite3_vfs* unix_vfs = linked_vfs_find("unix");
  if (unix_vfs == nullptr) return;

  open_unix_file = unix_vfs->xOpen;
  for (sqlite3_vfs* each = linked_vfs_find(nullptr); each != nullptr; each = each->pNext) {
    if (each->xOpen == open_unix_file) each->xOpen = open_checked;
  }
}

void save_variables() {
  saved_variables = new std::vector<std::string>;
  for (char** variable = environ; *variable != nullptr; variable++) {
    if (std::string_view(*variable).starts_with("DQLITE_")) saved_variables->emplace_back(*variable);
  }
}

bool is_static_program() {
  // NOLINTNEXTLINE(performance-no-int-to-ptr): the kernel passes the address as a number
  const std::span headers(reinterpret_cast<const ElfW(Phdr)*>(::getauxval(AT_PHDR)), ::getauxval(AT_PHNUM));
  return std::ranges::none_of(headers, [](const auto& header) { return header.p_type == PT_INTERP; });
}

// Runs after the library's other constructors (archive.sh), and before the program's ordinary ones.
[[gnu::constructor(101)]] void install_check() {
  const char* database = std::getenv("DQLITE_DATABASE");
  const bool has_launcher =
      std::getenv("DQLITE_EXTENSION") != nullptr && database != nullptr && *database != 0;
  if (!has_launcher || !is_static_program()) return;

  save_variables();
  if (!linked_config || !linked_initialize || !linked_shutdown || !linked_vfs_find) return;

  sqlite3_mem_methods unused{};
  const bool was_initialized = linked_config(SQLITE_CONFIG_GETMALLOC, &unused) == SQLITE_MISUSE;
  if (linked_initialize() != SQLITE_OK) return;
  check_opens_of_unix_vfss();
  if (!was_initialized) linked_shutdown();
}

}  // namespace
}  // namespace dqlite

// Called once, by register.c, before the extension first reads the environment.
void dqlite_restore_variables() {
  if (dqlite::saved_variables == nullptr || std::getenv("DQLITE_DATABASE") != nullptr) return;
  for (std::string& variable : *dqlite::saved_variables) ::putenv(variable.data());
}
