// Tells whether sqlite3_interrupt() was called while an SQL function or table of this extension runs.
//
// SQLite 3.40 has no call for this, but every statement that is stepped after the interrupt fails. Used on
// the connection's thread.
#pragma once

#include "codec/base/threads/worker.h"
#include "vfs/os/sqlite_api.h"

namespace dqlite::extension {

class InterruptProbe {
 public:
  explicit InterruptProbe(sqlite3* handle) {
    // If SQLite refuses for another reason, interrupts go unnoticed.
    came_first_ = sqlite3_prepare_v2(handle, "SELECT 1", -1, &statement_, nullptr) == SQLITE_INTERRUPT;
  }
  ~InterruptProbe() { sqlite3_finalize(statement_); }
  InterruptProbe(const InterruptProbe&) = delete;
  InterruptProbe& operator=(const InterruptProbe&) = delete;

  bool is_interrupted() {
    if (statement_ == nullptr) return came_first_;
    const int rc = sqlite3_step(statement_);
    sqlite3_reset(statement_);
    return (rc & 0xff) == SQLITE_INTERRUPT;
  }
  // Returns `is_interrupted` as a function, which must not outlive this object.
  Cancel cancel() {
    return [this] { return is_interrupted(); };
  }

 private:
  sqlite3_stmt* statement_ = nullptr;
  bool came_first_ = false;  // the interrupt came before this object
};

}  // namespace dqlite::extension
