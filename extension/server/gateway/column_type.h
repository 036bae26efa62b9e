// Finds the type that a value of a result has for clients. The declared type of its column counts, as in
// Canonical's dqlite.
//
// A column declared DATE, DATETIME or TIMESTAMP has times, and one declared BOOLEAN has booleans: Go's
// driver makes a time.Time and a bool of them. SQLite stores any value in any column, so one that does not
// fit the declaration is sent with its own type. Only `column_value` calls SQLite, on the thread that
// steps the statement.
#pragma once

#include <string_view>

#include "codec/tuple.h"
#include "vfs/os/sqlite_api.h"

namespace dqlite::extension {

enum class ColumnKind : uint8_t { kPlain, kTime, kBoolean };

ColumnKind kind_of_declaration(const char* declared_type);
// Returns true for a text that clients can read as a time: '2006-01-02', and more after ' 15:04' or 'T15:04'.
bool is_time(std::string_view text);
// Returns a value of the current row of `statement`, valid until its next step.
codec::Value column_value(sqlite3_stmt* statement, int column, ColumnKind kind);

}  // namespace dqlite::extension
