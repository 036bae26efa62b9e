#include "extension/programs/run/single/single_supervisor.h"

#include <sys/prctl.h>

#include <algorithm>
#include <cstdlib>
#include <string>

#include "codec/base/io/standard_streams.h"
#include "extension/programs/files/tree/mounts.h"
#include "extension/programs/run/first_import.h"
#include "extension/programs/run/first_restore.h"
#include "extension/programs/run/messages.h"
#include "extension/programs/run/single/single_program.h"
#include "extension/programs/run/supervisor/process_setup.h"
#include "extension/programs/run/supervisor/supervisor.h"
#include "extension/programs/run/supervisor/supervisor_loop.h"

namespace dqlite::launcher {
namespace {

void export_single_variables(const RunDetails& run) {
  note_archive_compared(run.directory);
  note_import_done();

  export_run(run);
  // A service is restarted, and the node of a job ends with that job anyway. This reads the launcher's may_host, which the next line replaces.
  export_launcher_node(run.directory, /*expects_kill=*/true);
  // The node must survive when the program is killed.
  ::setenv("DQLITE_MAY_HOST", "0", 0);
  // The service goes on waiting after the program has stopped, so only the launcher notifies systemd.
  ::unsetenv("NOTIFY_SOCKET");
}

void warn_of_unguarded_answers(const SingleOptions& options) {
  if (!options.forward.empty() && std::ranges::all_of(options.forward, &ForwardRule::is_mapped)) return;
  print_problem(
      LOG_INFO,
      "only COMMITs wait for the files; to make answers wait too, pass them through --forward PORT:PROGRAM_PORT");
}

// A directory that cannot be opened is reported later, by the process that keeps the files.
void name_mount_points(const files::FilesTask& task) {
  const Result<files::Tree> tree = files::Tree::open_without_node(task.selection, task.directory);
  if (!tree.is_ok()) return;
  for (const std::string& note : files::mount_notes(*tree)) print_problem(LOG_NOTICE, note);
}

}  // namespace

Status supervise_single(const NodeTask& task, const SingleOptions& options,
                        const std::optional<files::FilesTask>& files, ServiceCommand& command,
                        const std::function<int(const RunDetails&)>& execute) {
  base::fill_standard_streams();
  warn_if_hidden_behind_shell();
  drop_messages_that_would_block();  // a blocked supervisor could not stop the program

  const BlockedSignals signals;
  if (signals.descriptor() < 0) return cannot_supervise();
  ::prctl(PR_SET_CHILD_SUBREAPER, 1);

  if (files && !options.is_tool) {
    name_mount_points(*files);
    warn_of_unguarded_answers(options);
  }

  const std::string notice = shared_address_notice(options.forward);
  if (!notice.empty() && !options.is_tool) print_problem(LOG_NOTICE, notice);

  NodeKeeper node(task, {.owns_group = true, .dies_with_supervisor = true});
  SingleProgram program(options, task, files, node, command, [&](const codec::Fence& fence) {
    signals.restore();
    const RunDetails run{task.directory, options.name, fence, files.has_value()};
    export_single_variables(run);
    return execute(run);
  });

  node.start();
  run_supervisor_loop(program, node, signals.descriptor(), -1);
  program.exit_like_program();
}

}  // namespace dqlite::launcher
