#include "vfs/sqlite/error_codes.h"

#include <unistd.h>

#include <atomic>
#include <cerrno>
#include <map>
#include <new>
#include <string_view>

#include "codec/base/fork.h"
#include "codec/base/log/event_log.h"
#include "codec/base/log/log_queue.h"
#include "codec/base/net/refusal_notice.h"
#include "codec/base/threads/mutex.h"
#include "codec/options/ctl_timeout.h"
#include "vfs/options/environment.h"
#include "vfs/os/launcher.h"
#include "vfs/os/sqlite_shell.h"
#include "vfs/sqlite/sqlite_handle.h"

namespace dqlite::vfs {
namespace {

struct Failure {
  uint64_t number = 0;  // in the order in which they were reported
  int code = SQLITE_OK;
  std::string message;
};

struct Errors {
  Mutex mutex;
  uint64_t count DQLITE_GUARDED_BY(mutex) = 0;
  std::map<sqlite3*, Failure> by_connection DQLITE_GUARDED_BY(mutex);
  Failure of_process DQLITE_GUARDED_BY(mutex);
  std::map<int, uint64_t> by_code DQLITE_GUARDED_BY(mutex);
};

// A program often exits right after a refused open, and in a way that runs no exit handler.
constexpr std::chrono::milliseconds kFlushTimeout{500};

std::atomic<bool> log_has_ended{false};

void log(int code, const std::string& message) {
  if (!log_has_ended.load()) sqlite3_log(code, "dqlite: %s", message.c_str());
}

void log_failure(int code, const std::string& message) {
  try {
    if (code == SQLITE_CANTOPEN) return log_refused_open(message);
    base::log_event(base::Level::kWarning, "statement failed",
                    {{"code", static_cast<uint64_t>(code)}, {"why", message}});
  } catch (const std::bad_alloc&) {
    // The application still gets the code.
  }
}

// True if a statement of the connection has begun since the last call, or if none runs. SQLite counts the runs of
// a statement when they begin, and not when it retries one after SQLITE_BUSY. The count begins again at 0 here: an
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

void report_error(sqlite3* connection, int code, const std::string& message) {
  const bool may_repeat = connection != nullptr && (code & 0xff) == SQLITE_BUSY;
  bool is_news = !may_repeat || is_new_run(connection);
  try {
    Errors& all = errors();
    const MutexLock lock(all.mutex);
    Failure& kept = connection != nullptr ? all.by_connection[connection] : all.of_process;
    is_news |= kept.message != message;
    kept.message = message;
    kept.code = code;
    kept.number = ++all.count;
    if (is_news) all.by_code[code]++;
  } catch (const std::bad_alloc&) {
    // The application still gets the code, which says more than "out of memory" would.
  }
  if (is_news) log(code, message);
  // SQLITE_BUSY is the everyday business of writers.
  if (is_news && code != SQLITE_BUSY && code != SQLITE_BUSY_SNAPSHOT && base::is_logging())
    log_failure(code, message);
  // SQLite reads errno next, for sqlite3_system_errno(), and drivers show that as the cause of the failure.
  errno = 0;
}

int refuse_open(const std::string& message, int code) {
  report_error(nullptr, code, message);
  report_failed_open_to_launcher(message);
  if (!has_launcher()) tell_shell_user(message);
  if (code != SQLITE_CANTOPEN)
    report_refused_read(nullptr);  // the shell continues with an empty database in memory
  errno = 0;                       // as in report_error
  return code;
}

void report_refused_read(sqlite3* connection) noexcept {
  static constinit std::atomic<pid_t> reported_in{0};  // a forked child has not reported yet
  // dqlite-ctl prints its errors itself.
  if (codec::kCtlTimeout || reported_in.exchange(::getpid()) == ::getpid()) return;

  try {
    base::send_refusal_notice(environment_variables()[base::kRefusalNoticeSetting]);
    base::print_error("a read failed: " + last_error(connection), Clock::now() + kFlushTimeout);
  } catch (const std::bad_alloc&) {
    reported_in = 0;
  }
  errno = 0;  // as in report_error
}

void tell_shell_user(const std::string& message) {
  if (!is_sqlite_shell() || ::isatty(STDIN_FILENO) == 0 || ::isatty(STDERR_FILENO) == 0) return;

  base::print_error(message, Clock::now() + kFlushTimeout);
}

void log_refused_open(const std::string& message) {
  base::log_event(base::Level::kError, "cannot open database", {{"why", message}});
  base::flush_events(Clock::now() + kFlushTimeout);
}

std::map<int, uint64_t> error_counts() {
  Errors& all = errors();
  const MutexLock lock(all.mutex);
  return all.by_code;
}

std::string last_error(sqlite3* connection) {
  Errors& all = errors();
  const MutexLock lock(all.mutex);
  auto found = all.by_connection.find(connection);
  bool is_newer = found != all.by_connection.end() && found->second.number > all.of_process.number;
  return is_newer ? found->second.message : all.of_process.message;
}

std::string last_warning(sqlite3* connection) {
  Errors& all = errors();
  const MutexLock lock(all.mutex);
  const auto found = all.by_connection.find(connection);
  if (found == all.by_connection.end() || found->second.code != SQLITE_WARNING) return "";
  return found->second.message;
}

void forget_errors(sqlite3* connection) {
  try {
    Errors& all = errors();
    const MutexLock lock(all.mutex);
    all.by_connection.erase(connection);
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
