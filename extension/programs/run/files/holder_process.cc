#include "extension/programs/run/files/holder_process.h"

#include <fcntl.h>
#include <poll.h>
#include <unistd.h>

#include <algorithm>
#include <array>

#include "codec/base/io/node_names.h"
#include "codec/base/io/small_file.h"
#include "codec/base/system/large_blocks.h"
#include "codec/base/text/amount_text.h"
#include "codec/base/text/lists.h"
#include "codec/base/text/quoting.h"
#include "codec/fields.h"
#include "codec/unprotected_path_text.h"
#include "extension/programs/common/process_status.h"
#include "extension/programs/files/holder/barrier_server.h"
#include "extension/programs/files/holder/program_files.h"
#include "extension/programs/files/holder/recorder.h"
#include "extension/programs/files/local/aside_files.h"
#include "extension/programs/files/local/attribute_check.h"
#include "extension/programs/files/local/shared_storage.h"
#include "extension/programs/files/local/state_file.h"
#include "extension/programs/files/local/write_check.h"
#include "extension/programs/files/tree/mounts.h"
#include "extension/programs/files/tree/owners.h"
#include "extension/programs/run/files/status_file.h"
#include "extension/programs/run/files/unreached_database.h"
#include "extension/programs/run/messages.h"
#include "extension/programs/run/supervisor/process_setup.h"

namespace dqlite::launcher::files {
namespace {

using std::chrono::milliseconds;

// Changes that nobody waits for are gathered for this long.
constexpr milliseconds kFlushDelay{50};
// A flush of files that keep changing is interrupted after this time, to accept further requests.
constexpr milliseconds kFlushSlice{500};
// A request fails if a temporary obstacle lasts this long.
constexpr std::chrono::seconds kBarrierTimeout{10};
// A problem that no request meets is reported after this time.
constexpr std::chrono::seconds kProblemDelay{2};
constexpr std::chrono::seconds kCheckInterval{1};
constexpr std::chrono::seconds kReviewInterval{10};
// The status names a flush that has taken this long.
constexpr std::chrono::seconds kLongFlushTime{2};
// Looking for mapped files takes at most this part of the time.
constexpr int kMappingTimeShare = 100;
// Programs map their existing files while they start, which causes no event. So every barrier looks for mappings for this long.
constexpr std::chrono::minutes kStartupTime{1};
// Deleting the files that were kept delays a barrier by at most this time.
constexpr milliseconds kExpirySlice{10};
// A program gets this long to create a database that is to be stored page by page.
constexpr std::chrono::seconds kCreationTime{10};
// Each process is hidden for a moment between a change of its user and exec(), and another may have just exited.
constexpr milliseconds kHiddenProcessTime{500};
constexpr size_t kMaxNamedPaths = 3;
constexpr const char* kOwnersEnding = ".owners";

bool is_temporary(const Status& failure) {
  return failure.code() == Code::kBusy || failure.code() == Code::kTimeout;
}

std::string rollback_journal_text(const std::string& path) {
  return formatted(
      "{} has a rollback journal, so all of it is read at each commit, which delays responses by about half "
      "a second for each GB; convert it once on the active machine, with: sqlite3 {} 'PRAGMA journal_mode = "
      "WAL'",
      path, base::shell_word(path));
}

std::string hidden_process_text(pid_t process) {
  return "cannot see which files process " + std::to_string(process) +
         " of the program has mapped, so a failover may lose its writes through mmap(): the "
         "kernel hides that process; give dqlite-run CAP_SYS_PTRACE, or change the user before the program starts";
}

// /proc may belong to an outer PID namespace.
pid_t parent_in_proc() {
  const std::optional<ProcessStatus> self = read_process_status("self");
  return self ? self->parent : ::getppid();
}

std::string long_flush_text(const Tree& tree, const std::string& key, Clock::duration time) {
  const std::optional<Tree::Found> found = tree.find(key);
  const std::string size =
      found ? " (" + base::amount_text(static_cast<uint64_t>(found->info.st_size)) + ")" : "";
  return formatted(
      "responses and COMMITs wait, because storing the changes has taken {} s so far, and is now at {}{}",
      time / std::chrono::seconds(1), tree.path_of(key), size);
}

class Holder {
 public:
  Holder(const FilesTask& task, int supervisor, Session& session, StoreWriter& writer, ChangeWatch& watch,
         BarrierServer& barrier)
      : task_(task),
        supervisor_(supervisor),
        session_(session),
        writer_(writer),
        watch_(watch),
        barrier_(barrier),
        recorder_(session.tree(), session.store(), writer, watch, session.applied()),
        unreached_(task, session),
        status_(task),
        aside_summary_(task.directory),
        deleted_(task.deleted_files()) {
    recorder_.use_pages({.program_database = session.program_database_key(),
                         .enable = [&session] { return session.enable_pages(); },
                         .is_for_node = std::bind_front(&Session::is_for_node, &session)});
  }

