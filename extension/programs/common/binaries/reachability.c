#include "extension/programs/common/binaries/reachability.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "extension/programs/common/binaries/elf_file.h"
#include "extension/programs/common/binaries/program_file.h"
#include "extension/programs/common/binaries/sqlite_search.h"

/* Each of these arguments costs a search of PATH. */
enum { kMostWrapperArguments = 8 };

#define UNREACHABLE "cannot be reached: "

__attribute__((format(printf, 3, 4))) static void conclude(struct Reachability* found, enum Reach reach,
                                                           const char* format, ...) {
  va_list arguments;
  va_start(arguments, format);
  vsnprintf(found->explanation, sizeof found->explanation, format, arguments);
  va_end(arguments);
  found->reach = reach;
}

/* --- facts about a file --- */

#ifdef __GLIBC__
#define OWN_C_LIBRARY "glibc"
#define OTHER_C_LIBRARY "musl"
#define OTHER_DOCKERFILE "packaging/musl/Dockerfile"
#else
#define OWN_C_LIBRARY "musl"
#define OTHER_C_LIBRARY "glibc"
#define OTHER_DOCKERFILE "packaging/Dockerfile"
#endif

static int is_for_other_c_library(const struct ElfFile* elf) {
  const int is_for_musl = has_interpreter(elf, "ld-musl") || needs_library(elf, "libc.musl");
#ifdef __GLIBC__
  return is_for_musl;
#else
  return !is_for_musl && needs_library(elf, "libc.so.6");
#endif
}

/* Searches the whole file, so its format does not matter. */
static int uses_sqlite(const struct ElfFile* elf) {
  const struct Image whole = {.segment_count = elf->bytes != nullptr,
                              .segments = {{.size = elf->size, .bytes = elf->bytes}}};
  return contains_sqlite(&whole) || contains_text(&whole, "libsqlite3.so");
}

static int has_section_of_go(const struct ElfFile* elf) {
  return has_section(elf, ".go.buildinfo");
}

/* The names of functions remain in a Go program even if it is stripped. */
static int has_sqlite_in_go(const struct ElfFile* elf) {
  return contains_text(&elf->image, "modernc.org/sqlite/lib.") ||
         contains_text(&elf->image, "github.com/ncruces/go-sqlite3.");
}

/* Searches for "dqlite" and `rest`. The text is assembled here so that a program that embeds dqlite-run does not contain it. */
static int has_text_of_library(const struct ElfFile* elf, const char* rest) {
  char text[64];
  snprintf(text, sizeof text, "dqlite%s", rest);
  return contains_text(&elf->image, text);
}

/* libsqlite-quorum.a has this message (packaging/link/unregistered_open.cc), and dqlite.so lacks it. */
static int links_library(const struct ElfFile* elf) {
  return has_text_of_library(elf, "_register() has not been called");
}

/* Returns 1 for a command that runs another program with privileges. */
static int changes_user(const char* file) {
  static const char* const names[] = {"sudo", "su", "doas", "pkexec", nullptr};
  const char* slash = strrchr(file, '/');
  for (const char* const* name = names; *name; name++) {
    if (strcmp(slash ? slash + 1 : file, *name) == 0) return 1;
  }
  return 0;
}

/* --- the decision --- */

enum Depth {
  kHeadersFirst, /* no verdict unless the headers show a reason for one */
  kVerdict,
  kVerdictAndNotes, /* may read the whole file for a note that does not change the verdict */
};

static void without_own_sqlite(struct Reachability* found, const struct ElfFile* elf) {
  if (needs_library(elf, "libsqlite3")) {
    conclude(found, kReachable, "can be reached: it uses a shared SQLite library");
  } else if (is_static(elf)) {
    conclude(found, kReachable,
             "contains no SQLite, and is linked statically; if it starts another program, check that one");
  } else {
    conclude(found, kReachable,
             "contains no SQLite, and can be started; to be sure, also check the library, addon or child program that has it");
  }
}

