// All connections of this process to replicated databases, found by their SQLite handle.
//
// A COMMIT finds the other databases that take part in it, and an open finds out whether it is an ATTACH. Any
// thread may call this. The mutex is held for look-ups, and for `sqlite3_mutex_try`, which does not wait.
#pragma once

#include <vector>

#include "codec/base/io/database_path.h"
#include "codec/base/threads/mutex.h"
#include "vfs/os/sqlite_api.h"

namespace dqlite::vfs {

class Connection;

class ConnectionRegistry {
 public:
  static void add(Connection* connection);
  static void remove(Connection* connection);
  // Returns the connections of one handle: to its main database and to attached ones, in the order of
  // their opening. `inherited`: those that a forked child has not reopened yet, instead of the others.
  static std::vector<Connection*> of(sqlite3* handle, bool inherited = false,
                                     const Connection* except = nullptr);
  // The other databases of the same handle. Usually there is none, and then nothing is allocated.
  static std::vector<Connection*> siblings_of(const Connection& connection);
  // True if a connection to that file is inherited.
  static bool has_inherited(const base::Path& path);
  // True if an open connection of this process has written to that file.
  static bool has_writer(const base::Path& path);
  // True if the calling thread is inside an ATTACH or VACUUM of a handle that has a replicated database.
  // SQLite opens the new file with the main database's VFS (attach.c), although nobody asked for that [V-C1].
  static bool inside_attach();

  // Returns the mutex that keeps the process from forking.
  static Mutex& fork_mutex();
  // The mutex is held over a fork, since the child needs the list: all connections become inherited ones.
  static void before_fork();
  static void after_fork_in_parent();
  static void after_fork_in_child();
};

}  // namespace dqlite::vfs
