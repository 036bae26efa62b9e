#include "vfs/sqlite/error_delivery.h"

#include <exception>

#include "vfs/os/call_stack.h"
#include "vfs/sqlite/error_codes.h"
#include "vfs/sqlite/sqlite_vfs.h"
#include "vfs/sqlite/unchecked_commit.h"

namespace dqlite::vfs {
namespace {

void raise_lack_of_memory(sqlite3_context* context, int /*count*/, sqlite3_value** /*values*/) {
  sqlite3_result_error_nomem(context);
}

// Makes the running sqlite3_step of `handle` return SQLITE_NOMEM. Has no effect outside a step, after an interrupt, or if
// the application's authorizer denies the nested statement.
void force_step_error(sqlite3* handle) {
  // SQLITE_BUSY means that an earlier call has created the function.
  const int created = sqlite3_create_function(handle, "dqlite_fail_step", 0, SQLITE_UTF8 | SQLITE_DIRECTONLY,
                                              nullptr, raise_lack_of_memory, nullptr, nullptr);
  if (created != SQLITE_OK && created != SQLITE_BUSY) return;

  // The statement must use no table, because SQLite is in the middle of ending a transaction.
  sqlite3_exec(handle, "SELECT dqlite_fail_step()", nullptr, nullptr, nullptr);
}

}  // namespace

void ErrorDelivery::report_if_read_refused(int code) const {
  if (code != codec::kReadUnconfirmed && code != codec::kSnapshotLost && (code & 0xff) != SQLITE_BUSY) return;
  // The gateway sends each error to its client.
  if (!checks_resets_ && !reads_.is_writer()) report_refused_read(handle());
}

void ErrorDelivery::fail_unconfirmed() {
  write_.note_answer();
  // A reset or a close cannot be made to fail. Its handle may be closed already, and then runs no statement.
  if (handle() == nullptr || next_running(handle()) == nullptr || is_inside_reset()) return;
  // A write that has found another schema has read nothing else, and SQLite runs it again.
  sqlite3_stmt* writer = running_statements(handle()).only_writer;
  if (writer != nullptr && sqlite3_expired != nullptr && sqlite3_expired(writer) != 0) return;

  // The error comes first, because the message needs memory.
  force_step_error(handle());
  has_forced_error_ = true;
  handle_.fail(codec::kNotCommitted,
               "transaction not committed: it read changes to " + write_.database().write->name() +
                   " from an earlier transaction that failed or timed out, which SQLite reports as "
                   "'out of memory'; discard its rows and constraint errors, and retry it");
}

// SQLite has not said yet whether a transaction without changes was committed or rolled back. A COMMIT returns its own
// error, so the unlock of READ decides. But another running statement delays that call until it is too late.
void ErrorDelivery::fail_if_read_lock_stays() {
  if (handle() == nullptr) return;

  const bool keeps_read_lock = next_running(handle(), next_running(handle())) != nullptr;
  if (keeps_read_lock && !runs_statement(handle(), {"COMMIT", "END", "RELEASE"})) fail_unconfirmed();
}

// Outside a transaction a blob is committed by its close, whose result many drivers ignore. So its writes fail once the
// lock is lost. Only a write to a page that SQLite has not cached gets here.
int ErrorDelivery::check_lock_of_blob() {
  if (handle_.has_explicit_transaction() || !write_.has_lost_lock()) return SQLITE_OK;
  // A failed statement would roll the blob back, whose close would then succeed. The close itself may still commit.
  if (is_inside_step() || is_inside_reset()) return SQLITE_OK;

  return handle_.fail(codec::kNotCommitted,
                      "transaction not committed: the write lock of " + write_.database().write->name() +
                          " was lost while a blob was open; close the blob, and write it again");
}

void ErrorDelivery::keep_error(int code) const noexcept {
  // Other errors leave an explicit transaction open. A running COMMIT counts as outside of it.
  const bool is_io_error = (code & 0xff) == SQLITE_IOERR && code != SQLITE_IOERR_NOMEM;
  if (handle() == nullptr || (!is_io_error && handle_.has_explicit_transaction())) return;

  try {
    for (ErrorDelivery* sibling : siblings_(handle())) sibling->write_.note_answer();
  } catch (const std::exception&) {
    // Memory has run out, so SQLITE_NOMEM may as well replace the error.
  }
}

void ErrorDelivery::write_failed(int code) const noexcept {
  keep_error(code);
  if (checks_resets_ || write_.has_only_read_blob() || !is_failure_unchecked(handle())) return;

  bool ends_process = false;
  try {
    ends_process = may_end_process(code);
  } catch (const std::exception&) {
    // Memory has run out, so it is unknown whether the exit would stop a node.
  }
  report_unchecked_failure(handle(), request_.path, code, ends_process);
}

// True if an unchecked commit that has failed with `code` ends this process. The caller must then kill it.
bool ErrorDelivery::may_end_process(int code) const {
  // A program that ignores the errors of plain SQLite, such as a full disk, behaves as it does without replication.
  const bool is_of_replication = code == codec::kNotCommitted || code == codec::kLeadershipLost ||
                                 code == codec::kNodeFailed || code == codec::kSnapshotLost ||
                                 code == SQLITE_BUSY_SNAPSHOT ||
                                 (code == SQLITE_FULL && write_.is_too_large());
  if (!is_of_replication || !is_inside_reset()) return false;

  for (const ErrorDelivery* sibling : siblings_(handle())) {
    if (sibling->request_.only_reports_unchecked_commit) return false;
  }
  return prepare_kill(request_.path.directory);
}

}  // namespace dqlite::vfs
