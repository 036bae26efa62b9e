#include "extension/programs/run/tool/tool_follower.h"

#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cstdlib>

#include "codec/base/io/standard_streams.h"
#include "codec/base/net/file_barrier.h"
#include "extension/programs/run/files/status_file.h"
#include "extension/programs/run/messages.h"
#include "extension/programs/run/supervisor/child_program.h"
#include "extension/programs/run/supervisor/process_setup.h"
#include "extension/programs/run/tool/tool_reads.h"

namespace dqlite::launcher {
namespace {

// The longest delay with which the end of the run is noticed.
constexpr int kToolPollMs = 100;
// The holder fails a request itself if it makes no progress, so this limit is only for one that hangs.
constexpr std::chrono::hours kToolFlushTimeout{1};

void supervise_tool(ChildProgram& tool, int signals, const std::optional<ActiveRun>& run) {
  for (bool has_succeeded = false; !tool.has_ended(/*node=*/0);) {
    if (has_succeeded) warn_of_tool_leftovers();
    is_readable(signals, kToolPollMs);
    for (signalfd_siginfo signal{}; ::read(signals, &signal, sizeof signal) > 0;) tool.handle_signal(signal);

    int status = 0;
    for (pid_t child = 0; (child = ::waitpid(-1, &status, WNOHANG | WUNTRACED)) > 0;) {
      tool.handle_child(child, status);
      has_succeeded |= child == tool.pid() && status == 0;
    }

    if (run && !run->is_active()) tool.terminate();
    if (run && run->has_expired()) tool.kill();
  }
}

Status await_stored_changes(const files::FilesTask& files, int64_t began_ns) {
  base::FileBarrier barrier(files.state_path(base::kBarrierSocketEnding));
  DQLITE_TRY(barrier.wait(kToolFlushTimeout).in("the tool's changes may not be replicated"));
  return files::check_tool_changes(files, began_ns);
}

}  // namespace

bool is_part_of_run(const files::FilesTask& files) {
  const char* barrier = std::getenv("DQLITE_RUN_FILES");
  return barrier != nullptr && files.state_path(base::kBarrierSocketEnding) == barrier;
}

Status become_tool_user(const Credentials& user) {
  const pid_t supervisor = ::getppid();
  DQLITE_TRY(become_user(user));
  die_with_parent(supervisor);
  return Status::ok();
}

void follow_with_tool(const FollowedTool& tool, const std::optional<ActiveRun>& run) {
  base::fill_standard_streams();
  const BlockedSignals signals;
  ::prctl(PR_SET_CHILD_SUBREAPER, 1);
  if (run) run->follow();

  const int64_t began_ns = files::file_clock_ns();
  const std::vector<ProcessInfo> lineage = own_lineage();
  std::vector<ProcessInfo> inherited = own_children().value_or(std::vector<ProcessInfo>());
  if (signals.descriptor() < 0) exit_with_failure(cannot_supervise());
  const pid_t child = fork_program([&] {
    signals.restore();
    if (run) export_run(run->details());
    return tool.execute();
  });
  if (child < 0) exit_with_failure(cannot_supervise());

  // A process that outlived the tool could change the files after they were stored.
  ChildProgram program(child, lineage, std::move(inherited), /*ends_all_processes=*/true, tool.may_be_script);
  supervise_tool(program, signals.descriptor(), run);
  signals.restore();  // so that Ctrl-C ends the waits below

  const Status stored = tool.files ? await_stored_changes(*tool.files, began_ns) : Status::ok();
  // After the run, the barrier passes every request, so the run is checked last.
  if (run && !run->is_active()) exit_with_failure(run_ended_before_tool());
  if (!stored.is_ok()) exit_with_failure(stored);
  if (run && !confirm_run(tool.lock, *run)) ::_exit(1);
  if (program.has_succeeded() && report_refused_reads()) ::_exit(1);
  program.exit_like_program();
}

}  // namespace dqlite::launcher
