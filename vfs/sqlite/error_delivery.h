// Delivers the errors that SQLite or a driver would otherwise lose: to the application if that is possible, and otherwise to
// the operator (unchecked_commit.h).
//
// SQLite ignores the result of an unlock. But it has one error that belongs to the handle instead of a statement: lack of
// memory. A statement that is nested in the application's can raise it, and SQLite keeps it until the outermost step returns
// (README.md in this folder). Called on the connection's thread.
#pragma once

#include "vfs/options/open_request.h"
#include "vfs/sqlite/pending_write.h"
#include "vfs/sqlite/read_check.h"

namespace dqlite::vfs {

class ErrorDelivery {
 public:
  ErrorDelivery(SqliteHandle& handle, const ReadCheck& reads, PendingWrite& write,
                PartsOf<ErrorDelivery> siblings, const OpenRequest& request)
      : handle_(handle), reads_(reads), write_(write), siblings_(siblings), request_(request) {}

  // True if the caller has declared that it checks the result of sqlite3_reset. None of its commits is reported as unchecked.
  [[nodiscard]] bool checks_resets() const { return checks_resets_; }
  void set_checks_resets() { checks_resets_ = true; }

  // Fails the statement that ends a transaction without COMMIT, because its rows or its constraint error may come from a
  // transaction that is never committed [B15]. These two are called at the unlocks of READ and WRITE, if the write owes an error.
  void fail_unconfirmed();
  void fail_if_read_lock_stays();
  // True if the SQLITE_NOMEM of the last transaction means that its reads are unconfirmed.
  [[nodiscard]] bool has_forced_error() const { return has_forced_error_; }
  void begin_snapshot() { has_forced_error_ = false; }
  // Called before a page is read. Returns an error if that is for a blob whose write lock is lost.
  int check_blob_lock() { return write_.is_for_blob() ? check_lock_of_blob() : SQLITE_OK; }

  // Called when SQLite is about to get any error but that of a busy lock, so that `fail_unconfirmed` does not replace it.
  void keep_error(int code) const noexcept;
  // Called with the result of a read, or of a read lock.
  void report_if_read_refused(int code) const;
  // Called when SQLite is about to get an error that ends the write transaction.
  void write_failed(int code) const noexcept;

 private:
  [[nodiscard]] sqlite3* handle() const { return handle_.get(); }
  int check_lock_of_blob();
  [[nodiscard]] bool may_end_process(int code) const;

  SqliteHandle& handle_;
  const ReadCheck& reads_;
  PendingWrite& write_;
  const PartsOf<ErrorDelivery> siblings_;
  const OpenRequest& request_;
  bool checks_resets_ = false;
  bool has_forced_error_ = false;
};

}  // namespace dqlite::vfs
