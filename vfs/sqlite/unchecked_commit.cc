#include "vfs/sqlite/unchecked_commit.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <atomic>
#include <cerrno>
#include <csignal>
#include <ctime>
#include <exception>

#include "codec/base/io/node_files.h"
#include "codec/base/io/node_names.h"
#include "codec/base/io/small_file.h"
#include "codec/base/io/trusted_path.h"
#include "codec/base/log/event_log.h"
#include "codec/base/text/utf8.h"
#include "vfs/os/call_stack.h"
#include "vfs/sqlite/error_codes.h"
#include "vfs/sqlite/sqlite_handle.h"

namespace dqlite::vfs {
namespace {

constexpr const char* kReturningRemedy = "put such writes between BEGIN and COMMIT";
constexpr const char* kExitNotice =
    "; this process is killed so that it cannot act on that write; if the program checks the result of every reset, "
    "finalize and blob close, set unchecked_commit=report";
// The status that a shell reports after SIGKILL.
constexpr int kKilledStatus = 128 + SIGKILL;
// The text of the warning names this time.
constexpr time_t kUncheckedWarningSeconds = 86400;
// If this were shorter, a program that exits at once could lose the line on a busy machine.
constexpr std::chrono::milliseconds kUncheckedPrintTime{500};
// A search of the stack takes microseconds. So after this many successful commits with RETURNING, only a sample is
// examined. The interval is a prime, so that the sample reaches each statement of a loop.
constexpr uint64_t kFullyExaminedCommits = 1000;
constexpr uint64_t kExaminedCommitInterval = 61;

// True if a statement with a row may be in its last step. Before version 3.41, a step begins by discarding the row.
// Later versions discard it after the commit (vdbeapi.c, sqlite3Step), so only the stack tells a step from a reset.
bool steps_past_row() {
  return sqlite3_libversion_number() >= 3041000 && is_inside_step();
}

// True if the statement that commits has a row. It is the only running statement that is not a query.
bool commits_with_row(sqlite3* handle) {
  for (sqlite3_stmt* each = next_running(handle); each != nullptr; each = next_running(handle, each)) {
    const bool is_query = sqlite3_stmt_readonly(each) != 0 && sqlite3_column_count(each) != 0;
    if (!is_query) return sqlite3_data_count(each) != 0;
  }
  return false;
}

std::string unchecked_failure_message(const std::string& details) {
  std::string message =
      "commit failed after RETURNING or a blob write, so the program may have lost a write without an error";
  if (!details.empty()) message += " (" + base::printable_utf8(details) + ")";
  return message + "; " + kReturningRemedy;
}

// No handler of the application may run, because it could act on the lost write, or finish the response.
[[noreturn]] void kill_own_process() {
  ::kill(::getpid(), SIGKILL);
  ::_exit(kKilledStatus);  // process 1 cannot kill itself
}

void replace_unchecked_note(const std::string& path, const std::string& details) {
  base::remove_file(path);
  const int note = base::create_node_file(path, O_WRONLY);
  if (note < 0) return;

  [[maybe_unused]] const ssize_t written = ::write(note, details.data(), details.size());
  base::close_file(note);
}

}  // namespace

void log_first_unchecked_commit(sqlite3* handle, const base::Path& database) noexcept {
  static constinit std::atomic<bool> has_logged{false};
  static constinit std::atomic<uint64_t> commits{0};
  if (!base::is_logging() || has_logged || handle == nullptr || !commits_with_row(handle)) return;

  const uint64_t number = commits++;
  if (number >= kFullyExaminedCommits && number % kExaminedCommitInterval != 0) return;
  if (steps_past_row() || has_logged.exchange(true)) return;

  try {
    base::log_event(
        base::Level::kWarning,
        "a statement with RETURNING was committed by its reset, where many drivers ignore a failure",
        {{"remedy", kReturningRemedy}, {"database", database.name}, {"node", database.directory}});
  } catch (const std::exception&) {
    has_logged = false;  // memory has run out, and the next such commit retries
  }
}

bool is_failure_unchecked(sqlite3* handle) {
  if (handle == nullptr || sqlite3_get_autocommit(handle) == 0) return false;

  bool has_written_row = false;
  bool has_written_blob = false;
  bool steps_other_statement = false;  // as FTS5 does during a commit
  for (sqlite3_stmt* each = next_running(handle); each != nullptr; each = next_running(handle, each)) {
    const bool has_row = sqlite3_data_count(each) != 0;
    has_written_row |= has_row && sqlite3_stmt_readonly(each) == 0;
    has_written_blob |= is_writable_blob(each);
    steps_other_statement |= !has_row;
  }
  // A write to a blob returns its error.
  if (has_written_blob) return is_inside_reset();
  return has_written_row && (steps_other_statement || !steps_past_row());
}

void report_unchecked_failure(sqlite3* handle, const base::Path& database, int code,
                              bool ends_process) noexcept {
  const int saved_errno = errno;  // for sqlite3_system_errno()
  try {
    const std::string cause = code == SQLITE_IOERR_NOMEM ? "out of memory" : last_error(handle);
    const std::string details = formatted("{}, process {}: {}", database.name, ::getpid(), cause);
    const std::string message = unchecked_failure_message(details) + (ends_process ? kExitNotice : "");

    const Deadline deadline = Clock::now() + kUncheckedPrintTime;
    base::log_event(base::Level::kError, message, {{"node", database.directory}});
    base::print_error(message, deadline);
    base::flush_events(deadline);
    replace_unchecked_note(database.directory + base::kUncheckedCommitNote, details);
  } catch (const std::exception&) {
    // Memory has run out. SQLite must still get the original code.
  }
  if (ends_process) kill_own_process();
  errno = saved_errno;
}

std::string unchecked_commit_warning(const std::string& directory) {
  const std::string path = directory + base::kUncheckedCommitNote;
  struct stat found {};
  if (::lstat(path.c_str(), &found) != 0 || found.st_mtime < std::time(nullptr) - kUncheckedWarningSeconds)
    return "";

  return unchecked_failure_message(base::read_note(path)) +
         "; this warning ends after a day, or when you delete " + path;
}

}  // namespace dqlite::vfs
