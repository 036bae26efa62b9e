#include "extension/launcher/single/single_supervisor.h"

#include <sys/prctl.h>

#include <cstdlib>
#include <string>

#include "codec/base/standard_streams.h"
#include "extension/launcher/first_import.h"
#include "extension/launcher/first_restore.h"
#include "extension/launcher/messages.h"
#include "extension/launcher/single/single_program.h"
#include "extension/launcher/supervisor/process_setup.h"
#include "extension/launcher/supervisor/supervisor.h"
#include "extension/launcher/supervisor/supervisor_loop.h"

namespace dqlite::launcher {
namespace {

void export_single_variables(const std::string& directory, const codec::Fence& fence) {
  note_archive_compared(directory);
  note_import_done();

  // See vfs::fence_of.
  const std::string value =
      std::to_string(fence.epoch) + ":" + std::to_string(fence.claim) + ":" + directory + "/";
  ::setenv("DQLITE_RUN_FENCE", value.c_str(), 1);
  // The node must survive when the program is killed.
  ::setenv("DQLITE_MAY_HOST", "0", 0);
  // The service goes on waiting after the program has stopped, so only the launcher notifies systemd.
  ::unsetenv("NOTIFY_SOCKET");
}

}  // namespace

Status supervise_single(const NodeTask& task, const SingleOptions& options,
                        const std::function<int()>& execute) {
  base::fill_standard_streams();
  warn_if_hidden_behind_shell();
  drop_messages_that_would_block();  // a blocked supervisor could not stop the program

  const BlockedSignals signals;
  if (signals.descriptor() < 0) return cannot_supervise();
  ::prctl(PR_SET_CHILD_SUBREAPER, 1);

  NodeKeeper node(task, {.owns_group = true, .dies_with_supervisor = true});
  SingleProgram program(options, node, task.may_be_script, [&](const codec::Fence& fence) {
    signals.restore();
    export_single_variables(task.directory, fence);
    return execute();
  });

  node.start();
  run_supervisor_loop(program, node, signals.descriptor(), -1);
  program.exit_like_program();
}

}  // namespace dqlite::launcher
