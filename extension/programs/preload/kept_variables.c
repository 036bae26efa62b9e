#include "extension/programs/preload/kept_variables.h"

#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/stat.h>
#include <unistd.h>

#include "extension/programs/common/secret_variables.h"
#include "extension/programs/preload/loaded_files.h"

enum { kMostVariables = 256, kMostSecrets = 16, kLists = 2 };

/* A list of the dynamic linker, and the entry that it needs; null if it needs none. */
struct List {
  const char* name;
  const char* entry;
};

static char* kept[kMostVariables + 1];
static char* secret_names[kMostSecrets + 1];
static char guest_only[] = "DQLITE_MAY_HOST=0";
static struct List lists[kLists] = {{"LD_PRELOAD", nullptr}, {"LD_LIBRARY_PATH", nullptr}};

static size_t length_of_name(const char* variable) {
  return strcspn(variable, "=");
}

/* `name` may be followed by "=VALUE". */
static int has_name(const char* variable, const char* name) {
  const size_t length = length_of_name(name);
  return strncmp(variable, name, length) == 0 && variable[length] == '=';
}

static const char* value_in(char* const* environment, const char* name) {
  for (; environment && *environment; environment++) {
    if (has_name(*environment, name)) return *environment + length_of_name(name) + 1;
  }
  return nullptr;
}

static size_t count_of(char* const* environment) {
  size_t count = 0;
  while (environment && environment[count]) count++;
  return count;
}

/* LD_PRELOAD cannot hold a path with a space, so dqlite-run puts such a folder into LD_LIBRARY_PATH. */
static void keep_own_path(void) {
  static struct LoadedFile file;
  if (!find_loaded_file(lists, &file)) return;
  char* path = file.path;
  char* slash = strrchr(path, '/');
  lists[0].entry = path;
  if (!slash || !strchr(path, ' ')) return;
  *slash = 0;
  lists[0].entry = slash + 1;
  lists[1].entry = path;
}

static void keep_secret_name(const char* name, size_t length) {
  const size_t count = count_of(secret_names);
  if (length > 0 && count < kMostSecrets) secret_names[count] = strndup(name, length);
}

static void keep_named_paths(void);

void keep_variables(void) {
  const char* database = value_in(environ, "DQLITE_DATABASE");
  if (!database || !*database || !value_in(environ, "DQLITE_EXTENSION")) return;
  int count = 0;
  for (char** each = environ; *each && count < kMostVariables; each++) {
    const int is_plain_name = (*each)[strspn(*each, "ABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_")] == '=';
    if (is_secret_setting(*each)) {
      keep_secret_name(*each, length_of_name(*each));
    } else if (is_plain_name && strncmp(*each, "DQLITE_", strlen("DQLITE_")) == 0) {
      kept[count++] = strdup(*each);
    }
  }

  for (const char* names = kept_value(kSecretsVariable); names && *names; names += strspn(names, " ")) {
    const size_t length = strcspn(names, " ");
    keep_secret_name(names, length);
    names += length;
  }
  keep_own_path();
  keep_named_paths();
}

const char* kept_value(const char* name) {
  const char* value = value_in(kept, name);
  return value && *value ? value : nullptr;
}

/* --- the named database --- */

static const char* name_of(const char* path) {
  const char* slash = strrchr(path, '/');
  return slash ? slash + 1 : path;
}

/* Calls stat() for `name` in the directory that contains `path`. Returns 1 on success. */
static int find_beside(const char* path, const char* name, struct stat* found) {
  const size_t length = (size_t)(name_of(path) - path);
  char other[PATH_MAX];
  if (length + strlen(name) >= sizeof other) return 0;
  stpcpy(mempcpy(other, path, length), name);
  return stat(other, found) == 0;
}

static int is_directory(const char* path, struct stat* found) {
  return stat(path, found) == 0 && S_ISDIR(found->st_mode);
}

static int find_directory_of_node(const char* database, struct stat* directory) {
  return is_directory(database, directory) || find_beside(database, ".", directory);
}

/* Returns 1 if both values of DQLITE_DATABASE name the same node, by whatever path. Allocates nothing. */
static int is_same_node(const char* one, const char* other) {
  struct stat first, second;
  return strcmp(one, other) == 0 ||
         (find_directory_of_node(one, &first) && find_directory_of_node(other, &second) &&
          first.st_dev == second.st_dev && first.st_ino == second.st_ino);
}

/* Env files leave white space and quotes around a value, and the program may read its path from the same file. */
static const char* trimmed(const char* name, size_t* length) {
  const char* ignored = " \t\r\n\"'";
  name += strspn(name, ignored);
  for (*length = strlen(name); *length > 0 && strchr(ignored, name[*length - 1]);) --*length;
  return name;
}

