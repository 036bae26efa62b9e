#include "extension/programs/run/supervisor/node_child.h"

#include <unistd.h>

#include <cstdlib>
#include <functional>
#include <thread>
#include <utility>

#include "codec/fields.h"
#include "extension/programs/run/messages.h"
#include "extension/programs/run/node_process.h"
#include "extension/programs/run/supervisor/claim_relay.h"
#include "extension/programs/run/supervisor/process_setup.h"
#include "extension/programs/run/supervisor/program_signals.h"
#include "extension/programs/run/supervisor/service_program.h"

namespace dqlite::launcher {
namespace {

// Called when the supervisor has been killed, or has given up. Calls `hold_lock` repeatedly while the program cannot be killed.
void outlast_program(
    WatchedProgram program, const std::function<void()>& hold_lock = [] {}) {
  if (program.pid == 0) return;

  ServiceProgram orphan(program);
  if (!program.dies_with_supervisor)
    print_warning("the node is no longer supervised: its supervisor was killed; restart the service");

  for (bool has_warned = false; program.dies_with_supervisor;) {
    const Status killed = send_signal(-program.pid, SIGKILL);
    if (killed.is_ok()) break;

    if (!std::exchange(has_warned, true))
      print_warning("the node runs until you end the program: " + killed.message());
    hold_lock();
    std::this_thread::sleep_for(codec::kClaimInterval);
  }

  while (!orphan.has_ended(::getpid())) {
    const Program::Wait wait = orphan.next_wait();
    is_readable(wait.descriptor, wait.timeout_ms);
  }
}

void wait_for_end_of_program(WatchedProgram program, int socket) {
  for (Bytes packet = receive_packet(socket); !packet.empty(); packet = receive_packet(socket)) {
    int32_t restarted = 0;
    if (!read_fields(packet, restarted)) return;
    program.pid = restarted;
  }
  outlast_program(program);
}

// The supervisor gives up its release if the request before it stays open for too long. The node must still remember it.
void note_release(ClaimRelay& relay, std::optional<ClaimPacket> last) {
  if (!last || last->request.action == codec::LockRequest::Action::kRelease) return;

  last->request.action = codec::LockRequest::Action::kRelease;
  last->timeout_ms = 1;
  (void)relay.ask(*last);
}

// If the supervisor is killed, the lock is released in its place, so that the successor need not wait for the expiry.
void relay_claims(const NodeTask& task, WatchedProgram program, int socket) {
  ClaimRelay relay(task.directory, task.database);
  std::optional<ClaimPacket> last;
  for (Bytes packet = receive_packet(socket); !packet.empty(); packet = receive_packet(socket)) {
    const std::optional<ClaimPacket> claim = decode_claim_packet(packet);
    if (!claim) return note_release(relay, last);

    last = claim;
    program.pid = last->program;
    send_packet(socket, relay.ask(*last));
  }

  if (!last) return;

  // If the lock expired, another machine would start a second instance. Once it is lost, a further claim could win it back.
  bool has_lock = true;
  outlast_program(program, [&] {
    if (!has_lock) return;

    const codec::LockAnswer answer = decode_claim_answer(relay.ask(*last));
    has_lock = !answer.status.is_ok() || answer.lock.fence == last->request.fence;
  });

  last->request.action = codec::LockRequest::Action::kRelease;
  last->request.details.ending = codec::LauncherDetails::Ending::kKilled;
  (void)relay.ask(*last);
}

void report_progress(int socket, NodeProgress progress) {
  send_byte(socket, static_cast<char>(progress));
}

void serve_beside(const NodeTask& task, WatchedProgram program, int socket, std::chrono::milliseconds pause) {
  if (!is_readable(socket, static_cast<int>(pause.count()))) {
    const auto run = task.claims ? run_node_for_claims : run_node_beside_program;
    const Status served =
        run(task.database, task.extension, socket, std::bind_front(report_progress, socket));
    if (!served.is_ok()) return print_problem(LOG_ERR, served.message());
  }
  if (task.claims) return relay_claims(task, program, socket);
  wait_for_end_of_program(program, socket);
}

}  // namespace

void run_node_child(const NodeTask& task, WatchedProgram program, int socket,
                    std::chrono::milliseconds pause) {
  ::setsid();
  give_up_descriptors({socket});
  raise_descriptor_limit();
  // All other signals stay blocked, as in the supervisor.
  const sigset_t crashes = signal_set({SIGABRT, SIGBUS, SIGFPE, SIGILL, SIGSEGV});
  ::sigprocmask(SIG_UNBLOCK, &crashes, nullptr);

  if (task.serves) {
    serve_beside(task, program, socket, pause);
  } else {
    report_progress(socket, NodeProgress::kRunning);
    wait_for_end_of_program(program, socket);
    flush_archive(task.directory, task.extension);
  }
  // The status is always 0, because process 1 may reap this process and mistake it for its own worker.
  std::exit(0);
}

}  // namespace dqlite::launcher
