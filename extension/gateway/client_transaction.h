// The transaction that a client believes to be in. It may be gone: rolled back because the client was idle
// for too long, or by SQLite, as after a full disk or a lost leader.
//
// Statements that the client still sends for it would then commit one by one, and stay although its COMMIT
// fails. So an empty transaction replaces the lost one, and all statements fail with the reason
// until the client ends the transaction. Used by the client's own thread, within a request.
#pragma once

#include <optional>

#include "extension/gateway/failure.h"

namespace dqlite::extension {

class ClientTransaction {
 public:
  // Returns true if a transaction is open whose content would be lost.
  [[nodiscard]] bool is_open(sqlite3* handle) const {
    return handle != nullptr && sqlite3_get_autocommit(handle) == 0 && !gone_;
  }
  void roll_back(sqlite3* handle, const codec::ClientFailure& reason);

  // Called before the statements of a request run; `sql` is their text. Fails with the reason if their
  // transaction is gone.
  Failure begin_request(sqlite3* handle, const char* sql);
  // Called after the request. Notices that SQLite has rolled the transaction back.
  void end_request(sqlite3* handle, const Failure& failure);

 private:
  void replace(sqlite3* handle, const codec::ClientFailure& reason);

  std::optional<codec::ClientFailure> gone_;  // why the transaction is gone; set until the client ends it
  bool was_open_ = false;                     // open before the current request, which is not to end it
};

}  // namespace dqlite::extension
