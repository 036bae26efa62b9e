// One process of a benchmark: opens one database and obeys commands.
//
//   measure EXTENSION URI        EXTENSION: the library's path without .so, or '-' for stock SQLite
//
// The first line of output is the time that opening and a first read took, in milliseconds. Commands arrive
// on standard input, and each has one line as its answer:
//   sql TEXT                 the first column of the first row
//   sql_at URI TEXT          like `sql`, on a temporary connection to another database
//   time TEXT                the duration of `sql` in microseconds
//   load ...                 see load.h
//   insert COUNT             inserts rows of 100 bytes, one transaction each
//   floor DIRECTORY BYTES    see floor.h
//   memory                   resident memory in KiB
//   write                    tries to insert a row every few milliseconds until it is committed; returns that
//                            moment in microseconds of the machine's monotonic clock, or 0 if another line of
//                            input ended the attempts
#include <poll.h>
#include <unistd.h>

#include <chrono>
#include <cstdio>
#include <fstream>
#include <iostream>
#include <sstream>

#include "codec/base/clock.h"
#include "tests/bench/floor.h"
#include "tests/bench/load.h"
#include "tests/bench/sql.h"

using dqlite::Clock;
using namespace dqlite::bench;

namespace {

double microseconds_since(Clock::time_point start) {
  return std::chrono::duration<double, std::micro>(Clock::now() - start).count();
}

void insert(sqlite3* db, int count) {
  sqlite3_stmt* statement = prepare(db, "INSERT INTO t(body) VALUES(randomblob(100))");
  for (int i = 0; i < count; i++) {
    check(db, sqlite3_step(statement), "INSERT");
    check(db, sqlite3_reset(statement), "INSERT");
  }
  sqlite3_finalize(statement);
}

// Tries until something arrives on standard input: another node has committed the row then.
double write_as_soon_as_possible(sqlite3* db) {
  constexpr int kTryAgainMs = 5;
  constexpr int kDefaultTimeoutMs = 5000;
  sqlite3_busy_timeout(db, 0);
  bool done = false;
  pollfd input{STDIN_FILENO, POLLIN, 0};
  do {
    done = sqlite3_exec(db, "INSERT INTO t(body) VALUES('after')", nullptr, nullptr, nullptr) == SQLITE_OK;
  } while (!done && poll(&input, 1, kTryAgainMs) == 0);

  // The other survivor may still have the write lock when the next round begins.
  sqlite3_busy_timeout(db, kDefaultTimeoutMs);
  return done ? microseconds_since(Clock::time_point()) : 0;
}

long resident_kib() {
  std::ifstream status("/proc/self/status");
  for (std::string line; std::getline(status, line);) {
    if (line.starts_with("VmRSS:")) return std::atol(line.c_str() + 6);
  }
  return 0;
}

}  // namespace

int main(int argc, char** argv) {
  if (argc != 3) {
    std::cerr << "usage: measure EXTENSION URI" << std::endl;
    return 2;
  }
  Clock::time_point start = Clock::now();
  if (std::string(argv[1]) != "-") load_extension(argv[1]);
  sqlite3* db = dqlite::bench::open(argv[2]);
  first_value(db, "SELECT count(*) FROM sqlite_schema");
  std::cout << std::fixed << microseconds_since(start) / 1000 << std::endl;
  for (std::string line; std::getline(std::cin, line);) {
    std::istringstream input(line);
    std::string command;
    std::string rest;
    input >> command;
    std::getline(input >> std::ws, rest);
    if (command == "sql") {
      std::cout << first_value(db, rest);
    } else if (command == "sql_at") {
      size_t space = rest.find(' ');
      sqlite3* other = dqlite::bench::open(rest.substr(0, space));
      std::cout << first_value(other, rest.substr(space));
      sqlite3_close(other);
    } else if (command == "time") {
      const Clock::time_point begin = Clock::now();
      first_value(db, rest);
      std::cout << microseconds_since(begin);
    } else if (command == "load") {
      std::cout << run_load(argv[2], rest);
    } else if (command == "insert") {
      insert(db, std::stoi(rest));
    } else if (command == "floor") {
      size_t space = rest.rfind(' ');
      std::cout << measure_floor(rest.substr(0, space), std::stoi(rest.substr(space)));
    } else if (command == "write") {
      std::cout << write_as_soon_as_possible(db);
    } else if (command == "memory") {
      std::cout << resident_kib();
    } else if (command != "stop") {  // `stop` ends a `write` or `load`, and has an empty answer
      std::cerr << "unknown command: " << line << std::endl;
      return 2;
    }
    std::cout << std::endl;
  }
  sqlite3_close(db);
  return 0;
}
