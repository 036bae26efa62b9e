// A connection that a forked child has inherited.
//
// Its node, snapshot and permit are the parent's. Their threads and shared memory are missing here, and their
// mutexes may be locked, so they are neither used nor destroyed [G18, G19]. The wal-index and SQLite's cache are
// plain memory. So the connection needs only another way to its database, once SQLite holds no lock.
#include <memory>
#include <utility>

#include "vfs/sqlite/connection.h"

namespace dqlite::vfs {

void Connection::reset_thread_after_fork() {
  LockClient::expect_nothing();
  AppThreads::reset_after_fork();
}

Status Connection::check_reopen() const {
  if (!view_.has_read_lock() && write_.is_idle()) return Status::ok();
  if (write_.is_idle() && !write_.was_locked() && !handle_.has_explicit_transaction()) {
    return {Code::kRefused,
            "a statement of this connection was begun before fork() and is the parent's: reset it, or close "
            "its cursor"};
  }
  return {Code::kRefused,
          "this transaction was begun before fork() and is the parent's: ROLLBACK, and begin a new one"};
}

// Empties the pointers to the parent's objects without running a destructor.
void Connection::leak_inherited() {
  std::construct_at(&access_.state);
  view_.leak_inherited();
  write_.leak_inherited();
}

void Connection::reopen(DatabaseAccess access) {
  leak_inherited();
  access_ = std::move(access);
  lock_.reset();
  is_inherited_ = false;
}

}  // namespace dqlite::vfs
