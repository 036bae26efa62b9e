// Ends a client's statement that is no longer wanted, in a SQLite without the progress callback, such as that of better-sqlite3.
// A thread of its own asks while the statement is stepped, and calls sqlite3_interrupt().
//
// This is only a substitute. The progress callback can also halt a statement without an error, as the exit of the process should
// (service.h). And an interrupt may come too late to end the statement, but still keep the VFS from failing it
// (vfs/sqlite/error_delivery.h). So an interrupted statement must not commit, and is reported as interrupted whatever it returns.
//
// All methods are for the client's thread.
#pragma once

#include <functional>
#include <thread>

#include "codec/base/threads/mutex.h"
#include "vfs/os/sqlite_api.h"

namespace dqlite::extension {

class StatementWatch {
 public:
  // `is_wanted` runs on the other thread, and only within `step`. It must not block. Throws if no thread can be started.
  StatementWatch(sqlite3* handle, std::function<bool()> is_wanted);
  ~StatementWatch();
  StatementWatch(const StatementWatch&) = delete;
  StatementWatch& operator=(const StatementWatch&) = delete;

  // Forgets the interrupt of the previous statement.
  void begin_statement();
  // Calls sqlite3_step(). Returns SQLITE_INTERRUPT if `has_cancelled`.
  int step(sqlite3_stmt* statement);
  // True if the statement was interrupted, and has left no transaction open in which it could still take effect.
  [[nodiscard]] bool has_cancelled();

  // For the commit hook. Returns false if the statement must not commit. No interrupt follows in this step.
  bool begin_commit();
  // For a callback that uses what `is_wanted` uses: it switches the watch off, and then back to the state that this returns.
  bool set_watching(bool is_watching);

 private:
  void run();

  sqlite3* const handle_;
  const std::function<bool()> is_wanted_;
  Mutex mutex_;
  Condition woken_;
  bool is_watching_ DQLITE_GUARDED_BY(mutex_) = false;
  bool has_interrupted_ DQLITE_GUARDED_BY(mutex_) = false;
  bool is_asleep_ DQLITE_GUARDED_BY(mutex_) = false;  // true while the thread waits without a deadline
  bool is_closing_ DQLITE_GUARDED_BY(mutex_) = false;
  std::thread thread_;
};

}  // namespace dqlite::extension