/* An empty name in `database` stands for all files. */
static int matches_name(const char* database, const char* path) {
  size_t wanted_length = 0, length = 0;
  const char* wanted = trimmed(name_of(database), &wanted_length);
  const char* name = trimmed(name_of(path), &length);
  return wanted_length == 0 || (length == wanted_length && memcmp(name, wanted, length) == 0);
}

static int wants_subdirectories(void) {
  static const char* const words[] = {"1", "on", "true", "yes", nullptr};
  const char* value = getenv("DQLITE_SUBDIRECTORIES");
  if (!value) value = kept_value("DQLITE_SUBDIRECTORIES");
  if (!value) return 0;
  size_t length = 0;
  value = trimmed(value, &length);
  for (const char* const* word = words; *word; word++) {
    if (strlen(*word) == length && strncasecmp(value, *word, length) == 0) return 1;
  }
  return 0;
}

/* Returns 1 if `path` is named because of subdirectories=1. See codec/base/io/database_path.h. */
static int is_named_below(const char* database, const char* path) {
  struct stat node, found;
  const int is_wanted = wants_subdirectories();
  if (is_wanted ? !find_directory_of_node(database, &node) : !is_directory(database, &node)) return 0;
  char rest[PATH_MAX];
  if (strlen(path) + sizeof "./" > sizeof rest) return 0;
  stpcpy(stpcpy(rest, *path == '/' ? "" : "./"), path);
  for (char* slash; (slash = strrchr(rest, '/')) && strcmp(slash, "/..") != 0; *slash = 0) {
    if (find_beside(rest, ".", &found) && found.st_dev == node.st_dev && found.st_ino == node.st_ino) {
      return is_wanted || find_beside(rest, "dqlite-node/subdirectories", &found) ||
             find_beside(rest, "dqlite-node/subdirectories.copy", &found);
    }
    if (find_beside(rest, "dqlite-node", &found)) return 0;
  }
  return 0;
}

static int is_named_by(const char* database, const char* path) {
  if (is_named_below(database, path)) return 1;
  struct stat found;
  const int has_name = is_directory(database, &found) || matches_name(database, path);
  if (find_directory_of_node(database, &found)) return has_name && is_same_node(database, path);
  /* After chroot() the database has another path. Its name then counts, or a node next to it. */
  return has_name || find_beside(path, "dqlite-node", &found);
}

const char* named_database(void) {
  const char* first = kept_value("DQLITE_DATABASE");
  const char* present = first ? getenv("DQLITE_DATABASE") : nullptr;
  if (!present) return first;
  return *present ? present : nullptr;
}

int is_named_database(const char* path) {
  const char* database = named_database();
  if (!database) return 0;
  /* dqlite-run has resolved the links, including one whose target does not exist yet. A child may name another file. */
  const char* resolved = kept_value("DQLITE_WATCHED");
  char target[PATH_MAX];
  return is_named_by(database, path) ||
         (realpath(database, target) ? is_named_by(target, path) : resolved && is_named_by(resolved, path));
}

int is_near_named_database(const char* path) {
  const char* database = named_database();
  char named[PATH_MAX];
  if (!database || !realpath(database, named)) return 0;

  struct stat found;
  if (!is_directory(named, &found)) return is_same_node(named, path);
  const size_t length = strlen(named);
  return strncmp(path, named, length) == 0 && path[length] == '/';
}

int shares_node_with_named(const char* path) {
  const char* database = named_database();
  const char* resolved = kept_value("DQLITE_WATCHED");
  struct stat found;
  return database && (kept_value("DQLITE_JOIN") || find_beside(path, "dqlite-node", &found)) &&
         (is_same_node(database, path) || (resolved && is_same_node(resolved, path)));
}

/* The named path as it was given, and without links. `file_name` is null if the whole directory is named. */
static struct NamedPath {
  char* directory;
  char* file_name;
} named_paths[2];

static void keep_named_path(const char* path, struct NamedPath* named) {
  struct stat found;
  if (!*name_of(path) || is_directory(path, &found)) {
    named->directory = strdup(path);
    return;
  }

  named->directory = strndup(path, (size_t)(name_of(path) - path));
  if (!wants_subdirectories()) named->file_name = strdup(name_of(path));
}

static void keep_named_paths(void) {
  const char* database = kept_value("DQLITE_DATABASE");
  const char* resolved = kept_value("DQLITE_WATCHED");
  if (database) keep_named_path(database, &named_paths[0]);
  if (database && resolved && strcmp(database, resolved) != 0) keep_named_path(resolved, &named_paths[1]);
}

