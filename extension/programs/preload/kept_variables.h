/* The variables of dqlite-run as the process began with them: DQLITE_*, and the entries of LD_PRELOAD and
   LD_LIBRARY_PATH that load the preloaded library.

   Servers empty their environment, write their title over it, or give their workers another one. They may do so to hide
   secrets from a child, so of those only the names are kept. Part of dqlite-preload.so; any thread. */
#ifndef DQLITE_LAUNCHER_KEPT_VARIABLES_H
#define DQLITE_LAUNCHER_KEPT_VARIABLES_H

#include <stddef.h>

/* Called once, before the program runs. Keeps nothing without DQLITE_DATABASE and DQLITE_EXTENSION. */
void keep_variables(void);
/* Returns the value that a variable DQLITE_* had at that time; null if it was not set or empty. */
const char* kept_value(const char* name);

/* The next four only decide when the extension is needed. Once loaded, it applies its own rules
   (vfs/options/environment.h). */

/* Returns DQLITE_DATABASE as the extension would read it now; null if it is empty. */
const char* named_database(void);
/* Returns 1 if DQLITE_DATABASE names the file `path`, or its directory. */
int is_named_database(const char* path);
/* Returns 1 if the file `path`, which has no links, is next to the named file or below the named directory. */
int is_near_named_database(const char* path);
/* Returns 1 if the file `path` is next to the named file, and their directory has a node or is to join a cluster. */
int shares_node_with_named(const char* path);

/* Returns 1 if `path`, which may be relative to any directory, has the name of the named file, ends like the name of a database,
   or may be in the named directory. A name without an ending also counts if it may be beside the named file. Every open of the program calls this, so it makes no system call. */
int may_be_replicated(const char* path);

/* The next three allocate nothing and take no lock, so they can be called between vfork() and exec(). */

/* Returns 1 if a child with this environment is meant to replicate. An empty DQLITE_DATABASE exempts it. */
int is_meant_to_replicate(char* const* environment);

/* Returns how many pointers the `room` of restore_variables() must hold. */
size_t room_to_restore(char* const* environment);

struct Restored {
  char* const* environment; /* the one that was given, if nothing was missing */
  char* const* added;       /* its last entries: those that are new or changed */
};

/* Returns `environment` with the variables that it lacks. Values that it has stay. If it names another database, it
   gets only what loads the library; if its DQLITE_DATABASE is empty, nothing. If it lacks a secret, it gets
   DQLITE_MAY_HOST=0, because its node could neither reach the other members nor write the archive. */
struct Restored restore_variables(char* const* environment, char** room);

#endif
