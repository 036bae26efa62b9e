#include "extension/programs/run/node_process.h"

#include <poll.h>
#include <sys/eventfd.h>
#include <sys/signalfd.h>
#include <unistd.h>

#include <atomic>
#include <cerrno>
#include <csignal>
#include <cstdlib>
#include <cstring>
#include <filesystem>
#include <memory>
#include <thread>

#include "codec/base/clock.h"
#include "codec/base/io/database_path.h"
#include "codec/base/io/node_names.h"
#include "codec/base/text/utf8.h"
#include "codec/file_store.h"
#include "codec/options/path_values.h"
#include "codec/options/settings.h"
#include "extension/programs/common/installed_files.h"
#include "extension/programs/common/own_address.h"
#include "extension/programs/common/sqlite_client.h"
#include "extension/programs/run/check.h"
#include "extension/programs/run/first_import.h"
#include "extension/programs/run/messages.h"
#include "extension/programs/run/node_calls.h"
#include "extension/programs/run/supervisor/process_setup.h"
#include "extension/programs/run/supervisor/service_program.h"
#include "extension/sql/program_functions.h"

namespace dqlite::launcher {
namespace {

// An open that takes longer is probably waiting for other machines, and no longer delays the program.
constexpr std::chrono::seconds kQuickOpenTime{1};
constexpr int kFilePollMs = 20;
constexpr int kAddressPollMs = 500;

enum class NodeUse : uint8_t { kAlone, kBesideProgram, kClaims };

// The open has its own thread, because it waits for other machines without a limit.
struct BackgroundOpen {
  const int done = ::eventfd(0, EFD_CLOEXEC);
  std::atomic<bool> has_failed{false};
  std::string failure;  // written before `has_failed`
};

// Returns a descriptor that is readable after a signal that ends the node. An ignored signal, as under nohup, stays ignored.
int watch_ending_signals() {
  sigset_t ends = signal_set({SIGTERM});
  for (const int signal : {SIGINT, SIGQUIT, SIGHUP}) {
    struct sigaction action {};
    if (::sigaction(signal, nullptr, &action) == 0 && action.sa_handler != SIG_IGN) sigaddset(&ends, signal);
  }

  pthread_sigmask(SIG_BLOCK, &ends, nullptr);
  return ::signalfd(-1, &ends, SFD_CLOEXEC);
}

// A new node that joins nobody founds a cluster with its first write, and serves no client before. There is
// no program to make that write. dqlite_found() would not ask whether another cluster misses this node.
Status found_if_new(SqliteClient& connection) {
  const Result<int64_t> is_new =
      connection.number("SELECT value = 'new' FROM dqlite_status WHERE name = 'state'");
  if (!is_new.is_ok() || *is_new == 0 || codec::settings_in(environ).contains("join")) return Status::ok();
  return connection.run_script("BEGIN IMMEDIATE; COMMIT");
}

// Starts the node by opening one of its databases. This connection reads no data, so it ignores --read and takes no read lease.
Status open_file(SqliteClient& connection, const std::string& database, bool founds) {
  Status opened =
      connection.connect(file_uri(database) + "?read=local", SQLITE_OPEN_CREATE | SQLITE_OPEN_URI);
  connection.keep_open();
  if (opened.is_ok() && founds) opened = found_if_new(connection);
  if (opened.is_ok()) return opened;

  return {Code::kRefused, connection.last_dqlite_error().value_or("cannot open " + database)};
}

// Only a node without a cluster adopts an existing database without copying it, when a program first opens it.
bool awaits_adoption() {
  return loaded_planner() != nullptr && loaded_planner()->has_file_to_adopt();
}

// With Type=notify, the units that follow the node's start when they can write, also after a reboot.
void notify_when_ready() {
  if (std::getenv("NOTIFY_SOCKET") == nullptr) return;

  if (loaded_planner() != nullptr) loaded_planner()->await_readiness(/*was_member=*/false);
  notify_service_manager("READY=1\nSTATUS=");
}

void open_database(const std::string& database, NodeUse use, const std::shared_ptr<BackgroundOpen>& outcome,
                   const std::function<void(NodeProgress)>& report) {
  maybe_import(database);
  const bool awaits_readiness = use == NodeUse::kBesideProgram && loaded_planner() != nullptr;
  const bool was_member = loaded_planner() != nullptr && loaded_planner()->is_member();

  const std::filesystem::path path = codec::without_links(database);
  const bool founds = use == NodeUse::kAlone;
  // A program under --single may take a missing file as the sign of its first start. Only a launcher may create the store of --files.
  const bool is_store = codec::is_file_store(path.filename().native());
  const bool may_create = use != NodeUse::kClaims && !(founds && is_store);
  const bool is_file = path.has_filename() && (may_create || awaits_adoption());
  const std::string directory = path.has_filename() ? path.parent_path().string() : database;

  // A member is not asked whether it is new, because without a leader that query would wait for the timeout.
  SqliteClient connection;
  const Status opened = is_file ? open_file(connection, database, founds && !was_member)
                                : start_directory(directory, founds && !awaits_adoption() ? "found" : "");
  if (!opened.is_ok()) {
    outcome->failure = opened.message();
    outcome->has_failed = true;
    ::eventfd_write(outcome->done, 1);
    return;
  }

  print_progress("the node of " + (is_store ? directory : database) + " is running");
  ::eventfd_write(outcome->done, 1);
  if (awaits_readiness) loaded_planner()->await_readiness(was_member);
  if (use == NodeUse::kBesideProgram) report(NodeProgress::kReady);
  if (use == NodeUse::kAlone) notify_when_ready();

  // If another process runs the node, this one is next. The signals stay blocked.
  if (is_file) (void)connection.run_script("SELECT dqlite_serve()");
}

bool has_created_files(const std::filesystem::path& database) {
  std::error_code ignored;
  return std::filesystem::exists(database.has_filename() ? database : database / base::kNodeDirectoryName,
                                 ignored);
}

bool may_program_precede_open(const std::string& database) {
  // With an archive, the files may exist while a restore is under way that can still be refused.
  if (names_archive("archive") || names_archive("restore_from") || wants_import()) return false;

  // The program's open of an existing file would wait too, and an interpreter handles no signal meanwhile.
  const bool joins = !codec::settings_in(environ)["join"].empty();
  return !joins || !codec::without_links(database).has_filename() || !awaits_adoption();
}

Status serve(const std::string& database, const std::string& extension, NodeUse use, int until,
             const std::function<void(NodeProgress)>& report) {
  const auto open = std::make_shared<BackgroundOpen>();
  if (until < 0 || open->done < 0)
    return {Code::kFull, std::string("cannot start the node: ") + std::strerror(errno)};

  DQLITE_TRY(load_system_sqlite(extension));
  bool watches_files = use != NodeUse::kClaims && may_program_precede_open(database);
  std::thread(open_database, database, use, open, report).detach();

  const Deadline quick_end = Clock::now() + kQuickOpenTime;
  pollfd watched[] = {{until, POLLIN, 0}, {open->done, POLLIN, 0}};
  while (::poll(watched, 2, watches_files ? kFilePollMs : -1) <= 0) {
    if (!watches_files || Clock::now() < quick_end || !has_created_files(codec::without_links(database)))
      continue;
    watches_files = false;
    report(NodeProgress::kWaiting);
  }
  if (open->has_failed) return {Code::kRefused, open->failure};
  warn_if_importing();

  if (watched[1].revents != 0) report(NodeProgress::kRunning);
  while (::poll(watched, 1, -1) <= 0) {
  }
  return Status::ok();
}

// The address of a VPN may arrive after network-online.target. If the node failed, the units that wait for it would start and fail too.
// Returns false if `until` becomes readable first.
bool await_own_address(const char* parameter, int until) {
  const std::string typed = codec::settings_in(environ)[parameter];
  const std::string host = host_with_port(typed, 0).host;
  // With ip_nonlocal_bind=1, the node can listen on a floating address that another machine has now, and so must not wait for it.
  const auto can_listen = [&host] { return has_address({host, 0}, base::can_bind); };
  if (host.empty() || codec::is_switch_word(codec::lower_case(typed)) || can_listen()) return true;

  const std::string wait =
      formatted("waiting for the address {} of --{}, which this machine does not have", host, parameter);
  print_problem(LOG_WARNING, wait + "; if the address has changed, correct that option");
  notify_service_manager("STATUS=" + base::one_line(wait));
  while (!can_listen()) {
    if (is_readable(until, kAddressPollMs)) return false;
  }
  return true;
}

}  // namespace

Status run_node(const std::string& database, const std::string& extension) {
  raise_descriptor_limit();
  const int until = watch_ending_signals();
  // At a first start, or in a shell, a missing address is more likely a mistake.
  const bool may_wait = is_started_as_service() &&
                        base::has_node(base::locate_database(codec::without_links(database)).directory);
  if (may_wait && !(await_own_address("listen", until) && await_own_address("http", until)))
    return Status::ok();

  notify_service_manager("STATUS=waiting for the cluster; see dqlite-ctl status");
  return serve(database, extension, NodeUse::kAlone, until, [](NodeProgress) {});
}

Status run_node_beside_program(const std::string& database, const std::string& extension, int until,
                               const std::function<void(NodeProgress)>& report) {
  return serve(database, extension, NodeUse::kBesideProgram, until, report);
}

Status run_node_for_claims(const std::string& database, const std::string& extension, int until,
                           const std::function<void(NodeProgress)>& report) {
  ::setenv(extension::kClaimVariable, "1", 1);
  return serve(database, extension, NodeUse::kClaims, until, report);
}

void flush_archive(const std::string& directory, const std::string& extension) {
  // The last process of a node removes the guest socket after it has waited for the archive.
  if (!names_archive("archive") || !has_node_file(directory, base::kGuestSocketFile) ||
      has_node_file(directory, base::kRestoringFile))
    return;

  Status flushed = load_with_only(extension, {"plaintext", "log"});
  if (flushed.is_ok()) flushed = start_directory(directory, "flush");
  if (flushed.is_ok()) return;

  print_problem(LOG_ERR, formatted("the archive may lack the last transactions of {}: {}; keep that "
                                   "directory, and run its node until SELECT dqlite_archive_now() succeeds",
                                   directory, flushed.message()));
  ::_exit(0);  // exit() would wait for the store again
}

}  // namespace dqlite::launcher
