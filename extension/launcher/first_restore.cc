#include "extension/launcher/first_restore.h"

#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <csignal>
#include <cstdlib>

#include "extension/launcher/check.h"
#include "extension/launcher/messages.h"
#include "extension/launcher/node_calls.h"

namespace dqlite::launcher {
namespace {

// Returns true if the program may start. No database is opened, because a program may take a missing file as the sign of
// its first start.
bool follow_plan(const std::string& directory, const std::string& extension) {
  const Result<void*> library = load_with_only(
      extension,
      {"archive", "restore", "restore_from", "join", "subdirectories", "timeout", "commit_timeout", "log"});
  // The program may have another SQLite, and its own open follows the plan.
  if (!library.is_ok() || loaded_planner() == nullptr) return true;

  const FirstStep step = loaded_planner()->first_step([](const char* line) { print_problem(LOG_ERR, line); });
  if (step != FirstStep::kRestore) return step == FirstStep::kRunProgram;

  const Status restored = start_loaded(*library, directory, "restore");
  if (!restored.is_ok()) print_problem(LOG_ERR, restored.message());
  return restored.is_ok();
}

}  // namespace

Status restore_first(const std::string& directory, const std::string& extension) {
  const auto first_action = std::signal(SIGCHLD, SIG_DFL);  // while it is ignored, no exit status is kept
  const pid_t parent = ::getpid();
  const pid_t child = ::fork();
  if (child < 0) return cannot_supervise();
  if (child == 0) {
    ::prctl(PR_SET_PDEATHSIG, SIGKILL);
    if (::getppid() != parent) ::_exit(1);
    std::exit(follow_plan(directory, extension) ? 0 : 1);
  }
  int outcome = 1;
  ::waitpid(child, &outcome, 0);
  std::signal(SIGCHLD, first_action);
  return outcome == 0 ? Status::ok() : program_not_started();
}

}  // namespace dqlite::launcher