/* These are the endings of vfs/sqlite/unreplicated_files.cc. */
static int ends_like_database(const char* name) {
  const char* dot = strrchr(name, '.');
  if (!dot) return 0;

  static const char* const endings[] = {"db", "db3", "sqlite", "sqlite3", "s3db", nullptr};
  for (const char* const* ending = endings; *ending; ending++) {
    if ((dot[1] | ('a' - 'A')) == **ending && strcasecmp(dot + 1, *ending) == 0) return 1;
  }
  return 0;
}

int may_be_replicated(const char* path) {
  if (!kept[0]) return 0;

  const char* name = name_of(path);
  for (const struct NamedPath* named = named_paths; named != named_paths + 2; named++) {
    if (named->file_name && strcmp(name, named->file_name) == 0) return 1;
    /* A name without an ending may be that of an imported database, or of a link to the named one. */
    if (named->file_name && strchr(name, '.')) continue;
    if (named->directory && (*path != '/' || strncmp(path, named->directory, strlen(named->directory)) == 0)) return 1;
  }
  return ends_like_database(name);
}

/* --- restoring the variables --- */

int is_meant_to_replicate(char* const* environment) {
  const char* named = value_in(environment, "DQLITE_DATABASE");
  return kept_value("DQLITE_DATABASE") && (!named || *named);
}

static int lacks_entry(char* const* environment, const struct List* list) {
  const char* value = value_in(environment, list->name);
  return list->entry && !(value && strstr(value, list->entry));
}

/* `value` may be null. */
static int is_blank(const char* value) {
  size_t length = 0;
  if (value) trimmed(value, &length);
  return length == 0;
}

static int lacks_secret(char* const* environment) {
  for (char* const* name = secret_names; *name; name++) {
    if (is_blank(value_in(environment, *name))) return 1;
  }
  return 0;
}

/* An env file that lists a setting without a value must not change the archive. `name` may be followed by "=VALUE". */
static int is_emptied_setting(char* const* environment, const char* name) {
  if (strncmp(name, "DQLITE_ARCHIVE_", strlen("DQLITE_ARCHIVE_")) != 0) return 0;
  const char* value = value_in(environment, name);
  if (!value || !is_blank(value)) return 0;

  for (char* const* secret = secret_names; *secret; secret++) {
    if (has_name(name, *secret)) return 1;
  }
  return kept_value(name) != nullptr;
}

/* The last two are for `guest_only` and the null. */
static size_t pointers_for(char* const* environment) {
  return count_of(environment) + count_of(kept) + kLists + 2;
}

size_t room_to_restore(char* const* environment) {
  size_t text_bytes = 0;
  for (const struct List* list = lists; list != lists + kLists; list++) {
    if (!lacks_entry(environment, list)) continue;
    const char* value = value_in(environment, list->name);
    text_bytes += strlen(list->name) + strlen(list->entry) + (value ? strlen(value) : 0) + sizeof "=:";
  }
  return pointers_for(environment) + text_bytes / sizeof(char*) + 1;
}

/* Writes the variable with the entry at its front, and returns the end of what it wrote. */
static char* write_list(char* const* environment, const struct List* list, char* text) {
  const char* value = value_in(environment, list->name);
  text = stpcpy(stpcpy(stpcpy(text, list->name), "="), list->entry);
  return (value && *value ? stpcpy(stpcpy(text, ":"), value) : text) + 1;
}

struct Restored restore_variables(char* const* environment, char** room) {
  const struct Restored unchanged = {environment, nullptr};
  const char* own = kept_value("DQLITE_DATABASE");
  const char* named = value_in(environment, "DQLITE_DATABASE");
  if (!is_meant_to_replicate(environment)) return unchanged;

  const int keeps_node = !named || is_same_node(named, own);
  const int is_guest = keeps_node && lacks_secret(environment);
  char** next = room;
  for (char* const* each = environment; each && *each; each++) {
    int is_replaced = is_emptied_setting(environment, *each) || (is_guest && has_name(*each, guest_only));
    for (const struct List* list = lists; list != lists + kLists; list++)
      is_replaced |= has_name(*each, list->name) && lacks_entry(environment, list);
    if (!is_replaced) *next++ = *each;
  }
  char** const added = next;
  if (is_guest) *next++ = guest_only;
  for (char** each = kept; *each; each++) {
    if (is_guest && has_name(*each, guest_only)) continue;

    const int is_missing = !value_in(environment, *each) || is_emptied_setting(environment, *each);
    if (is_missing && (keeps_node || has_name(*each, "DQLITE_EXTENSION"))) *next++ = *each;
  }
  char* text = (char*)(room + pointers_for(environment));
  for (const struct List* list = lists; list != lists + kLists; list++) {
    if (!lacks_entry(environment, list)) continue;
    *next++ = text;
    text = write_list(environment, list, text);
  }
  *next = nullptr;
  return next == added ? unchanged : (struct Restored){room, added};
}
