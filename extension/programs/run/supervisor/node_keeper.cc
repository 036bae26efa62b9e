#include "extension/programs/run/supervisor/node_keeper.h"

#include <fcntl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cstring>
#include <utility>

#include "codec/fields.h"
#include "extension/programs/common/descriptor.h"
#include "extension/programs/run/first_import.h"
#include "extension/programs/run/first_restore.h"
#include "extension/programs/run/messages.h"
#include "extension/programs/run/node_process.h"
#include "extension/programs/run/supervisor/process_setup.h"

namespace dqlite::launcher {
namespace {

std::string describe_node_exit(pid_t node, int status) {
  const std::string process = "the node process " + std::to_string(node);
  if (!WIFSIGNALED(status)) return process + " has failed";

  const int signal = WTERMSIG(status);
  return formatted("{} was killed by signal {} ({})", process, signal, ::strsignal(signal));
}

}  // namespace

NodeKeeper::NodeKeeper(NodeTask task, WatchedProgram program) : task_(std::move(task)), program_(program) {}

void NodeKeeper::start() {
  if (task_.delays_statements) take_start_lock();
  spawn({});
}

void NodeKeeper::stop() {
  is_stopping_ = true;
  if (pid_ == 0) return flush_if_needed();
  send_byte(socket_);
}

void NodeKeeper::read_reports() {
  while (is_readable(socket_)) {
    const Bytes report = receive_packet(socket_);
    if (report.empty()) return close_socket();

    may_start_program_ = true;
    if (report.front() == static_cast<uint8_t>(NodeProgress::kRunning)) running_since_ = Clock::now();
    if (report.front() == static_cast<uint8_t>(NodeProgress::kReady)) release_start_lock();
    if (report.front() == kClaimTag && std::exchange(is_claim_open_, false))
      answer_ = decode_claim_answer(report);
  }
  announce_program();
}

void NodeKeeper::set_program(pid_t program) {
  program_.pid = program;
  announce_program();
}

// Each lock request names the program. Before the node runs, any packet would end its start.
void NodeKeeper::announce_program() {
  if (task_.claims || !running_since_ || announced_program_ == program_.pid) return;

  announced_program_ = program_.pid;
  send_packet(socket_, write_fields(int32_t{program_.pid}));
}

void NodeKeeper::send_claim(const codec::LockRequest& request, std::chrono::milliseconds timeout,
                            codec::FilesReadiness files) {
  is_claim_open_ = true;
  send_packet(socket_,
              encode_claim_packet({program_.pid, static_cast<int32_t>(timeout.count()), request, files}));
}

void NodeKeeper::handle_exit(int status) {
  read_reports();
  close_socket();
  const std::string failure = describe_node_exit(std::exchange(pid_, 0), status);
  const bool was_killed = WIFSIGNALED(status);
  if (std::exchange(is_claim_open_, false)) answer_ = codec::LockAnswer{{Code::kUnknown, failure}};

  if (is_stopping_) {
    if (was_killed) print_problem(LOG_ERR, failure + " during its shutdown");
    if (was_killed || !running_since_) flush_if_needed();
  } else if (was_killed || may_start_program_) {
    restart(failure);
  } else {
    has_failed_ = true;
  }
}

// The pause passes in the new process, so that there is always a process that notices the death of the supervisor.
void NodeKeeper::spawn(std::chrono::milliseconds pause) {
  running_since_.reset();
  const Result<Forked> forked = fork_with_socket();
  if (!forked.is_ok()) {
    print_problem(LOG_ERR, forked.status().message());
    has_failed_ = true;
    return;
  }

  if (forked->child == 0) run_node_child(task_, program_, forked->socket, pause);
  pid_ = forked->child;
  announced_program_ = program_.pid;
  socket_ = forked->socket;
}

void NodeKeeper::restart(const std::string& failure) {
  const Clock::time_point now = Clock::now();
  const auto pause = restarts_.after_failure(now - running_since_.value_or(now));
  if (!pause) {
    print_problem(LOG_ERR, failure + " after " + std::to_string(RestartPolicy::kMaxRestarts) + " restarts");
    has_failed_ = true;
    return;
  }

  print_problem(LOG_ERR, failure + "; restarting it");
  if (may_start_program_) {
    note_archive_compared(task_.directory);
    note_import_done();
  }
  spawn(*pause);
}

// No node process has made the last upload, so another process does, once.
void NodeKeeper::flush_if_needed() {
  if (!may_start_program_ || std::exchange(has_retried_flush_, true)) return;

  task_.serves = false;
  spawn({});
  send_byte(socket_);
}

// Each launcher on a machine locks its own byte. After a failure, writes keep their timeouts.
void NodeKeeper::take_start_lock() {
  start_lock_ = ::open(task_.directory.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
  if (start_lock_ >= 0) set_range_lock(start_lock_, F_RDLCK, static_cast<uint64_t>(program_.pid), 1);
}

void NodeKeeper::release_start_lock() {
  if (start_lock_ >= 0) ::close(std::exchange(start_lock_, -1));
}

void NodeKeeper::close_socket() {
  if (socket_ >= 0) ::close(std::exchange(socket_, -1));
}

}  // namespace dqlite::launcher
