#include "vfs/sqlite/connection_registry.h"

#include <algorithm>
#include <thread>

#include "codec/base/threads/mutex.h"
#include "vfs/sqlite/connection.h"

namespace dqlite::vfs {
namespace {

struct Registry {
  Mutex mutex;
  std::vector<Connection*> list DQLITE_GUARDED_BY(mutex);
};

// The registry is leaked on purpose: connections may be closed while the application's static objects are destroyed.
Registry& all_connections = *new Registry;

}  // namespace

void ConnectionRegistry::add(Connection* connection) {
  const MutexLock lock(all_connections.mutex);
  all_connections.list.push_back(connection);
}

void ConnectionRegistry::remove(Connection* connection) {
  const MutexLock lock(all_connections.mutex);
  std::erase(all_connections.list, connection);
}

std::vector<Connection*> ConnectionRegistry::of(sqlite3* handle, bool inherited, const Connection* except) {
  std::vector<Connection*> found;
  const MutexLock lock(all_connections.mutex);
  for (Connection* connection : all_connections.list) {
    const bool is_used = connection->handle() == handle || connection->is_write_of(handle);
    if (is_used && connection != except && connection->is_inherited() == inherited)
      found.push_back(connection);
  }
  return found;
}

std::vector<Connection*> ConnectionRegistry::siblings_of(const Connection& connection) {
  return of(connection.handle(), false, &connection);
}

bool ConnectionRegistry::has_inherited(const base::Path& path) {
  const MutexLock lock(all_connections.mutex);
  return std::any_of(
      all_connections.list.begin(), all_connections.list.end(), [&](const Connection* connection) {
        const base::Path& own = connection->request().path;
        return connection->is_inherited() && own.name == path.name && own.directory == path.directory;
      });
}

bool ConnectionRegistry::has_writer(const base::Path& path) {
  const MutexLock lock(all_connections.mutex);
  return std::ranges::any_of(all_connections.list, [&](const Connection* connection) {
    const base::Path& own = connection->request().path;
    return connection->has_written() && !connection->is_inherited() && own.name == path.name &&
           own.directory == path.directory;
  });
}

bool ConnectionRegistry::inside_attach() {
  const MutexLock lock(all_connections.mutex);
  for (Connection* connection : all_connections.list) {
    sqlite3* handle = connection->handle();
    if (handle == nullptr) continue;
    // If SQLite was built without mutexes, sqlite3_db_mutex returns an invalid address.
    sqlite3_mutex* mutex = lacks_mutexes() ? nullptr : sqlite3_db_mutex(handle);
    if (mutex == nullptr) {
      // Without mutexes only handles that this thread uses are safe to inspect.
      if (connection->last_thread() == std::this_thread::get_id() &&
          runs_statement(handle, {"ATTACH", "VACUUM"}))
        return true;
      continue;
    }
    // The mutex is taken if the handle runs a statement on another thread. This thread can take the mutexes
    // of its own handles again.
    if (sqlite3_mutex_try(mutex) != SQLITE_OK) continue;
    bool attaching = runs_statement(handle, {"ATTACH", "VACUUM"});
    sqlite3_mutex_leave(mutex);
    if (attaching) return true;
  }
  return false;
}

Mutex& ConnectionRegistry::fork_mutex() {
  return all_connections.mutex;
}

void ConnectionRegistry::before_fork() DQLITE_THREAD_ATTRIBUTE(acquire_capability(all_connections.mutex)) {
  all_connections.mutex.lock();
}

void ConnectionRegistry::after_fork_in_parent()
    DQLITE_THREAD_ATTRIBUTE(release_capability(all_connections.mutex)) {
  all_connections.mutex.unlock();
}

void ConnectionRegistry::after_fork_in_child()
    DQLITE_THREAD_ATTRIBUTE(release_capability(all_connections.mutex)) {
  for (Connection* connection : all_connections.list) connection->inherit();
  all_connections.mutex.unlock();
  LockClient::expect_nothing();
  AppThreads::reset_after_fork();
}

}  // namespace dqlite::vfs
