#include "extension/programs/run/first_import.h"

#include <sys/wait.h>
#include <unistd.h>

#include <atomic>
#include <csignal>
#include <cstdlib>

#include "codec/options/path_values.h"
#include "codec/options/settings.h"
#include "extension/programs/common/installed_files.h"
#include "extension/programs/run/messages.h"
#include "extension/programs/run/node_calls.h"
#include "extension/programs/run/supervisor/process_setup.h"

namespace dqlite::launcher {
namespace {

std::atomic<bool> has_import_ended{false};

void warn_of_import(const std::string& cause) {
  print_warning("--import did not finish: " + cause);
}

[[noreturn]] void import_in_child(pid_t parent, const std::string& database, const std::string& extension) {
  die_with_parent(parent);

  const Status loaded = load_system_sqlite(extension);
  if (loaded.is_ok()) {
    maybe_import(database);
  } else {
    warn_of_import(loaded.message());
  }
  std::exit(0);
}

// Returns true if the child has exited normally. Process 1 gets only the signals that it waits for.
bool await_import(pid_t child, const sigset_t& signals) {
  bool is_interrupted = false;
  int outcome = 1;
  while (::waitpid(child, &outcome, WNOHANG) == 0) {
    const int signal = ::sigwaitinfo(&signals, nullptr);
    if (signal < 0 || signal == SIGCHLD) continue;

    is_interrupted = true;
    ::kill(child, SIGKILL);  // an import survives a crash at any step
  }
  return outcome == 0 && !is_interrupted;
}

}  // namespace

bool wants_import() {
  return codec::means_on(codec::lower_case(codec::settings_in(environ)["import"]));
}

void note_import_done() {
  ::unsetenv("DQLITE_IMPORT");
}

void maybe_import(const std::string& database) {
  if (!wants_import()) return;

  const Status imported = start_directory(codec::without_links(database).parent_path(), "import");
  if (!has_import_ended.exchange(true) && !imported.is_ok()) warn_of_import(imported.message());
}

void warn_if_importing() {
  if (wants_import() && !has_import_ended.exchange(true))
    warn_of_import("the import was interrupted; repeat the command to continue it");
}

Status maybe_import_first(const std::string& database, const std::string& extension) {
  if (!wants_import()) return Status::ok();

  const sigset_t signals = signal_set({SIGCHLD, SIGTERM, SIGINT});
  sigset_t first_mask;
  ::sigprocmask(SIG_BLOCK, &signals, &first_mask);
  const auto first_action = std::signal(SIGCHLD, SIG_DFL);  // while it is ignored, no exit status is kept

  const pid_t parent = ::getpid();
  const pid_t child = ::fork();
  if (child < 0) return cannot_supervise();
  if (child == 0) import_in_child(parent, database, extension);
  if (!await_import(child, signals))
    return {Code::kRefused,
            "the program was not started because the import was interrupted; the next start continues it"};

  std::signal(SIGCHLD, first_action);
  ::sigprocmask(SIG_SETMASK, &first_mask, nullptr);
  note_import_done();
  return Status::ok();
}

}  // namespace dqlite::launcher
