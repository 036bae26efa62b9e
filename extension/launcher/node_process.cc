#include "extension/launcher/node_process.h"

#include <dlfcn.h>
#include <fcntl.h>
#include <poll.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <cerrno>
#include <csignal>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <iostream>
#include <string_view>
#include <thread>

#include "extension/launcher/descriptors.h"
#include "extension/launcher/installed_files.h"
#include "vfs/options/path_values.h"
#include "vfs/options/settings.h"

extern "C" {
#include "extension/launcher/sqlite_library.h"
}

namespace dqlite::launcher {
namespace {

constexpr size_t kMessageBytes = 1024;
constexpr std::string_view kSqliteHeader = "SQLite format 3";

// The outcome of the open is static, since its thread may outlive run_node().
char open_failure[kMessageBytes];
std::atomic<bool> has_failed{false};

// Blocks the signals that end the node, so that sigwait() gets them. One that is ignored, as under nohup,
// stays so.
sigset_t block_ending_signals() {
  sigset_t ends;
  sigemptyset(&ends);
  sigaddset(&ends, SIGTERM);
  for (const int signal : {SIGINT, SIGHUP}) {
    struct sigaction action {};
    if (::sigaction(signal, nullptr, &action) == 0 && action.sa_handler != SIG_IGN) sigaddset(&ends, signal);
  }
  pthread_sigmask(SIG_BLOCK, &ends, nullptr);
  return ends;
}

// A new node that joins nobody founds a cluster with its first write, and serves no client before. There is
// no program to make that write. dqlite_found() would not ask whether another cluster misses this node.
bool found_if_new(void* library, void* handle) {
  char state[kMessageBytes];
  run_sql(library, handle, "SELECT value FROM dqlite_status WHERE name = 'state'", state, sizeof state);
  if (std::string_view(state) != "new" || vfs::settings_in(environ).contains("join")) return true;
  return run_sql(library, handle, "BEGIN IMMEDIATE; COMMIT", state, sizeof state) != 0;
}

// Only a node without a cluster adopts an existing database without copying it, when a program first opens it.
bool has_plain_database(const std::filesystem::path& directory) {
  std::error_code ignored;
  return std::ranges::any_of(
      std::filesystem::directory_iterator(directory, ignored), [&ignored](const auto& entry) {
        std::string header(kSqliteHeader.size(), ' ');
        return entry.is_regular_file(ignored) &&
               std::ifstream(entry.path()).read(header.data(), std::ssize(header)) && header == kSqliteHeader;
      });
}

bool start_directory(void* library, void* handle, const std::string& directory, bool founds) {
  std::string sql = "SELECT dqlite_start('";
  for (const char c : directory) sql.append(c == '\'' ? 2 : 1, c);
  sql += founds && !has_plain_database(directory) ? "', 'found')" : "')";
  char unused[kMessageBytes];
  return run_sql(library, handle, sql.c_str(), unused, sizeof unused) != 0;
}

// Starts the node. A failure goes to `open_failure`, and ends the wait for a signal.
void open_database(void* library, const std::string& database, bool founds, int opened) {
  const auto open = reinterpret_cast<int (*)(const char*, void**)>(::dlsym(library, "sqlite3_open"));
  const bool is_file = vfs::without_links(database).has_filename();
  void* handle = nullptr;
  if (open(is_file ? database.c_str() : ":memory:", &handle) != 0) {
    ask_last_error(library, open_failure, sizeof open_failure);
  } else if (is_file ? founds && !found_if_new(library, handle)
                     : !start_directory(library, handle, database, founds)) {
    run_sql(library, handle, "SELECT dqlite_last_error()", open_failure, sizeof open_failure);
  } else {
    std::cerr << "dqlite-run: the node of " + database + " is running\n";
    if (opened >= 0) (void)!::write(opened, "", 1);
    // If another process runs the node, this one is next. The signals stay with sigwait().
    char unused[kMessageBytes];
    if (is_file) run_sql(library, handle, "SELECT dqlite_serve()", unused, sizeof unused);
    return;
  }
  has_failed = true;
  ::kill(::getpid(), SIGTERM);
}

// Stops this process when `program` has exited. Without pidfd_open(), before Linux 5.3, it polls.
void end_with(pid_t program) {
  constexpr int kPollMs = 200;
  pollfd end{static_cast<int>(::syscall(SYS_pidfd_open, program, 0)), POLLIN, 0};
  while (::poll(&end, 1, kPollMs) <= 0 && (::kill(program, 0) == 0 || errno == EPERM)) {
  }
  ::kill(::getpid(), SIGTERM);
}

// Waits until the node's open has returned. Returns false if it has failed: the pipe `opened` then ends without a
// byte. A new node may wait long for the other machines, so after a second it is enough that its files exist.
bool wait_for_open(int opened, const std::filesystem::path& database) {
  constexpr int kStepMs = 20;
  constexpr int kLeastSteps = 50;
  const std::filesystem::path needed = database.has_filename() ? database : database / "dqlite-node";
  pollfd end{opened, POLLIN, 0};
  std::error_code ignored;
  for (int step = 0; ::poll(&end, 1, kStepMs) <= 0; step++) {
    if (step >= kLeastSteps && std::filesystem::exists(needed, ignored)) return true;
  }
  return (end.revents & POLLIN) != 0;
}

// `program`: the process with which the node stops, or 0. `opened`: a descriptor that gets a byte when the node runs,
// or -1.
Status serve(const std::string& database, const std::string& extension, pid_t program, int opened) {
  DQLITE_TRY_VALUE(void* const library, load_system_sqlite(extension));

  // The open has its own thread: it may wait long for the other machines, and a signal must end that, too.
  const sigset_t ends = block_ending_signals();
  std::thread(open_database, library, database, program == 0, opened).detach();
  if (program != 0) std::thread(end_with, program).detach();
  int signal = 0;
  sigwait(&ends, &signal);
  if (!has_failed) return Status::ok();
  return {Code::kRefused, *open_failure != 0 ? open_failure : "cannot open " + database};
}

}  // namespace

Status run_node(const std::string& database, const std::string& extension) {
  return serve(database, extension, 0, -1);
}

Status run_node_beside(const std::string& database, const std::string& extension, int held) {
  const pid_t program = ::getpid();
  int opened[2];
  if (::pipe2(opened, O_CLOEXEC) != 0)
    return {Code::kFull, "--serve: cannot create a pipe: too many open files"};
  const pid_t between = ::fork();
  if (between == 0) {
    if (const pid_t node = ::fork(); node != 0) ::_exit(node < 0 ? 1 : 0);
    ::setsid();                                         // Ctrl-C is for the program, which may continue
    give_up_descriptors({held, opened[0], opened[1]});  // with a reader, a late write raises no SIGPIPE
    if (const Status ended = serve(database, extension, program, opened[1]); !ended)
      std::cerr << "dqlite-run: " + ended.message() + "\n";
    // Exits with 0 even after a failure, because process 1 reaps this one and may mistake it for its own worker.
    std::exit(0);
  }
  ::close(opened[1]);
  int outcome = 0;
  if (between > 0) ::waitpid(between, &outcome, 0);
  if (between < 0 || outcome != 0)
    return {Code::kFull, "--serve: cannot start the node process: fork() failed"};
  if (wait_for_open(opened[0], vfs::without_links(database))) return Status::ok();
  return {Code::kRefused, "--serve: the program was not started because the node failed to start"};
}

}  // namespace dqlite::launcher
