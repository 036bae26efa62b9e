#include "extension/launcher/first_restore.h"

#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <csignal>
#include <cstdlib>

#include "extension/launcher/messages.h"
#include "extension/launcher/node_calls.h"
#include "vfs/options/path_values.h"
#include "vfs/options/settings.h"

namespace dqlite::launcher {

// A node with join= gets its databases from the other members, or restores them only if it is to create their cluster.
bool needs_restore(const std::string& directory) {
  vfs::Settings settings = vfs::settings_in(environ);
  const std::string at = vfs::lower_case(settings["restore"]);
  if (settings.contains("join") || at == "none" || (at.empty() && !names_archive("restore_from")))
    return false;
  return !has_node_file(directory, "db-") || has_node_file(directory, "restoring");
}

// No database is opened, because a program may take a missing file as the sign of its first start.
Status restore_first(const std::string& directory, const std::string& extension) {
  const auto first_action = std::signal(SIGCHLD, SIG_DFL);  // while it is ignored, no exit status is kept
  const pid_t parent = ::getpid();
  const pid_t child = ::fork();
  if (child < 0) return cannot_supervise();
  if (child == 0) {
    ::prctl(PR_SET_PDEATHSIG, SIGKILL);
    if (::getppid() != parent) ::_exit(1);
    const Status restored =
        start_briefly(directory, extension, "restore",
                      {"archive", "restore", "restore_from", "timeout", "commit_timeout", "log"});
    if (!restored) print_problem(LOG_ERR, restored.message());
    std::exit(restored ? 0 : 1);
  }
  int outcome = 1;
  ::waitpid(child, &outcome, 0);
  std::signal(SIGCHLD, first_action);
  return outcome == 0 ? Status::ok() : program_not_started();
}

}  // namespace dqlite::launcher