  // Without a `plan`, this machine's files replace the stored ones.
  Status prepare(const std::optional<Plan>& plan) {
    saved_owners_ =
        base::read_small_file(task_.state_path(kOwnersEnding),
                              {.most_bytes = 1 << 20, .must_be_regular = true, .follows_link = false})
            .bytes;
    watch_owners(saved_owners_);

    DQLITE_TRY(plan ? recorder_.begin(plan->kept, plan->unverified) : recorder_.begin_with_own_files());
    DQLITE_TRY(recorder_.erase_secrets());
    DQLITE_TRY(unreached_.load());
    DQLITE_TRY(flush_with_retries());
    DQLITE_TRY(session_.list_paged_databases());
    DQLITE_TRY_VALUE(const std::string unsupported,
                     find_unsupported_attributes(session_.tree(), session_.store()));
    if (!unsupported.empty()) print_warning(unsupported);

    session_.forget_choice();
    mark_start();
    overflows_ = watch_.overflows();  // a large update causes one
    mounts_of_tree_ = mounts_of(session_.tree());
    database_due_at_ = Clock::now() + kCreationTime;
    startup_ends_at_ = Clock::now() + kStartupTime;
    return Status::ok();
  }

  // Returns when the program has ended, or must end.
  Status run() {
    for (;;) {
      barrier_.set_state(is_idle() ? base::BarrierState::kIdle : base::BarrierState::kBusy);
      std::array<pollfd, 4> watched{pollfd{supervisor_, POLLIN, 0}, pollfd{watch_.descriptor(), POLLIN, 0},
                                    pollfd{barrier_.descriptor(), POLLIN, 0},
                                    pollfd{mounts_.get(), POLLPRI, 0}};
      ::poll(watched.data(), watched.size(), static_cast<int>(wait_time().count()));
      if (watched[0].revents != 0) {
        if (receive_byte(supervisor_) != kProgramRestarted) return finish();
        startup_ends_at_ = Clock::now() + kStartupTime;
      }

      if (watched[1].revents != 0 || watched[3].revents != 0) barrier_.set_state(base::BarrierState::kBusy);
      if (watched[3].revents != 0) DQLITE_TRY(session_.tree().check_mounts());
      if (watched[1].revents != 0) recorder_.notice_changes();
      if (watched[2].revents != 0) barrier_.accept_requests();

      Status outcome = step();
      if (outcome.code() == Code::kPoisoned) return outcome;
    }
  }

 private:
  // After a failure, only a clean stop makes later changes count. That stop warns if it fails for the same cause.
  void mark_start() {
    if (recorder_.mark_start(session_.details().lineage).is_ok())
      write_program_end(task_.state_path(kNotKilledEnding), ProgramEnd::kUnseen);
  }

  // After a failure, the next check retries.
  void save_changed_owners() {
    Bytes record = record_changed_owners();
    if (record != saved_owners_ &&
        replace_state_file(task_.directory, task_.lock, kOwnersEnding, record).is_ok())
      saved_owners_ = std::move(record);
  }

  // Files are put back only while the program is stopped. After a failure, the next check retries.
  void check_order() {
    const Result<bool> has_other_order = session_.refresh_order();
    if (has_other_order.is_ok() && session_.has_order())
      send_packet(supervisor_, write_fields(FilesReport{.wants_restart = true}));
  }

  [[nodiscard]] bool is_idle() const {
    return !recorder_.has_changes() && !recorder_.needs_polling() && !unreached_.needs_polling() &&
           Clock::now() >= startup_ends_at_;
  }

