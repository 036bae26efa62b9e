// SQLite calls that the measured processes share. Any error ends the process with code 1 and a message on
// standard error: measured failures would be of no use.
#pragma once

#include <sqlite3.h>

#include <string>

namespace dqlite::bench {

void check(sqlite3* db, int code, const std::string& what);
void load_extension(const std::string& path);
// Opens a connection that waits up to 5 s for other writers. This is the default of the extension, and of
// Python and others with stock SQLite.
sqlite3* open(const std::string& uri);
sqlite3_stmt* prepare(sqlite3* db, const std::string& sql);
// Returns the first column of the first row of the last statement.
std::string first_value(sqlite3* db, const std::string& sql);

}  // namespace dqlite::bench
