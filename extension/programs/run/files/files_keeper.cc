#include "extension/programs/run/files/files_keeper.h"

#include <fcntl.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>

#include "codec/base/io/node_files.h"
#include "codec/base/io/node_names.h"
#include "codec/fields.h"
#include "extension/programs/common/child_process.h"
#include "extension/programs/files/tree/output_files.h"
#include "extension/programs/run/files/holder_process.h"
#include "extension/programs/run/files/status_file.h"
#include "extension/programs/run/files/waiter_process.h"
#include "extension/programs/run/messages.h"
#include "extension/programs/run/supervisor/process_setup.h"

namespace dqlite::launcher::files {
namespace {

// After a failure of the holder's process, other machines get the lock first. The pause doubles with each failure in a row.
constexpr std::chrono::seconds kFirstFailurePause{1};
constexpr std::chrono::seconds kMaxFailurePause{30};

}  // namespace

Status FilesKeeper::lock_directory() {
  if (lock_.is_open()) return Status::ok();

  // The node's directory decides who may enter. Its node may run as another user, who must read the status.
  const std::string directory = task_.directory + base::kFilesStateDirectory;
  DQLITE_TRY(Directory::open(parent_prefix(directory)));
  FileInfo node{};
  if (::stat(parent_prefix(directory).c_str(), &node) != 0 ||
      (base::make_directory(directory, node.st_mode & 07777, true) != 0 && errno != EEXIST))
    return failed_to("create", directory);
  DQLITE_TRY(task_.open_state_directory());

  const std::string path = task_.state_path(base::kLauncherLockEnding);
  Descriptor file(base::create_node_file(path, O_RDWR));
  if (!file.is_open() && errno == EEXIST) file = Descriptor(base::open_file(path, O_RDWR | O_NOFOLLOW));
  if (!file.is_open()) return failed_to("open", path);

  if (!set_range_lock(file.get(), F_WRLCK, 0, 0))
    return {Code::kBusy, "another launcher on this machine keeps the files"};

  lock_ = std::move(file);
  if (task_.keeps_output_local) record_output_files(task_.directory, task_.lock);
  return Status::ok();
}

codec::FilesReadiness FilesKeeper::readiness() const {
  using Readiness = codec::FilesReadiness;
  if (!obstacle_.empty()) return Readiness::kNotReady;
  return phase_ == Phase::kWaiting && is_source_ ? Readiness::kSource : Readiness::kReady;
}

void FilesKeeper::keep_current() {
  if (phase_ != Phase::kIdle || Clock::now() < resume_at_ || !refusal_.empty()) return;
  if (const Status locked = lock_directory(); !locked.is_ok()) return become_idle(locked.message());

  spawn(Phase::kWaiting, [this](int socket) { run_waiter_process(task_, socket); });
}

void FilesKeeper::prepare(const codec::Fence& fence) {
  kill();
  lacks_last_changes_ = false;
  has_killed_program_ = false;
  is_input_check_due_ = true;
  if (const Status locked = lock_directory(); !locked.is_ok())
    return fail(locked.message(), kFirstFailurePause);

  spawn(Phase::kPreparing, [&](int socket) { run_holder_process(task_, fence, socket); });
}

// The child has a session of its own, so that a terminal's signals do not stop it. All signals stay blocked.
void FilesKeeper::spawn(Phase phase, const std::function<void(int)>& run) {
  const pid_t supervisor = ::getpid();
  const Result<Forked> forked = fork_with_socket();
  if (!forked.is_ok()) return fail(forked.status().message(), kFirstFailurePause);

  if (forked->child == 0) {
    if (const Status changed = task_.user ? become_user(*task_.user) : Status::ok(); !changed.is_ok()) {
      send_packet(forked->socket, write_fields(FilesReport{.obstacle = changed.message(), .is_fatal = true}));
      ::_exit(1);
    }

    die_with_parent(supervisor);  // a change of the user would undo this
    ::setsid();
    ::prctl(PR_SET_NAME, "dqlite-files");
    give_up_descriptors({forked->socket, lock_.get()});
    try {
      run(forked->socket);
    } catch (const std::exception& error) {
      send_packet(forked->socket, write_fields(FilesReport{false, error.what()}));
    }
    ::_exit(1);
  }

  phase_ = phase;
  wants_restart_ = false;
  pid_ = forked->child;
  socket_ = Descriptor(forked->socket);
  obstacle_ = phase == Phase::kWaiting ? kNotCompared : "";
}

void FilesKeeper::finish() {
  phase_ = Phase::kFinishing;
  lacks_last_changes_ = true;
  send_byte(socket_.get());
}

void FilesKeeper::note_restart() const {
  send_byte(socket_.get(), kProgramRestarted);
}

// The kill may have interrupted a save that SIGTERM had begun.
void FilesKeeper::note_killed_program() {
  has_killed_program_ = true;
  note_stopping_program();
}

void FilesKeeper::note_stopping_program() const {
  if (task_.open_state_directory().is_ok())
    write_program_end(task_.state_path(kNotKilledEnding), ProgramEnd::kKilled);
}

// After a failure, the changes count only if `finish` stores them.
void FilesKeeper::note_ended_program() const {
  if (has_killed_program_ || !task_.open_state_directory().is_ok()) return;
  write_program_end(task_.state_path(kNotKilledEnding), ProgramEnd::kExited);
}

void FilesKeeper::kill() {
  if (pid_ == 0) return;

  kill_child(pid_);
  become_idle(kNotCompared);
}

// Clears the list of unprotected paths, which would count again as soon as the next launcher has locked the directory.
void FilesKeeper::close() {
  kill();
  save_status("", false);
}

void FilesKeeper::become_idle(const std::string& obstacle) {
  phase_ = Phase::kIdle;
  pid_ = 0;
  socket_ = Descriptor();
  obstacle_ = obstacle;
}

void FilesKeeper::fail(const std::string& cause, Clock::duration pause) {
  const bool has_stopped_start = phase_ == Phase::kPreparing;
  print_problem(LOG_ERR, cause);
  become_idle(cause);
  resume_at_ = Clock::now() + pause;
  save_status(obstacle_, has_stopped_start);
}

void FilesKeeper::save_status(const std::string& problem, bool is_blocking) const {
  if (!lock_.is_open()) return;

  StatusFile status(task_);
  status.set_behind(true);
  status.set_problem(problem, is_blocking);
  status.save();
}

void FilesKeeper::read_reports() {
  while (socket_.is_open() && is_readable(socket_.get())) {
    FilesReport report;
    if (!read_fields(receive_packet(socket_.get()), report)) {
      socket_ = Descriptor();
      return;
    }

    obstacle_ = report.obstacle;
    is_source_ = report.is_source;
    wants_restart_ |= report.wants_restart;
    is_input_check_due_ |= report.has_replaced_input;
    if (report.is_fatal) refusal_ = report.obstacle;
    if (report.is_ready && phase_ == Phase::kFinishing) {
      phase_ = Phase::kSyncing;
      obstacle_ = kNotCompared;
      lacks_last_changes_ = false;
    }
    if (report.is_ready && phase_ == Phase::kPreparing) {
      phase_ = Phase::kPrepared;
      failure_pause_ = {};
    }
  }
}

bool FilesKeeper::handle_exit(pid_t child, int status) {
  if (pid_ == 0 || child != pid_) return false;
  if (WIFSTOPPED(status)) return true;

  read_reports();
  if (phase_ == Phase::kSyncing || !refusal_.empty()) {
    become_idle(kNotCompared);
    return true;
  }

  const bool was_killed = WIFSIGNALED(status);
  failure_pause_ = std::clamp<Clock::duration>(2 * failure_pause_, kFirstFailurePause, kMaxFailurePause);
  fail(was_killed
           ? "the process that keeps the files was killed by signal " + std::to_string(WTERMSIG(status))
           : std::string(obstacle_),
       failure_pause_);
  return true;
}

}  // namespace dqlite::launcher::files
