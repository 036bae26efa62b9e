// Sends the rows of a statement to a client, in messages of about 32 KB.
//
// A message is made when the client has taken the one before. So a result of any length needs little memory,
// and a client that does not read delays only its own statement. Used on the client's thread.
//
// Rows of a statement that writes (RETURNING) are held back until it has ended, up to 64 MB: its commit may
// fail, and a client that reads only the first row would not learn of it.
#pragma once

#include "extension/gateway/client_socket.h"
#include "extension/gateway/column_type.h"

namespace dqlite::extension {

class ResultStream {
 public:
  // `statement` must have been stepped once: before that SQLite does not notice that its tables have changed
  // since it was prepared. A null statement, and one without columns, has an empty result.
  ResultStream(sqlite3_stmt* statement, ClientSocket& socket);

  // Sends all rows. `first_step` is what the first step returned, SQLITE_ROW or SQLITE_DONE. Returns
  // SQLITE_DONE if everything was sent, and SQLITE_INTERRUPT if the client wants no more or is gone.
  // Any other value is an error of the statement; the unfinished message is not sent, so that a
  // FAILURE may follow.
  int run(int first_step);

 private:
  void read_row();
  bool flush();

  sqlite3_stmt* statement_;
  ClientSocket& socket_;
  std::vector<std::string> names_;
  std::vector<ColumnKind> kinds_;
  std::vector<codec::Value> row_;
  std::vector<Bytes> unsent_;
};

}  // namespace dqlite::extension