  [[nodiscard]] milliseconds wait_time() const {
    Deadline next = std::min(check_at_, flush_at_);
    if (flush_at_ == Deadline::max() && has_background_work_) next = Clock::now();
    return std::max(std::chrono::ceil<milliseconds>(next - Clock::now()), milliseconds(0));
  }

  Status step() {
    const Deadline now = Clock::now();
    if (now >= check_at_) DQLITE_TRY(check(now));
    if (recorder_.has_changes() && flush_at_ == Deadline::max()) flush_at_ = now + kFlushDelay;
    if (now >= flush_at_ || barrier_.has_requests()) return flush();
    if (!has_background_work_) return Status::ok();

    // A failure is not reported here, because the flush meets it too if it matters.
    if (is_idle()) barrier_.set_state(base::BarrierState::kIdle);
    const Result<bool> has_more = recorder_.do_background_work();
    has_background_work_ = has_more.is_ok() && *has_more;
    return has_more.status();
  }

  Status flush() {
    barrier_.set_state(base::BarrierState::kBusy);
    const Deadline began = Clock::now();
    poll_program(began);
    Status outcome = flush_and_report(began, began + kFlushSlice);
    const Deadline now = Clock::now();
    has_background_work_ = true;
    if (std::exchange(had_marks_, recorder_.has_marks()) != recorder_.has_marks()) check_at_ = now;

    const bool may_pass = is_temporary(outcome);
    if (!outcome.is_ok()) failing_since_ = std::min(failing_since_, began);
    if (outcome.is_ok()) failing_since_ = Deadline::max();
    set_problem(outcome.is_ok() || (may_pass && now < failing_since_ + kProblemDelay) ? ""
                                                                                      : outcome.message());

    const bool has_unreadable_change = status_.set_unreadable_change(recorder_.unreadable_change_ns());
    if (has_unreadable_change || (outcome.is_ok() && recorder_.has_marks() == marks_problem_.empty()))
      save_marks();
    barrier_.answer(outcome, may_pass ? now - kBarrierTimeout : Deadline::max());
    flush_at_ = recorder_.has_changes() ? now + (outcome.is_ok() || may_pass ? kFlushDelay : kCheckInterval)
                                        : Deadline::max();
    return outcome;
  }

  // No check runs during a flush, so the flush itself must update the status. The next check removes the notice.
  Status flush_and_report(Deadline began, Deadline deadline) {
    const bool has_status = check_at_ != Deadline();  // false before the program's start
    Deadline report_at = has_status ? began + kLongFlushTime : Deadline::max();
    writer_.set_observer([&](const std::string& key) {
      const Deadline now = Clock::now();
      if (now < report_at) return;

      report_at = now + kCheckInterval;
      status_.set_notice(long_flush_text(session_.tree(), key, now - began));
      status_.save();
    });

    Status outcome = recorder_.flush(deadline);
    writer_.set_observer({});
    return outcome;
  }

  void poll_named_database() {
    unreached_.poll();
    recorder_.set_other_marks(unreached_.marks());
  }

  // A program usually maps a file just after it has given the file its size.
  void poll_program(Deadline now) {
    poll_named_database();
    recorder_.notice_changes();
    const bool has_new_writer = now >= may_find_mappings_at_ && watch_.take_new_writer();
    if (has_new_writer || now < startup_ends_at_) find_mappings(now);
  }

  void find_mappings(Deadline began) {
    const MappedFiles found = mapped_files(session_.tree(), launcher_);
    recorder_.set_mapped(found.keys);
    note_hidden_processes(found.hidden_processes, began);

    may_find_mappings_at_ = next_scan_time(began, {});
    find_mappings_at_ =
        began + std::min<Clock::duration>(kMappingTimeShare * (Clock::now() - began), kReviewInterval);
  }

  void note_hidden_processes(const std::set<pid_t>& processes, Deadline now) {
    std::erase_if(hidden_since_, [&](const auto& each) { return !processes.contains(each.first); });
    hidden_notice_.clear();
    for (const pid_t process : processes) {
      const Deadline since = hidden_since_.emplace(process, now).first->second;
      if (now >= since + kHiddenProcessTime) hidden_notice_ = hidden_process_text(process);
    }

    if (!hidden_notice_.empty() && !std::exchange(has_warned_of_hidden_, true)) print_warning(hidden_notice_);
  }

