#include "extension/launcher/node_process.h"

#include <dlfcn.h>
#include <fcntl.h>
#include <poll.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <cerrno>
#include <csignal>
#include <cstdlib>
#include <cstring>
#include <filesystem>
#include <fstream>
#include <functional>
#include <iostream>
#include <numeric>
#include <optional>
#include <string>
#include <string_view>
#include <system_error>
#include <thread>
#include <vector>

#include "extension/launcher/first_restore.h"
#include "extension/launcher/installed_files.h"
#include "extension/launcher/messages.h"
#include "extension/launcher/node_calls.h"
#include "vfs/options/path_values.h"
#include "vfs/options/settings.h"

namespace dqlite::launcher {
namespace {

// Closes all descriptors but standard error and `kept`. Otherwise whoever waits for the end of the program's output,
// or has passed it a socket, would wait for this process, too.
void give_up_descriptors(std::initializer_list<int> kept) {
  const int nothing = ::open("/dev/null", O_RDWR);
  ::dup2(nothing, STDIN_FILENO);
  ::dup2(STDERR_FILENO, STDOUT_FILENO);
  std::vector<int> inherited;
  std::error_code ignored;
  for (const auto& entry : std::filesystem::directory_iterator("/proc/self/fd", ignored))
    inherited.push_back(std::stoi(entry.path().filename()));
  if (inherited.empty()) {  // there is no /proc
    inherited.resize(static_cast<size_t>(std::clamp(::sysconf(_SC_OPEN_MAX), 0L, 65536L)));
    std::iota(inherited.begin(), inherited.end(), 0);
  }
  for (const int descriptor : inherited) {
    if (descriptor > STDERR_FILENO && std::ranges::count(kept, descriptor) == 0) ::close(descriptor);
  }
}

// Opens /dev/null for each standard stream that is closed, so that no pipe or database file gets its number.
void fill_standard_streams() {
  for (const int stream : {STDIN_FILENO, STDOUT_FILENO, STDERR_FILENO}) {
    if (::fcntl(stream, F_GETFD) < 0) ::open("/dev/null", O_RDWR | O_CLOEXEC);
  }
}

// --- the supervisor of --serve and --archive ---

// A node needs a few seconds at most. This limit is for one that is stopped, or whose disk hangs. With an archive, whose
// exit_wait= may be longer, it is repeated until a further signal asks this process to end.
constexpr int kNodeExitMs = 30000;
// Shells report a program that a signal has ended with this plus its number.
constexpr int kSignalExitBase = 128;

bool variable_is(const char* name, pid_t process) {
  const char* value = std::getenv(name);
  return value != nullptr && value == std::to_string(process);
}

// Job control must stop this process together with the program, or the shell would not notice.
sigset_t supervised_signals() {
  sigset_t signals;
  sigfillset(&signals);
  for (const int signal : {SIGTSTP, SIGTTIN, SIGTTOU}) sigdelset(&signals, signal);
  return signals;
}

// A terminal signals the whole process group, but a hangup goes only to the leader of the session.
bool is_for_program(const siginfo_t& signal, pid_t program) {
  if (signal.si_code == SI_KERNEL) return signal.si_signo == SIGHUP || signal.si_signo == SIGALRM;
  return signal.si_pid != program;
}

// Returns the program's status, as waitpid() reports it.
int wait_for_program(pid_t program, const sigset_t& signals) {
  for (;;) {
    siginfo_t signal{};
    if (::sigwaitinfo(&signals, &signal) < 0) continue;
    if (signal.si_signo != SIGCHLD) {
      if (is_for_program(signal, program)) ::kill(program, signal.si_signo);
      continue;
    }
    int status = 0;
    for (pid_t child = 0; (child = ::waitpid(-1, &status, WNOHANG)) > 0;) {
      if (child == program) return status;
    }
  }
}

[[noreturn]] void exit_like(int status) {
  if (WIFEXITED(status)) ::_exit(WEXITSTATUS(status));
  const int signal = WTERMSIG(status);
  ::prctl(PR_SET_DUMPABLE, 0);  // the program's core dump must not be overwritten
  std::signal(signal, SIG_DFL);
  sigset_t only;
  sigemptyset(&only);
  sigaddset(&only, signal);
  ::sigprocmask(SIG_UNBLOCK, &only, nullptr);
  ::raise(signal);
  ::_exit(kSignalExitBase + signal);  // process 1 cannot kill itself
}

bool is_asked_to_end() {
  sigset_t pending;
  ::sigpending(&pending);
  return sigismember(&pending, SIGTERM) == 1 || sigismember(&pending, SIGINT) == 1;
}

// False if a service manager has started this process. It must be able to address the program itself, and it waits
// for all processes of the service anyway.
bool needs_supervisor() {
  if (::getpid() == 1) return true;
  return !variable_is("SYSTEMD_EXEC_PID", ::getpid()) && std::getenv("NOTIFY_SOCKET") == nullptr;
}

// Forks, and returns in the child, with a close-on-exec descriptor that the node must hold until it exits.
//
// The parent never returns. It passes signals on to the child and reaps orphans. When the child has exited and the
// descriptor is closed, it exits as the child did. If the parent is killed, the child is killed, too.
Result<int> fork_under_supervisor() {
  int node_pipe[2];
  if (::pipe2(node_pipe, O_CLOEXEC) != 0) return cannot_supervise();
  const sigset_t signals = supervised_signals();
  sigset_t first_mask;
  ::sigprocmask(SIG_BLOCK, &signals, &first_mask);
  const auto first_action = std::signal(SIGCHLD, SIG_DFL);  // while it is ignored, no exit status is kept
  const pid_t supervisor = ::getpid();
  const pid_t program = ::fork();
  if (program < 0) return cannot_supervise();
  if (program == 0) {
    ::prctl(PR_SET_PDEATHSIG, SIGKILL);
    if (::getppid() != supervisor) ::_exit(1);
    // Socket activation names the process that may use the sockets.
    if (variable_is("LISTEN_PID", supervisor)) ::setenv("LISTEN_PID", std::to_string(::getpid()).c_str(), 1);
    std::signal(SIGCHLD, first_action);
    ::sigprocmask(SIG_SETMASK, &first_mask, nullptr);
    ::close(node_pipe[0]);
    return node_pipe[1];
  }
  give_up_descriptors({node_pipe[0]});
  const int status = wait_for_program(program, signals);
  pollfd node_exit{node_pipe[0], POLLIN, 0};
  for (int ready = 0; (ready = ::poll(&node_exit, 1, kNodeExitMs)) <= 0;) {
    if (ready < 0 ? errno != EINTR : !names_archive("archive") || is_asked_to_end()) break;
  }
  exit_like(status);
}

// --- the node ---

constexpr std::string_view kSqliteHeader = "SQLite format 3";

// The outcome of the open is never destroyed, since its thread may outlive run_node().
std::string& open_failure = *new std::string;
std::atomic<bool> has_failed{false};
std::atomic<bool> has_program_ended{false};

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
  const auto state = run_sql(library, handle, "SELECT value FROM dqlite_status WHERE name = 'state'");
  if (state != "new" || vfs::settings_in(environ).contains("join")) return true;
  return run_sql(library, handle, "BEGIN IMMEDIATE; COMMIT").has_value();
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

// Starts the node. A failure goes to `open_failure`, and ends the wait for a signal.
void open_database(void* library, const std::string& database, bool founds, int opened) {
  const auto open = reinterpret_cast<int (*)(const char*, void**)>(::dlsym(library, "sqlite3_open"));
  const bool is_file = vfs::without_links(database).has_filename();
  void* handle = nullptr;
  const bool is_open = open(is_file ? database.c_str() : ":memory:", &handle) == 0;
  if (is_open && (is_file ? !founds || found_if_new(library, handle)
                          : start_directory(library, handle, database,
                                            founds && !has_plain_database(database) ? "found" : ""))) {
    std::cerr << "dqlite-run: the node of " + database + " is running\n";
    if (opened >= 0) (void)!::write(opened, "", 1);
    // If another process runs the node, this one is next. The signals stay with sigwait().
    if (is_file) run_sql(library, handle, "SELECT dqlite_serve()");
    return;
  }
  // After a failed open, SQLite itself says only "unable to open database file".
  if (is_open || open(":memory:", &handle) == 0)
    open_failure = run_sql(library, handle, "SELECT dqlite_last_error()").value_or("");
  has_failed = true;
  ::kill(::getpid(), SIGTERM);
}

// Waits for a process that is not a child. Without pidfd_open(), before Linux 5.3, it polls.
void wait_for_exit(pid_t program) {
  constexpr int kPollMs = 200;
  pollfd end{static_cast<int>(::syscall(SYS_pidfd_open, program, 0)), POLLIN, 0};
  while (::poll(&end, 1, kPollMs) <= 0 && (::kill(program, 0) == 0 || errno == EPERM)) {
  }
}

// Stops this process when `program` has exited.
void end_with(pid_t program) {
  wait_for_exit(program);
  has_program_ended = true;
  ::kill(::getpid(), SIGTERM);
}

// Waits until the node's open has returned. Returns false if it has failed: the pipe `opened` then ends without a
// byte. A new node may wait long for the other machines, so after a second it is enough that its files exist. With
// an archive that is not enough, because a restore may be under way, and may still be refused.
bool wait_for_open(int opened, const std::filesystem::path& database) {
  constexpr int kStepMs = 20;
  constexpr int kLeastSteps = 50;
  const std::filesystem::path needed = database.has_filename() ? database : database / "dqlite-node";
  const bool may_restore = names_archive("archive") || names_archive("restore_from");
  pollfd end{opened, POLLIN, 0};
  std::error_code ignored;
  for (int step = 0; ::poll(&end, 1, kStepMs) <= 0; step++) {
    if (step >= kLeastSteps && !may_restore && std::filesystem::exists(needed, ignored)) return true;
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
  // A service manager signals all processes at once, and the program's last transactions must still be archived.
  const bool outlives_program = program != 0 && names_archive("archive");
  siginfo_t signal{};
  while (::sigwaitinfo(&ends, &signal) < 0 || (outlives_program && !has_failed && !has_program_ended)) {
  }
  if (!has_failed) return Status::ok();
  return {Code::kRefused, open_failure.empty() ? "cannot open " + database : open_failure};
}

// Runs `work` in a process that is no child of this one, and has only the descriptors `kept` and standard error.
Status detach(std::initializer_list<int> kept, const std::function<Status()>& work) {
  const pid_t between = ::fork();
  if (between == 0) {
    block_ending_signals();
    ::setsid();  // Ctrl-C is for the program, which may continue
    if (const pid_t node = ::fork(); node != 0) ::_exit(node < 0 ? 1 : 0);
    give_up_descriptors(kept);
    if (const Status ended = work(); !ended) print_problem(LOG_ERR, ended.message());
    // Exits with 0 even after a failure, because process 1 reaps this one and may mistake it for its own worker.
    std::exit(0);
  }
  int outcome = 0;
  if (between > 0) ::waitpid(between, &outcome, 0);
  if (between < 0 || outcome != 0) return {Code::kFull, "cannot start the node process: fork() failed"};
  return Status::ok();
}

// --- before and after a program that runs the node itself ---

// The last process of a node removes the guest socket after it has waited for the archive.
Status flush_after(pid_t program, const std::string& directory, const std::string& extension) {
  wait_for_exit(program);
  if (!has_node_file(directory, "door") || has_node_file(directory, "restoring")) return Status::ok();
  Status flushed = start_briefly(directory, extension, "flush", {"plaintext", "log"});
  if (flushed) return flushed;
  print_problem(LOG_ERR,
                "the archive may lack the last transactions of " + directory + ": " + flushed.message() +
                    "; keep that directory, and run its node until SELECT dqlite_archive_now() succeeds");
  ::_exit(0);  // exit() would wait for the store again
}

}  // namespace

Status run_node(const std::string& database, const std::string& extension) {
  return serve(database, extension, 0, -1);
}

Status run_node_beside(const std::string& database, const std::string& extension) {
  fill_standard_streams();
  DQLITE_TRY_VALUE(const int held, needs_supervisor() ? fork_under_supervisor() : Result<int>(-1));
  const pid_t program = ::getpid();
  int opened[2];
  if (::pipe2(opened, O_CLOEXEC) != 0) return {Code::kFull, "cannot create a pipe: too many open files"};
  // The node keeps the reading end, so that a late write raises no SIGPIPE.
  DQLITE_TRY(
      detach({held, opened[0], opened[1]}, [&] { return serve(database, extension, program, opened[1]); }));
  ::close(opened[1]);
  return wait_for_open(opened[0], vfs::without_links(database)) ? Status::ok() : program_not_started();
}

Status run_node_around(const std::string& directory, const std::string& extension) {
  fill_standard_streams();
  DQLITE_TRY_VALUE(const int held, needs_supervisor() ? fork_under_supervisor() : Result<int>(-1));
  if (needs_restore(directory)) DQLITE_TRY(restore_first(directory, extension));
  return detach({held}, [&, program = ::getpid()] { return flush_after(program, directory, extension); });
}

}  // namespace dqlite::launcher
