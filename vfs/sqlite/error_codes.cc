#include "vfs/sqlite/error_codes.h"

#include <atomic>
#include <map>
#include <mutex>
#include <new>

#include "codec/base/fork.h"
#include "codec/base/log_queue.h"
#include "vfs/sqlite/connection_registry.h"

namespace dqlite::vfs {
namespace {

struct Failure {
  uint64_t number = 0;  // in the order in which they were reported
  std::string sentence;
};

struct Errors {
  std::mutex mutex;
  uint64_t count = 0;
  std::map<sqlite3*, Failure> by_connection;
  Failure of_process;
};

std::atomic<bool> log_has_ended{false};

void log(int code, const std::string& sentence) {
  if (!log_has_ended.load()) sqlite3_log(code, "dqlite: %s", sentence.c_str());
}

// True if a statement of the connection has begun since the last call, or if none runs. SQLite counts the runs of
// a statement when they begin, and not when it repeats one after SQLITE_BUSY. The count begins again at 0 here: an
// application that reads it misses the runs that were refused.
bool is_new_run(sqlite3* connection) {
  sqlite3_stmt* statement = next_running(connection);
  bool is_new = statement == nullptr;
  for (; statement != nullptr; statement = next_running(connection, statement)) {
    is_new |= sqlite3_stmt_status(statement, SQLITE_STMTSTATUS_RUN, 1) != 0;
  }
  return is_new;
}

Errors& errors() {
  static constinit base::ProcessLocal<Errors> instance;
  return instance.get();
}

}  // namespace

void report_error(sqlite3* connection, int code, const std::string& sentence) {
  const bool may_repeat = connection != nullptr && (code & 0xff) == SQLITE_BUSY;
  bool is_news = !may_repeat || is_new_run(connection);
  try {
    std::lock_guard lock(errors().mutex);
    Failure& kept = connection != nullptr ? errors().by_connection[connection] : errors().of_process;
    is_news |= kept.sentence != sentence;
    kept.sentence = sentence;
    kept.number = ++errors().count;
  } catch (const std::bad_alloc&) {
    // The application still gets the code, which says more than "out of memory" would.
  }
  if (is_news) log(code, sentence);
}

std::string last_error(sqlite3* connection) {
  std::lock_guard lock(errors().mutex);
  const Failure& of_process = errors().of_process;
  auto found = errors().by_connection.find(connection);
  bool is_newer = found != errors().by_connection.end() && found->second.number > of_process.number;
  return is_newer ? found->second.sentence : of_process.sentence;
}

void forget_errors(sqlite3* connection) {
  try {
    std::lock_guard lock(errors().mutex);
    errors().by_connection.erase(connection);
  } catch (const std::bad_alloc&) {
    // This process has kept no error yet.
  }
}

void pass_on_log_lines() {
  for (const std::string& line : base::take_log()) log(SQLITE_NOTICE, line);
}

void end_log() {
  log_has_ended.store(true);
}

}  // namespace dqlite::vfs