  Status flush_with_retries() {
    for (const Deadline deadline = Clock::now() + kBarrierTimeout;; ::poll(nullptr, 0, kFlushDelay.count())) {
      poll_named_database();
      Status outcome = flush_and_report(Clock::now(), deadline);
      if (!is_temporary(outcome) || Clock::now() >= deadline) return outcome;
    }
  }

  Status finish() {
    barrier_.set_state(base::BarrierState::kBusy);
    const int64_t stopped_ns = file_clock_ns();
    save_changed_owners();
    recorder_.close_files();
    DQLITE_TRY(flush_with_retries().in("the last changes of the files are not stored"));
    save_marks();

    barrier_.set_state(base::BarrierState::kFinished);
    barrier_.accept_requests();
    barrier_.answer(Status::ok());
    warn_of_data_left_behind();

    // The successor need not wait for the sync.
    const Result<StoreHistory> history =
        StoreHistory::of(session_.store(), writer_.head(), session_.details().lineage);
    send_packet(supervisor_, write_fields(FilesReport{true}));
    const Result<RunMarker> stop =
        history.is_ok() ? RunMarker::of_clean_stop(session_.tree(), *history, stopped_ns) : history.status();
    const Status recorded = stop.is_ok() ? RunRecord(session_.applied()).set_marker(*stop) : stop.status();
    if (!recorded.is_ok())
      print_warning("edits of the files before the next run will be moved aside: " + recorded.message() +
                    "; edit them while the program runs");
    return Status::ok();
  }

  void warn_of_data_left_behind() {
    const UnprotectedList list = recorder_.unprotected();
    std::vector<std::string> paths;
    for (const auto& [key, each] : list.by_key()) paths.push_back(each.path);
    if (!paths.empty())
      print_warning("the run has ended, and unprotected data is left behind on this machine: " +
                    base::name_list(paths, kMaxNamedPaths));
  }

  void set_problem(const std::string& problem) {
    if (std::exchange(problem_, problem) == problem) return;

    print_problem(problem.empty() ? LOG_INFO : LOG_WARNING,
                  problem.empty() ? "the files are stored again"
                                  : "warning: COMMITs and answers are blocked: " + problem);
    check_at_ = Clock::now();
  }

  // Called about once a second.
  Status check(Deadline now) {
    check_at_ = now + kCheckInterval;
    session_.forget_choice();  // so that it cannot apply to later options
    base::trim_heap();         // because the heap keeps the size of the largest batch
    deleted_.expire(::time(nullptr), now + kExpirySlice);
    if (now >= review_at_) {
      review_at_ = now + kReviewInterval;
      write_problem_ = check_writable(session_.tree()).message();
      // A rotation changes the key, whose copies must not be stored. After a failure, the next review retries.
      if (!session_.details().key_paths.empty()) (void)session_.refresh_details();
      barrier_.set_state(base::BarrierState::kBusy);  // because the review may read events
      recorder_.review();
      session_.describe_tree();
    }
    check_order();
    save_changed_owners();
    if (now >= find_mappings_at_) find_mappings(Clock::now());
    unreached_.review();
    poll_named_database();
    review_marks();
    (void)answer_probes(session_.tree(), session_.store());  // the next check retries
    warn_of_rollback_journals();
    aside_summary_.refresh();
    if (std::exchange(overflows_, watch_.overflows()) != watch_.overflows())
      print_warning(
          "the queue of inotify has overflowed, so all files are read again; raise the sysctl fs.inotify.max_queued_events");

    (void)session_.list_paged_databases();  // the next check retries
    status_.set_head(writer_.head());
    status_.set_behind(failing_since_ != Deadline::max());
    status_.set_problem(worst_problem(), true);
    status_.set_marked_machine(!marks_problem_.empty());
    status_.set_unprotected(unprotected());
    status_.set_notice(notice());
    status_.set_watch_count(watch_.watch_count());
    status_.save();

    DQLITE_TRY(session_.tree().check_in_place());
    const Status unchanged = writer_.check_unchanged();
    return unchanged.code() == Code::kPoisoned ? unchanged : Status::ok();
  }

