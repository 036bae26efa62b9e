// The content of the tests' databases. Each transaction records its number and a digest of all rows, so a copy shows by itself which
// transaction was its last, and whether it mixes the pages of several.
#pragma once

#include <string>

#include "tests/extension/programs/files/machines.h"

namespace dqlite::launcher::files::test {

// Returns the number of the last transaction. Fails with SQLITE_ERROR before the first.
inline constexpr const char* kSelectTransaction = "SELECT number FROM state;";
// Takes a database above kLargeFileBytes.
inline constexpr const char* kAddBallast =
    "WITH RECURSIVE s(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM s WHERE i < 2100) "
    "INSERT INTO ballast SELECT i, printf('%08d%.4000c', i, 'b') FROM s;";
// These two make SQLite write pages before the COMMIT if the cache is small. The second leaves its transaction open.
inline constexpr const char* kUndoneUpdates =
    "SAVEPOINT s; UPDATE item SET text = text || 'undone'; UPDATE item SET size = 0; ROLLBACK TO s;";
inline constexpr const char* kSpillUncommitted =
    "PRAGMA cache_size = 2; BEGIN IMMEDIATE; UPDATE item SET text = replace(text, '0', 'u');";

// Returns a script that commits `statements`. Its value is the number of the previous transaction.
std::string transaction(int number, const std::string& statements);
// Returns a statement that writes `count` rows of about `bytes` each.
std::string replace_rows(int number, unsigned first, unsigned count, unsigned bytes);
// Returns a transaction that writes a few pages of its own.
std::string transaction(int number);

// Returns the number of the last transaction that SQLite recovers from a copy of the database and its side files, or 0 if there is
// none. Returns kCorrupt if the copy fails integrity_check, or if its rows do not match its digest.
Result<int> last_transaction(const Files& files, const std::string& name);

}  // namespace dqlite::launcher::files::test
