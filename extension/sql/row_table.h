// A read-only table that computes all its rows when a statement begins to read it (see read_only_table.h).
//
// dqlite_cluster, dqlite_status and dqlite_verify are such tables. SQLite calls them on application threads.
// A failure is an SQL error whose text is the sentence.
#pragma once

#include "extension/admin/admin_command.h"
#include "extension/sql/connection_node.h"
#include "vfs/os/sqlite_api.h"

namespace dqlite::extension {

struct RowTable {
  const char* name;
  const char* declaration;  // CREATE TABLE x(...), as sqlite3_declare_vtab() expects it
  // Computes the rows. kBusy: sqlite3_interrupt() was called.
  Result<SqlRows> (*rows)(sqlite3* handle, const ConnectionNode& node);
  // True if the rows take long, or come from other members. SQLite then reads the table only once in a join,
  // and refuses it in views and triggers.
  bool is_costly = false;
};

// Sets the result of `context`. It is NULL for a column that a host of an older version has not sent.
void return_column(sqlite3_context* context, const SqlRow& row, size_t column);

// `table` must live as long as the process. Returns an SQLite result code.
int register_table(sqlite3* handle, const RowTable& table);

}  // namespace dqlite::extension