  [[nodiscard]] const std::string& worst_problem() const {
    if (!problem_.empty()) return problem_;
    return marks_problem_.empty() ? write_problem_ : marks_problem_;
  }

  // The store has the marks without those whose loss an order has accepted. After a failure, the next check retries.
  void review_marks() {
    const Result<StoredMarks> stored = recorder_.has_marks() ? read_marks(session_.store()) : StoredMarks();
    if (!stored.is_ok()) return;

    const std::string problem =
        stored->empty()
            ? ""
            : formatted(
                  "{}, so no other machine may run the program; {}; or, to allow a failover that loses those "
                  "changes, run: {}",
                  marked_machine_text(*stored), codec::unprotected_path_text(stored->marks.begin()->second),
                  accept_loss_command(stored->marks, session_.command_options()));
    if (std::exchange(marks_problem_, problem) == problem) return;

    print_problem(problem.empty() ? LOG_INFO : LOG_WARNING,
                  problem.empty() ? "other machines may run the program again" : "warning: " + problem);
  }

  // A tool reads that file as soon as its flush has ended (check_tool_changes), so it cannot wait for the next check.
  void save_marks() {
    review_marks();
    status_.set_marked_machine(!marks_problem_.empty());
    status_.set_unreadable_change(recorder_.unreadable_change_ns());
    status_.set_unprotected(unprotected());
    status_.save();
  }

  void warn_of_rollback_journals() {
    for (const std::string& key : recorder_.databases().with_rollback_journal()) {
      // The launcher's start has said so of the program's own database.
      if (slow_databases_.insert(key).second && key != session_.program_database_key())
        print_warning(rollback_journal_text(session_.tree().path_of(key)));
    }
  }

  [[nodiscard]] std::string notice() const {
    const std::vector<std::string> slow = recorder_.databases().with_rollback_journal();
    return slow.empty() ? hidden_notice_ : rollback_journal_text(session_.tree().path_of(slow.front()));
  }

  [[nodiscard]] UnprotectedList unprotected() const {
    UnprotectedList list = recorder_.unprotected();
    list.add_network_mounts(session_.tree(), mounts_of_tree_);
    for (const auto& [key, mark] : unreached_.marks()) list.add(key, mark);
    if (const std::string key = session_.program_database_key();
        !key.empty() && Clock::now() >= database_due_at_ && !session_.tree().find(key))
      list.add(session_.tree(), key, Cause::kMissingDatabase);
    return list;
  }

  const FilesTask& task_;
  const int supervisor_;
  const pid_t launcher_ = parent_in_proc();
  Session& session_;
  StoreWriter& writer_;
  ChangeWatch& watch_;
  BarrierServer& barrier_;
  Recorder recorder_;
  UnreachedDatabase unreached_;
  StatusFile status_;
  AsideSummary aside_summary_;
  const DeletedFiles deleted_;
  const Descriptor mounts_{::open("/proc/self/mounts", O_RDONLY | O_CLOEXEC)};

