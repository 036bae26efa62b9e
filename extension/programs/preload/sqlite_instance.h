/* The copies of SQLite in this process, and the loading of the extension into them.

   Part of dqlite-preload.so; any thread. Instances are never removed, and their files stay loaded. The extension works
   with one SQLite, and refuses to be loaded into a second. So until a replicated database is opened, each further SQLite
   gets a duplicate of the library. The first to open a replicated database excludes the others (vfs/os/launcher.h).

   The loading VFS loads the extension when the program first opens the named database, or one beside it. It takes the place of SQLite's
   VFS "unix" before SQLite is initialized, so SQLite itself makes it the default. It forwards all calls: at first to a
   copy of the original, and after the load to the extension. From then on it is named "dqlite-run", and the copy is
   "unix".

   Another default VFS may be layered on the loading VFS. The extension is loaded below it if it is a copy, or the VFS of
   libSQL. Any other VFS might change what it writes, so the open is refused.

   The extension is loaded this late because the program may have to configure SQLite first. */
#ifndef DQLITE_LAUNCHER_SQLITE_INSTANCE_H
#define DQLITE_LAUNCHER_SQLITE_INSTANCE_H

#include "extension/programs/common/binaries/image.h"
#include "extension/programs/common/binaries/sqlite_types.h"
#include "extension/programs/preload/report.h"

enum InstanceState { kWithoutExtension, kWithExtension, kLoadedByProgram, kFailed };

typedef sqlite3_vfs* VfsFind(const char* name);

struct SqliteInstance {
  struct Image image;
  const void* function; /* any function of this SQLite */

  /* SQLite's VFS "unix", after it has been turned into the loading VFS. Null if that was too late. */
  sqlite3_vfs* loading_vfs;
  sqlite3_vfs plain_vfs;       /* what "unix" was before */
  sqlite3_vfs* _Atomic target; /* where the loading VFS forwards its calls */
  _Atomic int
      has_opened_other; /* 1 once the loading VFS has resolved a database file that is not the named one */
  _Atomic int cipher_load_pid; /* the process that is redirecting the cipher VFS now, or 0 */

  _Atomic int has_extension; /* 1 once the launcher or the program has loaded it */
  /* Set with has_extension, because a SQLite that cannot load extensions has no `routines`. */
  VfsFind* _Atomic vfs_find;
  _Atomic enum InstanceState state;
  /* These are written before the state leaves kWithoutExtension. */
  const sqlite3_api_routines* routines;
  const sqlite3_vfs* default_before_load;
  char duplicate_path[32]; /* empty unless this SQLite has a duplicate of the extension */
  char failure[kMessageBytes];

  char obstacle
      [kMessageBytes]; /* why the extension cannot be loaded during an open; empty until that happens */
};

/* Adds the instances in the file with the handle `first` and in later ones, or in all files if `first` is null. This
   calls no function of SQLite, so the program can still configure it. */
void discover_instances(void* first);
/* Returns the instance whose file contains the code at `address`, or null. */
struct SqliteInstance* instance_at(const void* address);
/* Returns the instance that contains this function of SQLite, and adds one if necessary. Null if there are too many. */
struct SqliteInstance* instance_with(const void* function);

/* During an open, the connection has chosen its VFS, so the extension is loaded only if that leads to the loading VFS. */
enum LoadMoment { kBeforeOpen, kDuringOpen };

/* Loads the extension unless it is loaded or has failed. Other threads wait meanwhile. Returns null if the extension
   now checks every new connection, and otherwise the reason why it does not. */
const char* load_extension_into(struct SqliteInstance* instance, enum LoadMoment moment);

/* Reports that the named database is about to be opened as a plain file. Returns 1 if the user has allowed that. */
int allow_unreplicated(const char* path, const char* reason);

#endif
