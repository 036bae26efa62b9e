#include "extension/programs/run/supervisor/supervisor.h"

#include <sys/prctl.h>
#include <unistd.h>

#include <cstdlib>
#include <utility>

#include "codec/base/io/standard_streams.h"
#include "codec/options/settings.h"
#include "extension/programs/common/child_process.h"
#include "extension/programs/run/messages.h"
#include "extension/programs/run/supervisor/child_program.h"
#include "extension/programs/run/supervisor/process_setup.h"
#include "extension/programs/run/supervisor/restarted_program.h"
#include "extension/programs/run/supervisor/service_program.h"
#include "extension/programs/run/supervisor/supervisor_loop.h"
#include "extension/sql/start_wait.h"

namespace dqlite::launcher {
namespace {

// Both functions return only in the future program, with its socket to the supervisor.

Result<int> supervise_as_parent(const NodeTask& task, int signals, const std::function<int()>& restart) {
  const pid_t supervisor = ::getpid();
  const std::vector<ProcessInfo> lineage = own_lineage();
  std::vector<ProcessInfo> inherited = own_children().value_or(std::vector<ProcessInfo>());
  ::prctl(PR_SET_CHILD_SUBREAPER, 1);

  DQLITE_TRY_VALUE(const Forked forked, fork_with_socket());
  ::setpgid(forked.child, forked.child);  // in both processes, because either may run first
  if (forked.child == 0) {
    begin_as_child_program(supervisor);
    return forked.socket;
  }

  NodeKeeper node(task, {.pid = forked.child, .owns_group = true, .dies_with_supervisor = true});
  if (task.restarts_program) {
    // The inherited descriptors stay open, because the next run needs them.
    RestartedProgram program(forked.child, lineage, std::move(inherited), task, node, restart);
    run_supervisor_loop(program, node, signals, forked.socket);
    program.exit_like_program();
  }

  ChildProgram program(forked.child, lineage, std::move(inherited), is_main_process_of_container(lineage),
                       task.may_be_script);
  give_up_descriptors({signals, forked.socket, program.terminal_descriptor(), program.witness_descriptor()});
  run_supervisor_loop(program, node, signals, forked.socket);
  program.exit_like_program();
}

// Forks twice, because the program must not meet a child that it has not started.
Result<int> supervise_beside_service(const NodeTask& task, int signals) {
  const WatchedProgram service{.pid = ::getpid(), .owns_group = ::getsid(0) == ::getpid()};
  DQLITE_TRY_VALUE(const Forked forked, fork_with_socket());
  if (forked.child != 0) {
    await_child(forked.child);
    return forked.socket;
  }

  ::setsid();
  const pid_t supervisor = ::fork();
  if (supervisor < 0) print_problem(LOG_ERR, cannot_supervise().message());
  if (supervisor != 0) ::_exit(0);

  give_up_descriptors({signals, forked.socket});
  ServiceProgram program(service);
  NodeKeeper node(task, service);
  run_supervisor_loop(program, node, signals, forked.socket);
  ::_exit(0);
}

Result<int> fork_supervisor(const NodeTask& task, bool is_parent, const std::function<int()>& execute) {
  const BlockedSignals blocked;
  const int signals = blocked.descriptor();
  if (signals < 0) return cannot_supervise();

  const auto restart = [&] {
    blocked.restore();
    export_launcher_node(task.directory, /*expects_kill=*/true);
    return execute();
  };
  Result<int> gate =
      is_parent ? supervise_as_parent(task, signals, restart) : supervise_beside_service(task, signals);
  blocked.restore();
  return gate;
}

}  // namespace

Result<int> start_supervisor(const NodeTask& task, const std::function<Status()>& prepare,
                             const std::function<int()>& execute) {
  base::fill_standard_streams();
  warn_if_hidden_behind_shell();
  const bool is_parent = !is_started_as_service();
  DQLITE_TRY_VALUE(const int gate, fork_supervisor(task, is_parent, execute));
  DQLITE_TRY(prepare());

  send_byte(gate);
  if (receive_byte(gate) == 0) return program_not_started();

  if (task.serves) export_launcher_node(task.directory, is_parent && (task.restarts_program || task.is_tool));
  if (task.delays_statements) ::setenv(extension::kStartLockVariable, std::to_string(::getpid()).c_str(), 1);
  return execute();
}

void export_launcher_node(const std::string& directory, bool expects_kill) {
  if (codec::means_off(codec::lower_case(codec::settings_in(environ)["may_host"]))) return;

  const std::string value = expects_kill ? directory + "/" : "1";
  ::setenv(codec::variable_of(codec::kLauncherNodeSetting).c_str(), value.c_str(), 1);
}

void warn_if_hidden_behind_shell() {
  if (!is_hidden_behind_shell(own_lineage())) return;

  print_warning(
      "SIGTERM will not reach dqlite-run: this container's shell does not forward it, so a stop "
      "kills the node before its handover and its last upload to an archive; write 'exec dqlite-run ...', "
      "or CMD [\"dqlite-run\", ...] with brackets");
}

}  // namespace dqlite::launcher
