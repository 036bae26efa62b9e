#include "extension/programs/run/first_restore.h"

#include <sys/wait.h>
#include <unistd.h>

#include <csignal>
#include <cstdlib>

#include "codec/options/settings.h"
#include "extension/programs/common/child_process.h"
#include "extension/programs/run/check.h"
#include "extension/programs/run/messages.h"
#include "extension/programs/run/node_calls.h"
#include "extension/programs/run/supervisor/process_setup.h"

namespace dqlite::launcher {
namespace {

// The exit status of the child process.
enum class PlanOutcome : uint8_t { kFollowed, kRefused, kUnavailable };

// No database is opened, because a program may take a missing file as the sign of its first start.
PlanOutcome follow_plan(const std::string& directory, const std::string& extension) {
  const Status loaded =
      load_with_only(extension, {"archive", "restore", "restore_from", "join", "subdirectories", "timeout",
                                 "commit_timeout", "log", "tls", "plaintext"});
  // The program may have another SQLite, and its own open follows the plan.
  if (!loaded.is_ok() || loaded_planner() == nullptr) return PlanOutcome::kUnavailable;

  const FirstStep step = loaded_planner()->first_step([](const char* line) { print_problem(LOG_ERR, line); });
  if (step == FirstStep::kRunProgram) return PlanOutcome::kFollowed;
  if (step == FirstStep::kRefuse) return PlanOutcome::kRefused;

  const Status restored = start_directory(directory, "restore");
  if (!restored.is_ok()) print_problem(LOG_ERR, restored.message());
  return restored.is_ok() ? PlanOutcome::kFollowed : PlanOutcome::kRefused;
}

}  // namespace

Status restore_first(const std::string& directory, const std::string& extension) {
  const auto first_action = std::signal(SIGCHLD, SIG_DFL);  // while it is ignored, no exit status is kept
  const pid_t parent = ::getpid();
  const std::optional<int> outcome = run_in_child([&]() -> int {
    die_with_parent(parent);
    std::exit(static_cast<int>(follow_plan(directory, extension)));  // the node stops in an exit handler
  });
  if (!outcome) return cannot_supervise();
  std::signal(SIGCHLD, first_action);

  if (WIFEXITED(*outcome) && WEXITSTATUS(*outcome) == static_cast<int>(PlanOutcome::kUnavailable))
    return Status::ok();
  if (*outcome != 0) return program_not_started();

  note_archive_compared(directory);
  return Status::ok();
}

void note_archive_compared(const std::string& directory) {
  const codec::Settings settings = codec::settings_in(environ);
  if (settings.contains("restore") || settings.contains("restore_from"))
    ::setenv("DQLITE_RUN_COMPARED", directory.c_str(), 1);
}

}  // namespace dqlite::launcher