static void with_own_sqlite(struct Reachability* found, struct ElfFile* elf, enum Depth depth) {
  relocate_elf_file(elf);
  const struct RoutineTable table = find_routine_table(&elf->image, 0);
  const int is_loadable =
      table.address || (exports_symbol(elf, "sqlite3_load_extension") && exports_symbol(elf, "sqlite3_auto_extension"));
  /* Without this condition, each start of a large program such as Node.js would read all of it twice. */
  const int may_be_in_go = !table.address || elf->header.e_shnum == 0 || has_section_of_go(elf);
  const int is_in_go = may_be_in_go && has_sqlite_in_go(elf);
  const int relies_on_link = (is_static(elf) || !is_loadable) && links_library(elf);
  char sqlite[sizeof "SQLite 3.-999.-999"] = "SQLite";
  if (table.address) snprintf(sqlite, sizeof sqlite, "SQLite 3.%d.%d", table.version / 1000 % 1000, table.version % 1000);
  if (!is_loadable && needs_library(elf, "libsqlite3")) {
    conclude(found, kUncertain,
             "uses a shared SQLite library, and seems to contain another SQLite; only the first can be reached");
  } else if (is_in_go && !table.address && !relies_on_link) {
    conclude(found, kUnreachable,
             UNREACHABLE "its SQLite was translated to Go, and cannot load extensions; use a build with cgo and mattn/go-sqlite3");
  } else if (is_static(elf) && !relies_on_link) {
    conclude(found, kUnreachable,
             UNREACHABLE "it is a static executable, which cannot load a library; use a dynamically linked build, or link "
             "libsqlite-quorum.a");
  } else if (!is_loadable && !relies_on_link) {
    conclude(found, kUnreachable,
             UNREACHABLE "its SQLite has no recognizable support for extensions; use a build without "
             "SQLITE_OMIT_LOAD_EXTENSION, or one that uses the system's SQLite or links libsqlite-quorum.a");
  } else if (table.address && table.version < kOldestReachableSqlite) {
    conclude(found, kUnreachable, UNREACHABLE "it contains %s, but dqlite requires 3.%d or later; use a newer build", sqlite,
             kOldestReachableSqlite / 1000 % 1000);
  } else if (!is_static(elf) && !find_unix_vfs(&elf->image, 0)) {
    conclude(found, kUnreachable,
             UNREACHABLE "its SQLite lacks the standard VFS for Unix; use a build with the system's SQLite");
  } else if (is_in_go) {
    conclude(found, kUncertain,
             "contains %s and also a SQLite that was translated to Go; only the first can be reached, so make the program use "
             "the driver mattn/go-sqlite3", sqlite);
  } else if (relies_on_link) {
    conclude(found, kReachable, "can be reached: it links libsqlite-quorum.a, and must call dqlite_register() before the open");
  } else {
    conclude(found, kReachable, "can be reached: it contains %s%s", sqlite,
             depth == kVerdictAndNotes && contains_text(&elf->image, "multipleciphers")
                 ? "; the replicated database must be the first file that it opens, and cannot have an encryption key"
                 : "");
  }
}

static void examine_file(struct Reachability* found, struct ElfFile* elf, enum Depth depth) {
  found->accepts_preload = !is_for_other_c_library(elf);
  if (is_privileged(found->file)) {
    conclude(found, kPrivileged,
             "is setuid or has other privileges, so its databases are not replicated; gain the privileges first, as in: "
             "sudo dqlite-run ...");
  } else if (is_32_bit(elf) && uses_sqlite(elf)) {
    conclude(found, kUnreachable, UNREACHABLE "it is a 32-bit program; use a 64-bit build");
  } else if (elf->image.segment_count == 0) {
    conclude(found, kUnknown, "cannot be checked: it is not a readable 64-bit program or library");
  } else if (!found->accepts_preload) {
    conclude(found, kUnreachable,
             UNREACHABLE "it was built for " OTHER_C_LIBRARY ", but this dqlite-run for " OWN_C_LIBRARY
             "; install the package for " OTHER_C_LIBRARY ", or in a container the image of " OTHER_DOCKERFILE);
  } else if (contains_sqlite(&elf->image)) {
    with_own_sqlite(found, elf, depth);
  } else {
    without_own_sqlite(found, elf);
  }
  if (found->reach != kReachable || elf->image.machine == kOwnMachine || !uses_sqlite(elf)) return;
  const size_t length = strlen(found->explanation);
  snprintf(found->explanation + length, sizeof found->explanation - length,
           ", but it was built for another processor than this dqlite-run; use the package for that processor");
  found->reach = kOtherProcessor;
}

/* A SQLite in Go makes its system calls itself, so the preloaded library would not notice its open. */
static int needs_examination(const char* file, const struct ElfFile* elf) {
  if (is_privileged(file)) return changes_user(file) || uses_sqlite(elf);
  return elf->image.machine != kOwnMachine || is_static(elf) || is_for_other_c_library(elf) || has_section_of_go(elf);
}

/* Returns 1 for a static program without SQLite. */
static int examine(struct Reachability* found, enum Depth depth) {
  struct ElfFile elf;
  open_elf_file(found->file, &elf);
  found->reach = kUnknown;
  if (depth != kHeadersFirst || needs_examination(found->file, &elf)) examine_file(found, &elf, depth);
  const int may_be_wrapper = found->reach == kReachable && is_static(&elf) && !contains_sqlite(&elf.image);
  close_elf_file(&elf);
  return may_be_wrapper;
}

static int deserves_warning(const struct Reachability* found) {
  return found->reach != kReachable && found->reach != kUnknown;
}

/* Returns 1 if one of the arguments deserves a warning. Overwrites `found` in either case. */
static int examine_arguments(struct Reachability* found, char* const* arguments) {
  for (int i = 1; arguments && arguments[0] && i <= kMostWrapperArguments && arguments[i]; i++) {
    if (!find_command(arguments[i], kInPath, found->file) || !follow_interpreters(found->file, kEnvItself)) continue;
    examine(found, kHeadersFirst);
    if (!deserves_warning(found)) continue;
    found->reach = kUncertain; /* the argument may be a mere file name */
    found->accepts_preload = 1;
    return 1;
  }
  return 0;
}

static void examine_with_arguments(struct Reachability* found, char* const* arguments, enum Depth depth) {
  struct Reachability wrapped;
  if (examine(found, depth) && examine_arguments(&wrapped, arguments)) *found = wrapped;
}

void examine_program(struct Reachability* found, char* const* arguments) {
  examine_with_arguments(found, arguments, kVerdict);
}

void describe_program(struct Reachability* found, char* const* arguments) {
  examine_with_arguments(found, arguments, kVerdictAndNotes);
}

int is_child_unreachable(struct Reachability* found, char* const* arguments) {
  return examine(found, kHeadersFirst) ? examine_arguments(found, arguments) : deserves_warning(found);
}
