#include "extension/programs/run/single/single_program.h"

#include <sys/timerfd.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <ctime>
#include <utility>

#include "codec/base/io/node_names.h"
#include "codec/base/random.h"
#include "extension/archive/settings/utc_time.h"
#include "extension/programs/run/files/status_file.h"
#include "extension/programs/run/messages.h"
#include "extension/programs/run/single/relay_port.h"
#include "extension/programs/run/supervisor/process_setup.h"
#include "extension/programs/run/supervisor/service_program.h"
#include "extension/programs/run/tool/tool_place.h"
#include "extension/programs/run/tool/tool_reads.h"

namespace dqlite::launcher {
namespace {

using FilesPhase = files::FilesKeeper::Phase;

// The interval at which the supervisor checks what no descriptor reports.
constexpr std::chrono::milliseconds kShortWait{100};
// If this were longer, each switchover would take longer.
constexpr std::chrono::milliseconds kSettleCheckInterval{5};
static_assert(codec::kIdleClaimInterval < std::chrono::seconds(1), "next_wait() sets only nanoseconds");

// Without --stop-timeout, forwarded connections get this long from the start of an exit. The rest of the ten seconds of `docker stop` is
// for the node.
constexpr std::chrono::seconds kDefaultDrainTime{6};
// They get at least this long after the end of the program.
constexpr std::chrono::seconds kShortestDrainTime{2};
// A service manager may kill the launcher after the same time as --stop-timeout.
constexpr std::chrono::seconds kDrainMargin{1};

constexpr const char* kLastChangesMissing =
    "the last changes of the files may not be stored; this machine will keep them, in place or in dqlite-node/files-aside";

}  // namespace

SingleProgram::SingleProgram(SingleOptions options, const NodeTask& task,
                             const std::optional<files::FilesTask>& files, NodeKeeper& node,
                             ServiceCommand& command, Execute execute)
    : options_(std::move(options)),
      node_(node),
      command_(command),
      directory_(task.directory),
      may_be_script_(task.may_be_script),
      execute_(std::move(execute)),
      forwarder_(options_.forward, task.directory,
                 files ? files->state_path(base::kBarrierSocketEnding) : ""),
      inputs_(files ? files->inputs : UnitInputs()),
      report_(options_.name),
      timer_(::timerfd_create(CLOCK_BOOTTIME, TFD_CLOEXEC)),
      tool_waits_until_(Clock::now() + kToolWaitTime) {
  if (files) files_.emplace(*files);
  if (options_.imports_late) import_.emplace(task);
  if (task.restarts_program) restarts_.emplace(task.directory);
  begin_claim();
}

// --- inputs ---

void SingleProgram::handle_signal(const signalfd_siginfo& signal) {
  const int number = static_cast<int>(signal.ssi_signo);
  if (child_) {
    if (delayed_signal_ && number != SIGCHLD) pass_stop_on();  // so that the signals keep their order
    if (!asks_launcher_to_stop(signal)) return child_->handle_signal(signal);

    begin_exit();
    if (number != SIGTERM && number != SIGINT) return child_->handle_signal(signal);

    claimant_->program_stopping(boot_time());
    forwarder_.begin_program_stop();
    delayed_signal_ = signal;
    return maybe_pass_stop_on();
  }

  if (number == SIGTSTP) {
    ::raise(SIGTSTP);
    return deliver_pending(SIGTSTP);
  }
  if (number == SIGINT && lifecycle_.must_exit()) forwarder_.end_drain();
  if (!asks_launcher_to_stop(signal) || lifecycle_.must_exit()) return;

  // An exit status of 0 would tell a script that the program has run.
  exit_status_ = number;  // the wait status of a process that this signal has killed
  begin_exit();
}

void SingleProgram::handle_child(pid_t child, int status) {
  if (!WIFSTOPPED(status) && forwarder_.handle_exit(child, status)) return;
  if (files_ && files_->handle_exit(child, status)) return;
  if (import_ && import_->handle_exit(child, status)) return;
  if (!child_) return;

  // After a pause of this process, the program may have exited because it was fenced.
  handle_decision(claimant_->advance(boot_time()));
  if (child == child_->pid()) pass_stop_on();  // because its other processes then get the same signal
  child_->handle_child(child, status);
  if (child != child_->pid() || WIFSTOPPED(status)) return;

  exit_status_ = status;
  is_restart_due_ = may_restart_program() && restarts_->admit(status);
  if (is_restart_due_) return;

  if (!claimant_->has_ended_program()) handle(Event::kStop);
  claimant_->program_exited(status == 0, boot_time());
}

void SingleProgram::handle_answer(const codec::LockAnswer& answer) {
  if (is_waiting() && failure_class(answer.status.code()) == FailureClass::kCaller)
    fail(answer.status.message());
  if (options_.is_tool && is_waiting()) {
    last_answer_ = answer;
    if (const Status here = check_not_held_elsewhere(answer); !here.is_ok()) fail(here.message());
  }

  const uint64_t claim = claimant_->fence().claim;
  if (answer.status.is_ok()) own_address_ = answer.own_address;
  report_.note_answer(answer);
  handle_decision(claimant_->handle_answer(answer, boot_time()));
  report_.report_service(claimant_->service().report());

  if (is_waiting()) report_.report_wait(answer, claim, files_ ? files_->obstacle() : "");
  if (is_waiting() && answer.status.is_ok()) successor_check_.follow(answer, Clock::now());
  if (is_waiting() && files_ && answer.status.is_ok()) files_->keep_current();
  if (answer.status.is_ok()) forwarder_.follow(answer, claim, is_waiting());

  // While no other machine runs the program, this one may have changes that only its own takeover would publish.
  const bool is_spare = answer.status.is_ok() && is_waiting() && answer.lock.is_running;
  if (is_spare && files_ && files_->take_input_check()) maybe_restart_unit();
}

void SingleProgram::handle_decision(Claimant::Action decision) {
  switch (decision) {
    case Claimant::Action::kNone:
      return;
    case Claimant::Action::kStartProgram:
      successor_check_.note_start();
      return handle(Event::kGranted);
    case Claimant::Action::kTerminateProgram:
      if (claimant_->service().must_replace()) {
        report_.report_replacement();
      } else {
        report_.report_stop(claimant_->state() == Claimant::State::kSwitching);
      }
      return handle(Event::kTerminate);
    case Claimant::Action::kKillProgram:
      return handle(Event::kKill);
  }
}

void SingleProgram::handle_files_reports() {
  files_->read_reports();
  if (!files_->refusal().empty()) fail(files_->refusal());

  const FilesPhase files = files_->phase();
  if (files == FilesPhase::kPrepared && lifecycle_.phase() == Phase::kPreparing) maybe_restart_unit();
  if (files == FilesPhase::kPrepared) handle(Event::kFilesCompared);
  if (files == FilesPhase::kSyncing) handle(Event::kFilesFlushed);
  if (files == FilesPhase::kIdle && lifecycle_.phase() == Phase::kPreparing) claimant_->launcher_failed();
  if (files == FilesPhase::kIdle) handle(Event::kFilesStopped);

  // The Claimant orders no second kill, which would end the flush after a stop that has timed out.
  if (files == FilesPhase::kFinishing && !claimant_->may_store(boot_time())) handle(Event::kKill);

  if (child_ && files_->wants_restart() && claimant_->restart(boot_time()) != Claimant::Action::kNone) {
    print_problem(LOG_INFO, "stopping the program to put the chosen files in place");
    handle(Event::kTerminate);
  }
}

void SingleProgram::advance_import() {
  if (lifecycle_.phase() == Phase::kRunning) {
    if (const Status possible = import_->advance(); !possible.is_ok()) fail(possible.message());
  }

  if (!import_->is_finishing()) return handle(Event::kFilesFlushed);
  if (!claimant_->may_store(boot_time())) handle(Event::kKill);
}

// The next run keeps the lock and the fence. If the run is ending anyway, the launcher exits or waits for the lock again.
bool SingleProgram::may_restart_program() const {
  return restarts_ && lifecycle_.phase() == Phase::kRunning &&
         claimant_->state() == Claimant::State::kRunning;
}

void SingleProgram::handle_program_end() {
  // The exit ends a container or a service, and so the program. An orderly exit would release the lock before that.
  if (child_->is_out_of_reach()) ::_exit(1);

  pass_stop_on();
  stop_passed_at_.reset();
  child_.reset();
  watch_.reset();
  if (run_) run_->remove();
  run_.reset();
  runtime_directories_.end_run();
  node_.set_program(0);
  forwarder_.end_run();
  if (options_.is_tool && claimant_->has_ended_program()) fail(run_ended_before_tool().message());

  if (std::exchange(is_restart_due_, false) && may_restart_program()) {
    if (files_) files_->note_restart();
    return start_program();
  }
  if (files_) files_->note_ended_program();

  const bool has_changes =
      files_ ? files_->phase() == FilesPhase::kPrepared : import_ && import_->is_pending();
  const bool may_flush = has_changes && claimant_->may_store(boot_time());

  // The program may have succeeded before its other processes were killed. An exit status of 0 would say that its files are safe.
  if (files_ && !may_flush && lifecycle_.must_exit() && exit_status_ == 0) fail(kLastChangesMissing);
  handle(may_flush ? Event::kFlushDue : Event::kProgramEnded);
}

void SingleProgram::end_as_failed() {
  fail((child_ ? node_not_restarted() : program_not_started()).message());
}

void SingleProgram::fail(const std::string& message) {
  if (std::exchange(has_failed_, true)) return;

  print_problem(LOG_ERR, message);
  claimant_->launcher_failed();
  if (child_) child_->end_as_failed();
  begin_exit();
}

Clock::duration SingleProgram::drain_time() const {
  return options_.stop_timeout ? *options_.stop_timeout - kDrainMargin : kDefaultDrainTime;
}

void SingleProgram::begin_exit() {
  // The program may have survived an earlier signal.
  if (!drain_until_ || Clock::now() > drain_until_) drain_until_ = Clock::now() + drain_time();

  command_.withdraw();
  claimant_->program_may_stop(boot_time());
  handle(Event::kStop);
}

// The cluster sees an ordinary stop, which counts as no failed run.
void SingleProgram::maybe_restart_unit() {
  if (lifecycle_.must_exit() || !inputs_.announce_restart()) return;

  restarts_unit_ = true;
  begin_exit();
}

void SingleProgram::limit_wait_of_tool() {
  if (files_ && files_->is_comparing() && last_answer_.status.is_ok())
    tool_waits_until_ = Clock::now() + kToolWaitTime;
  if (Clock::now() >= tool_waits_until_)
    fail(tool_wait_failure(last_answer_, files_ ? files_->obstacle() : "").message());
}

// A lock that expires and a program that hangs leave no time to wait. Most of --stop-timeout is left to the program.
void SingleProgram::maybe_pass_stop_on() {
  if (!has_delayed_stop()) return;

  const Claimant::State state = claimant_->state();
  const bool has_time = state == Claimant::State::kRunning || state == Claimant::State::kSwitching;
  const Clock::duration limit = options_.stop_timeout ? *options_.stop_timeout / 4 : kSettleTime;
  if (!has_time || claimant_->service().must_replace() || forwarder_.has_settled(limit)) pass_stop_on();
}

void SingleProgram::pass_stop_on() {
  if (has_delayed_stop() && !stop_passed_at_) stop_passed_at_ = Clock::now();
  if (has_delayed_stop() && run_) run_->end();
  if (has_delayed_stop() && files_) files_->note_stopping_program();

  if (const auto signal = std::exchange(delayed_signal_, std::nullopt)) child_->handle_signal(*signal);
  if (!std::exchange(is_termination_delayed_, false)) return;

  child_->terminate();
  // A program may have failed its check because it is stopped, and could then not handle the signal.
  if (options_.health_check) child_->resume();
}

// --- each turn of the loop ---

bool SingleProgram::has_ended(pid_t node) {
  if (const Status announced = command_.announce(); !announced.is_ok()) fail(announced.message());
  handle_decision(claimant_->advance(boot_time()));
  if (watch_ && claimant_->state() == Claimant::State::kRunning) watch_->advance(*claimant_, boot_time());
  if (const std::optional<codec::LockAnswer> answer = node_.take_answer()) handle_answer(*answer);
  if (node_.has_failed()) end_as_failed();
  if (options_.is_tool && is_waiting()) limit_wait_of_tool();
  maybe_pass_stop_on();
  if (child_ && child_->has_ended_except({node, forwarder_.relay(), storing_process()})) handle_program_end();
  if (options_.is_tool && child_ && child_->has_exited() && exit_status_ == 0) warn_of_tool_leftovers();
  if (files_) handle_files_reports();
  if (import_) advance_import();

  // The ports are closed first, because the last release must list the connections that this returns.
  if (lifecycle_.phase() == Phase::kLastRelease) close_ports();
  if (claimant_->state() == Claimant::State::kDone) handle(Event::kReleased);
  if (lifecycle_.phase() == Phase::kDraining) return finish_exit();

  send_request();
  return false;
}

void SingleProgram::close_ports() {
  // After a crash of the program, its restart on this machine is more urgent than slow clients.
  const Deadline now = Clock::now();
  const Clock::duration time =
      exit_status_ == 0 ? drain_time() : std::min<Clock::duration>(drain_time(), kDefaultDrainTime);
  forwarder_.stop(std::max(drain_until_.value_or(now + time), now + kShortestDrainTime));

  if (!forwarder_.returned().empty()) handle(Event::kConnectionsReturned);
}

// The lock is free by now, so the successor does not wait for this.
bool SingleProgram::finish_exit() {
  if (is_syncing_files()) return false;
  if (files_) files_->close();
  files_.reset();
  return forwarder_.has_drained();
}

void SingleProgram::send_request() {
  if (!node_.takes_claim()) return;

  claimant_->note_forwarder(forwarder_.listens());
  std::optional<codec::LockRequest> request = claimant_->take_request(boot_time());
  if (!request) return;

  request->unix_time_ms = static_cast<uint64_t>(extension::archive::utc_now().time_since_epoch().count());
  request->forward = forwarder_.program_address();
  request->forward_problem = forwarder_.problem();
  request->returned = forwarder_.returned();
  request->details.obstacle =
      forwarder_.listens() ? successor_check_.obstacle() : "its forwarder " + forwarder_.listen_problem();
  request->details.waits = long_waits();

  using Readiness = codec::FilesReadiness;
  Readiness files = files_ ? files_->readiness() : Readiness::kUnused;
  // This machine may have the only copy of a held-back file, so it should get the lock again after an outage.
  const bool waits_again = files_ && lifecycle_.phase() == Phase::kReleasing;
  if (waits_again && (claimant_->has_lost_contact() || files_->wants_restart()))
    files = Readiness::kReturning;

  node_.send_claim(*request, claimant_->request_timeout(), files);
  handle(Event::kRequestSent);
}

// Returns the text for `status`, which is empty if nothing has waited for long.
std::string SingleProgram::long_waits() const {
  const Clock::duration stopping = stop_passed_at_ ? Clock::now() - *stop_passed_at_ : Clock::duration();
  if (stopping < kLongWait) return forwarder_.waits();

  std::string text =
      formatted("{} waits, because the program has not exited for {} s; {} 'dqlite-ctl switchover --force'",
                claimant_->state() == Claimant::State::kSwitching ? "the switchover" : "the stop",
                stopping / std::chrono::seconds(1),
                options_.stop_timeout ? "it is killed after --stop-timeout, or by" : "to kill it, run");
  if (!forwarder_.waits().empty()) text += "; " + forwarder_.waits();
  return text;
}

// --- actions ---

void SingleProgram::handle(Event event) {
  using enum Lifecycle::Action;
  switch (lifecycle_.handle(event)) {
    case kNone:
      return;
    case kNotifyReady:
      return notify_service_manager("READY=1");
    case kPrepare:
      forwarder_.yield_port();
      if (import_) import_->begin_run();
      if (!files_) return handle(Event::kFilesCompared);
      return files_->prepare(claimant_->fence());
    case kStartProgram:
      return start_program();
    case kTerminateProgram:
      forwarder_.begin_program_stop();
      is_termination_delayed_ = true;
      return maybe_pass_stop_on();
    case kKillProgram:
      child_->kill();
      if (files_) files_->note_killed_program();
      if (child_->is_out_of_reach()) return;
      return report_.report_kill(claimant_->was_overdue());
    case kAbandonRun:
      // This action repeats until the program has ended, but the Claimant orders only one kill.
      if (claimant_->abandon(boot_time()) != Claimant::Action::kKillProgram) return;
      files_->note_killed_program();
      child_->kill();
      if (child_->is_out_of_reach()) return;
      return print_problem(LOG_WARNING, "killed the program: its files can no longer be stored");
    case kFlush:
      return files_ ? files_->finish() : import_->finish();
    case kEndRun:
      return end_run();
    case kWithdraw:
      return claimant_->withdraw(boot_time());
    case kClaimAgain:
      return begin_claim();
    case kReleaseAgain:
      // A Claimant sends nothing after its release, so another release needs a new claim.
      begin_claim();
      return claimant_->withdraw(boot_time());
  }
}

void SingleProgram::begin_claim() {
  const Result<uint64_t> claim = base::random_number();
  const auto limits = options_.health_check ? std::optional(options_.health_limits) : std::nullopt;
  ServiceRecord service = claimant_ ? claimant_->service().for_next_claim()
                                    : ServiceRecord(limits, !options_.forward.empty(), 0, options_.is_unit);
  claimant_.emplace(codec::LockRequest{.name = options_.name,
                                       .fence = {0, claim.is_ok() ? *claim : 0},
                                       .takeover_ms = options_.takeover_ms,
                                       .details = {.is_tool = options_.is_tool}},
                    boot_time(), options_.stop_timeout, std::move(service));
  if (!claim.is_ok()) fail(claim.status().message());
}

void SingleProgram::start_program() {
  if (!options_.is_tool) report_.report_start(claimant_->fence().epoch);
  if (restarts_) restarts_->begin_run();
  runtime_directories_.begin_run();
  tool_began_ns_ = files::file_clock_ns();

  const std::vector<ProcessInfo> lineage = own_lineage();
  std::vector<ProcessInfo> inherited = own_children().value_or(std::vector<ProcessInfo>());

  // This process may have been paused since the renewal.
  const bool has_lock = claimant_->advance(boot_time()) == Claimant::Action::kNone;
  const pid_t child = has_lock ? fork_program([this] { return execute_(claimant_->fence()); }) : -1;
  if (child < 0) {
    if (has_lock) fail(cannot_supervise().message());
    return handle(Event::kProgramEnded);
  }

  child_.emplace(child, lineage, std::move(inherited), true, may_be_script_);
  node_.set_program(child);
  claimant_->program_started(boot_time());
  watch_.emplace(options_, own_address_, boot_time());
  // A unit's run is announced when its start has ended. Nothing may start with a tool.
  if (!options_.is_unit && !options_.is_tool) announce_run();
}

void SingleProgram::announce_run() {
  Result<ActiveRun> run =
      ActiveRun::announce({directory_, options_.name, claimant_->fence(), files_.has_value()});
  if (run.is_ok()) run_.emplace(std::move(*run));
  if (!run.is_ok())
    print_warning(run.status().in("'dqlite-ctl run' will not work during this run").message());
}

void SingleProgram::end_run() {
  if (files_ && files_->lacks_last_changes()) {
    print_problem(LOG_ERR, kLastChangesMissing);
    if (lifecycle_.must_exit()) has_failed_ = true;
  }
  if (const Status imported = import_ ? import_->end_run() : Status::ok(); !imported.is_ok()) {
    print_problem(LOG_ERR, imported.message());
    if (lifecycle_.must_exit()) has_failed_ = true;
  }
  // The process of the files may have exited already, so its phase does not show that it has stored the changes.
  const bool has_stored_run = files_ && tool_began_ns_ != 0 && !files_->lacks_last_changes();
  if (options_.is_tool && has_stored_run) {
    const Status stored = files::check_tool_changes(files_->task(), tool_began_ns_);
    if (!stored.is_ok()) print_problem(LOG_ERR, stored.message());
    has_failed_ |= !stored.is_ok();
  }
  if (options_.is_tool && exit_status_ == 0 && report_refused_reads()) has_failed_ = true;

  // After a complete flush, the process of the files still syncs them and records a clean stop. It then exits by itself.
  if (files_ && !is_syncing_files()) files_->kill();
  claimant_->program_ended(boot_time());
}

bool SingleProgram::is_syncing_files() const {
  return files_ && files_->phase() == FilesPhase::kSyncing;
}

// Returns the child process that stores the files or imports the database, or 0.
pid_t SingleProgram::storing_process() const {
  if (files_) return files_->pid();
  return import_ ? import_->pid() : 0;
}

Program::Wait SingleProgram::next_wait() const {
  const Deadline now = boot_time();
  const Deadline next = claimant_->next_deadline();

  // A request that is overdue waits for the node, whose report ends the wait.
  const bool awaits_node = next <= now && !node_.takes_claim();
  const bool is_ending = child_ && child_->next_wait().timeout_ms >= 0;
  std::chrono::milliseconds wait =
      awaits_node || is_ending || timer_ < 0 ? kShortWait : codec::kIdleClaimInterval;
  if (!awaits_node)
    wait =
        std::clamp(std::chrono::ceil<std::chrono::milliseconds>(std::min(next, now + wait) - now), {}, wait);

  if (watch_ && claimant_->state() == Claimant::State::kRunning) {
    const Deadline check_at = std::clamp(watch_->next_deadline(now), now, now + wait);
    wait = std::chrono::ceil<std::chrono::milliseconds>(check_at - now);
  }

  if (has_delayed_stop()) wait = std::min(wait, kSettleCheckInterval);

  // poll() does not count the time of a suspend, but the timer does.
  const itimerspec expiry{{}, {0, std::chrono::nanoseconds(wait).count()}};
  ::timerfd_settime(timer_, 0, &expiry, nullptr);
  return {timer_, static_cast<int>(wait.count()), files_ ? files_->descriptor() : -1};
}

void SingleProgram::exit_like_program() const {
  if (has_failed_) ::_exit(1);
  if (restarts_unit_) inputs_.exit_for_restart();
  exit_like(exit_status_);
}

}  // namespace dqlite::launcher
