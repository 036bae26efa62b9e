#include "extension/programs/run/single/late_import.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cstdlib>
#include <utility>

#include "codec/base/io/database_path.h"
#include "codec/base/io/node_files.h"
#include "codec/base/text/quoting.h"
#include "codec/options/path_values.h"
#include "extension/programs/common/child_process.h"
#include "extension/programs/common/installed_files.h"
#include "extension/programs/common/library_call.h"
#include "extension/programs/files/tree/sqlite_files.h"
#include "extension/programs/run/messages.h"
#include "extension/programs/run/node_calls.h"
#include "extension/programs/run/paged_start.h"
#include "extension/programs/run/supervisor/process_setup.h"

namespace dqlite::launcher {
namespace {

// A machine that dies within this time loses the new database.
constexpr std::chrono::seconds kImportDelay{10};
// Without a WAL, a program locks its file only during a transaction. It is stopped if every attempt meets a lock for this long.
constexpr std::chrono::seconds kLongestLock{10};
constexpr std::chrono::seconds kLockedFilePause{1};
// A waiter is not ready while the database arrives. If the lock were released before its next claim, a switchover would skip it.
constexpr std::chrono::seconds kWaitersReadyTime{1};

// The exit statuses of the child process. Any other is a failure.
constexpr int kNothingPlain = 0;
constexpr int kFoundPlain = 10;
constexpr int kImportedPlain = 11;
constexpr int kLockedPlain = 12;

Descriptor open_plain_file(const std::string& path, int access) {
  return Descriptor(::open(path.c_str(), access | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC));
}

bool has_content(const std::string& path) {
  struct stat file {};
  return ::stat(path.c_str(), &file) == 0 && file.st_size != 0;
}

}  // namespace

LateImport::LateImport(const NodeTask& task)
    : path_(codec::without_links(task.database)), directory_(task.directory), extension_(task.extension) {}

void LateImport::begin_run() {
  state_ = State::kUnseen;
  next_attempt_at_ = {};
}

// A file that is shorter than its header says is still being copied, unless its WAL or journal has the rest. One page has no table.
bool LateImport::has_data() const {
  const std::optional<files::MainHeader> header = files::read_main_header(open_plain_file(path_, O_RDONLY));
  if (!header) return false;
  if (has_content(path_ + "-wal")) return true;
  return header->size.pages > 1 && (header->is_complete || has_content(path_ + "-journal"));
}

// In WAL mode, a connection holds a lock until it is closed.
bool LateImport::stays_in_use() const {
  const std::optional<files::MainHeader> header = files::read_main_header(file_);
  return (header && header->uses_wal) || Clock::now() >= seen_at_ + kImportDelay + kLongestLock;
}

Status LateImport::advance() {
  if (state_ == State::kInUse) {
    return {Code::kRefused,
            formatted("stopping the program to import {}: it uses that file without the library, and keeps "
                      "it locked. {}; add --paged if a script starts the program",
                      path_, paged_advice())};
  }

  if (state_ == State::kReplicated || pid_ != 0 || Clock::now() < next_attempt_at_) return Status::ok();

  if (state_ == State::kPlain) {
    spawn(Task::kImport);
  } else if (has_data()) {
    spawn(Task::kCheck);
  }
  return Status::ok();
}

bool LateImport::is_pending() const {
  if (state_ == State::kUnseen) return pid_ != 0 || has_data();
  return state_ != State::kReplicated || Clock::now() < keeps_lock_until_;
}

void LateImport::finish() {
  is_finishing_ = true;
  if (pid_ == 0) spawn(Task::kLastImport);
}

Status LateImport::end_run() {
  // An import survives a crash at any step.
  if (pid_ != 0) kill_child(std::exchange(pid_, 0));
  is_finishing_ = false;
  file_ = Descriptor();

  const State last = std::exchange(state_, State::kReplicated);
  if (last != State::kPlain && last != State::kInUse) return Status::ok();
  return {Code::kRefused,
          "the database " + path_ +
              " is only on this machine: it was written without the library, and its import did not "
              "finish; before another machine creates it, run: dqlite-ctl import --database " +
              base::shell_word(path_)};
}

void LateImport::spawn(Task task) {
  task_ = task;
  if (task != Task::kCheck) file_ = open_plain_file(path_, O_RDWR);

  const pid_t supervisor = ::getpid();
  const pid_t child = ::fork();
  if (child < 0) {
    print_problem(LOG_ERR, cannot_supervise().message());
    return handle_outcome(1);
  }

  if (child == 0) {
    die_with_parent(supervisor);
    ::setsid();  // so that a terminal's signals do not stop it
    give_up_descriptors({file_.get()});
    ::_exit(run_child(task));
  }
  pid_ = child;
}

int LateImport::run_child(Task task) const {
  clear_settings_for_helper();
  ::setenv("DQLITE_MAY_HOST", "0", 1);

  SqliteClient memory;
  Status opened = load_system_sqlite(extension_);
  if (opened.is_ok()) opened = memory.connect(":memory:");
  memory.keep_open();

  const std::string name = base::locate_database(path_).name;
  const auto request = library::kLateImport(directory_, name, task != Task::kCheck);
  const Result<size_t> count = opened.is_ok() ? call_library(memory, request) : opened;
  if (count.is_ok() && *count == 0) return kNothingPlain;
  if (count.is_ok()) return task == Task::kCheck ? kFoundPlain : kImportedPlain;

  if (task == Task::kImport && files::main_lock_of(file_) != files::MainLock::kNone) return kLockedPlain;
  print_problem(LOG_ERR, count.status().message());
  return 1;
}

bool LateImport::handle_exit(pid_t child, int status) {
  if (child != pid_ || WIFSTOPPED(status)) return false;

  pid_ = 0;
  handle_outcome(WIFEXITED(status) ? WEXITSTATUS(status) : 1);
  if (is_finishing_) spawn(Task::kLastImport);
  return true;
}

void LateImport::handle_outcome(int exit_status) {
  const Deadline now = Clock::now();
  next_attempt_at_ = now + kImportDelay;

  if (exit_status == kNothingPlain) {
    // A file that was plain may have been deleted instead of adopted, so it is checked again.
    state_ = task_ == Task::kImport ? State::kUnseen : State::kReplicated;
    next_attempt_at_ = now;
  } else if (exit_status == kImportedPlain) {
    state_ = State::kReplicated;
    keeps_lock_until_ = now + kWaitersReadyTime;
    lock_replaced_file();
    print_problem(LOG_NOTICE,
                  "imported " + path_ +
                      ", which was created without the library; a program whose SQLite cannot be reached now "
                      "gets \"database is locked\", and needs --files DIR, --forward and --paged");
  } else if (exit_status == kLockedPlain) {
    next_attempt_at_ = now + kLockedFilePause;
    if (!is_finishing_ && stays_in_use()) state_ = State::kInUse;
  } else if (state_ == State::kUnseen && (exit_status == kFoundPlain || task_ == Task::kLastImport)) {
    state_ = State::kPlain;
    seen_at_ = now;
  }

  if (state_ == State::kReplicated || task_ == Task::kLastImport) is_finishing_ = false;
}

// The import has given the name to a new file. A program that has the old one open would read stale data, and without a journal it
// would also commit to that file.
void LateImport::lock_replaced_file() const {
  struct stat file {};
  if (::fstat(file_.get(), &file) != 0 || file.st_ino == base::inode_at(path_)) return;

  set_range_lock(file_.get(), F_WRLCK, 0, 0);
}

}  // namespace dqlite::launcher
