#include "extension/launcher/reachability.h"

#include <algorithm>

#include "extension/launcher/elf_file.h"
#include "extension/launcher/program_file.h"

extern "C" {
#include "extension/launcher/sqlite_search.h"
}

namespace dqlite::launcher {
namespace {

// As in extension/application_sqlite.cc.
constexpr int kOldestVersion = 3035000;

#ifdef __GLIBC__
constexpr bool kIsForMusl = false;
#else
constexpr bool kIsForMusl = true;
#endif

Reachability unreachable(const std::string& file, const std::string& reason) {
  return {Reach::kUnreachable, file + " cannot be reached: " + reason};
}

std::string version_text(int version) {
  return "SQLite 3." + std::to_string(version / 1000 % 1000) + "." + std::to_string(version % 1000);
}

bool needs(const ElfFile& elf, std::string_view prefix) {
  return std::ranges::any_of(elf.needed_libraries(),
                             [&](const std::string& name) { return name.starts_with(prefix); });
}

bool is_for_other_c_library(const ElfFile& elf) {
  const bool is_for_musl = elf.interpreter().find("ld-musl") != std::string::npos || needs(elf, "libc.musl");
  return kIsForMusl ? !is_for_musl && needs(elf, "libc.so.6") : is_for_musl;
}

// The names of functions remain in a Go program even if it is stripped.
bool has_sqlite_in_go(const ElfFile& elf) {
  return contains_text(&elf.image(), "modernc.org/sqlite/lib.") != 0 ||
         contains_text(&elf.image(), "github.com/ncruces/go-sqlite3.") != 0;
}

Reachability without_own_sqlite(const std::string& file, const ElfFile& elf) {
  if (needs(elf, "libsqlite3"))
    return {Reach::kReachable, file + " can be reached: it uses a shared SQLite library"};
  if (elf.is_static()) {
    return {
        Reach::kReachable,
        file + " contains no SQLite, and is linked statically; if it starts another program, check that one"};
  }
  return {
      Reach::kReachable,
      file +
          " contains no SQLite, and can be started; to be sure, also check the library, addon or child program that has it"};
}

Reachability with_own_sqlite(const std::string& file, const ElfFile& elf) {
  const RoutineTable table = find_routine_table(&elf.image(), 0);
  const bool has_symbols = elf.exports("sqlite3_load_extension") && elf.exports("sqlite3_auto_extension");
  const bool is_in_go = has_sqlite_in_go(elf);
  if (table.address == 0 && !has_symbols && needs(elf, "libsqlite3")) {
    return {
        Reach::kUncertain,
        file +
            " uses a shared SQLite library, and seems to contain another SQLite; only the first can be reached"};
  }
  if (is_in_go && table.address == 0) {
    return unreachable(
        file,
        "its SQLite was translated to Go, and cannot load extensions; use a build with cgo and "
        "mattn/go-sqlite3");
  }
  if (elf.is_static()) {
    return unreachable(
        file, "it is a static executable, which cannot load a library; use a dynamically linked build");
  }
  if (table.address == 0 && !has_symbols) {
    return unreachable(file,
                       "its SQLite has no recognizable support for extensions; use a build without "
                       "SQLITE_OMIT_LOAD_EXTENSION, or one that uses the system's SQLite");
  }
  const std::string sqlite = table.address != 0 ? version_text(table.version) : "SQLite";
  if (table.address != 0 && table.version < kOldestVersion)
    return unreachable(file,
                       "it contains " + sqlite + ", but dqlite requires 3.35 or later; use a newer build");
  if (find_unix_vfs(&elf.image(), 0) == 0) {
    return unreachable(file,
                       "its SQLite lacks the standard VFS for Unix; use a build with the system's SQLite");
  }
  if (is_in_go) {
    return {Reach::kUncertain,
            file + " contains " + sqlite +
                " and also a SQLite that was translated to Go; only the first can be reached, so "
                "make the program use the driver mattn/go-sqlite3"};
  }
  return {Reach::kReachable, file + " can be reached: it contains " + sqlite};
}

}  // namespace

Reachability reachability_of(const std::string& file) {
  if (is_privileged(file)) {
    return {Reach::kUncertain,
            file +
                " is setuid or has other privileges, so its databases are not replicated; gain "
                "the privileges first, as in: sudo dqlite-run ..."};
  }
  const ElfFile elf(file);
  if (!elf.is_valid())
    return {Reach::kUnknown, file + " cannot be checked: it is not a readable 64-bit program or library"};
  const bool has_sqlite = contains_sqlite(&elf.image()) != 0;
  Reachability found = has_sqlite ? with_own_sqlite(file, elf) : without_own_sqlite(file, elf);
  if (!is_for_other_c_library(elf)) return found;
  const std::string wanted = kIsForMusl ? "glibc" : "musl";
  Reachability mismatch =
      unreachable(file, "it was built for " + wanted + ", but this dqlite-run for " +
                            (kIsForMusl ? "musl" : "glibc") + "; install the package for " + wanted);
  mismatch.accepts_preload = false;
  return mismatch;
}

}  // namespace dqlite::launcher