  Deadline flush_at_ = Deadline::max();
  Deadline check_at_{};
  Deadline review_at_{};
  Deadline startup_ends_at_{};
  Deadline find_mappings_at_{};
  Deadline may_find_mappings_at_{};  // for a new writer
  Deadline failing_since_ = Deadline::max();
  bool has_background_work_ = true;
  std::string problem_;
  std::string marks_problem_;
  std::string write_problem_;             // the program's failed writes cause no event
  bool had_marks_ = false;                // after the last flush; the status shows a change at once
  std::vector<Mount> mounts_of_tree_;     // any change ends the run
  std::set<std::string> slow_databases_;  // the keys of those that have had their warning
  std::map<pid_t, Deadline> hidden_since_;
  std::string hidden_notice_;
  bool has_warned_of_hidden_ = false;
  Bytes saved_owners_;
  size_t overflows_ = 0;
  Deadline database_due_at_ = Deadline::max();
};

// Brings the directories to the stored state. Returns nothing if this machine's files are to replace it instead.
Result<std::optional<Plan>> take_over(Session& session, const std::optional<Head>& head, ChangeWatch& watch) {
  const Status selection = head ? session.check_selection(*head) : Status::ok();
  if (selection.code() != Code::kRefused) DQLITE_TRY(selection);

  if (head) DQLITE_TRY(session.accept_losses(/*is_holder=*/false));
  if (head && selection.is_ok() && !session.is_forced(*head)) {
    DQLITE_TRY(session.refresh_order());
    const auto watch_directory = std::bind_front(&ChangeWatch::add_watch, &watch);
    DQLITE_TRY_VALUE(Plan plan, session.update_files(Comparison::kTakeover, {}, {}, watch_directory));
    return std::optional(std::move(plan));
  }

  if (head) DQLITE_TRY(session.check_replacement(*head));
  print_problem(LOG_INFO, "storing the files of this machine in the cluster");

  // Until its first publication, the marked machine needs its record to start again.
  RunRecord record(session.applied());
  DQLITE_TRY_VALUE(const bool was_holder, head ? session.is_last_holder(*head) : false);
  DQLITE_TRY(was_holder ? record.remove_marker() : record.clear());
  return std::optional<Plan>();
}

// Sets `is_fatal` if only other options can help.
Status hold_files(const FilesTask& task, const codec::Fence& fence, int supervisor, Session& session,
                  bool& is_fatal) {
  DQLITE_TRY_VALUE(const std::optional<Head> head, session.store().head());
  if (!head) {
    Status checked = refuse_known_losses(session.tree(), task.accepted_losses);
    is_fatal = checked.code() == Code::kRefused;
    DQLITE_TRY(checked);
  }

  DQLITE_TRY_VALUE(ChangeWatch watch, ChangeWatch::open(session.tree()));
  DQLITE_TRY_VALUE(std::optional<Plan> plan, take_over(session, head, watch));
  DQLITE_TRY_VALUE(const RunId run, RunRecord(session.applied()).begin_run(fence.epoch));
  DQLITE_TRY_VALUE(const codec::FilesFacts facts, session.facts());
  DQLITE_TRY_VALUE(
      StoreWriter writer,
      StoreWriter::open(session.store(), {session.selection_text(), run, task.state_path(".spool"),
                                          facts.home_member == facts.member ? facts.home_address : ""}));
  DQLITE_TRY(session.accept_losses(/*is_holder=*/true));
  DQLITE_TRY(list_own_mounts(session.tree(), session.store(), run));
  if (task.paging == Paging::kRequired) DQLITE_TRY(session.enable_pages());
  DQLITE_TRY_VALUE(BarrierServer barrier,
                   BarrierServer::open(task.state_path(base::kBarrierSocketEnding), watch.descriptor()));
  Holder holder(task, supervisor, session, writer, watch, barrier);
  DQLITE_TRY(holder.prepare(std::exchange(plan, {})));
  session.end_order(Status::ok(), task.inputs.needs_restart() ? 0 : fence.epoch);

  send_packet(supervisor, write_fields(FilesReport{true}));
  Status outcome = holder.run();
  if (!outcome.is_ok()) barrier.set_state(base::BarrierState::kBusy);
  return outcome;
}

Status open_and_hold(const FilesTask& task, const codec::Fence& fence, int supervisor, bool& is_fatal) {
  DQLITE_TRY(load_extension_for_files(task, fence));
  DQLITE_TRY_VALUE(const std::unique_ptr<Session> session, Session::open(task));
  Status outcome = hold_files(task, fence, supervisor, *session, is_fatal);

  // An order that has stopped the start would otherwise take the lock from a working machine again and again.
  if (!outcome.is_ok() && !is_temporary(outcome)) session->end_order(outcome);
  return outcome;
}

}  // namespace

void run_holder_process(const FilesTask& task, const codec::Fence& fence, int supervisor) {
  bool is_fatal = false;
  const Status outcome = open_and_hold(task, fence, supervisor, is_fatal);
  if (!outcome.is_ok())
    send_packet(supervisor, write_fields(FilesReport{.obstacle = outcome.message(), .is_fatal = is_fatal}));
  ::_exit(outcome.is_ok() ? 0 : 1);
}

}  // namespace dqlite::launcher::files
