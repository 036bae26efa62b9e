// Threads that repeat a transaction on one database for a given time. Each has a connection of its own.
//
// A load is one line with groups of threads, all of which run at the same time:
//
//   MILLISECONDS | THREADS BYTES STATEMENT; STATEMENT ... | THREADS BYTES STATEMENT ...
//   2000 | 8 100 INSERT INTO t(body) VALUES(?1) | 2 0 SELECT body FROM t WHERE id = ?2
//
// If MILLISECONDS is 0, it goes on until something arrives on standard input.
//
// ?1 is a new random blob of BYTES. ?2 is a random key that `t` had at the first load, which stays the same
// throughout a transaction and its attempts. A number before a statement repeats it; `20 WORK` stands for an
// application that is busy for 20 ms. A transaction that another writer blocks (SQLITE_BUSY) is rolled back,
// counted, and tried again within a millisecond.
//
// The answer is one line with six numbers for each group: transactions done in the given time, refused
// attempts, transactions that needed one attempt only, and the time of a transaction with all its attempts in
// microseconds: median, 99th percentile, slowest. peers/load.go does the same for other systems.
#pragma once

#include <string>

namespace dqlite::bench {

std::string run_load(const std::string& uri, const std::string& load);

}  // namespace dqlite::bench
