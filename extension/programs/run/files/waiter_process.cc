#include "extension/programs/run/files/waiter_process.h"

#include <unistd.h>

#include <algorithm>

#include "codec/base/system/large_blocks.h"
#include "codec/fields.h"
#include "extension/programs/files/local/aside_files.h"
#include "extension/programs/files/local/first_content.h"
#include "extension/programs/files/local/shared_storage.h"
#include "extension/programs/files/waiter/placeholder.h"
#include "extension/programs/files/waiter/takeover_check.h"
#include "extension/programs/run/files/status_file.h"
#include "extension/programs/run/supervisor/process_setup.h"

namespace dqlite::launcher::files {
namespace {

constexpr int kStorePollMs = 250;
constexpr int kWaiterRetryMs = 1000;
// All files are compared after this many times --takeover, and at least this often.
constexpr int kTakeoversPerComparison = 12;
constexpr std::chrono::milliseconds kMaxComparisonInterval = std::chrono::minutes(2);
// With unprotected paths, so that their warning ends soon after the remedy.
constexpr std::chrono::milliseconds kRecheckInterval = std::chrono::seconds(10);
// An obstacle to a takeover goes unnoticed for this long. With very many directories, the checks take at most this part of the time.
constexpr std::chrono::seconds kTakeoverCheckInterval{5};
constexpr int kTakeoverCheckTimeShare = 50;
constexpr std::chrono::milliseconds kWaiterExpirySlice{100};
// A switchover for an order is refused while nobody holds the lock, and until the leader knows that this launcher is ready.
constexpr std::chrono::milliseconds kLockRequestInterval{500};

enum class Severity : uint8_t { kNormal, kWarning, kBlocksProgram };

class Waiter {
 public:
  Waiter(const FilesTask& task, int supervisor) : task_(task), supervisor_(supervisor), status_(task) {}

  void run() {
    for (int pause_ms = 0; !is_readable(supervisor_, pause_ms);) {
      const Status outcome = advance();
      if (!outcome.is_ok()) fail(outcome);
      release_placeholders();
      if (outcome.is_ok()) maybe_ask_for_lock();
      task_.deleted_files().expire(::time(nullptr), Clock::now() + kWaiterExpirySlice);
      aside_summary_.refresh();
      pause_ms = outcome.is_ok() ? kStorePollMs : kWaiterRetryMs;
    }
  }

 private:
  void report(FilesReport next, Severity severity = Severity::kNormal) {
    status_.set_behind(!next.is_ready);
    status_.set_problem(severity == Severity::kNormal ? "" : next.obstacle,
                        severity == Severity::kBlocksProgram);
    status_.save();

    // The supervisor asks for no lock while it knows of an obstacle.
    if (next.is_ready) next.obstacle.clear();
    next.has_replaced_input = std::exchange(has_replaced_input_, false);
    if (std::exchange(reported_, next) != next) send_packet(supervisor_, write_fields(next));
  }

  void maybe_ask_for_lock() {
    if (!session_->has_order() || !followed_ || !reported_ || !reported_->is_ready || Clock::now() < ask_at_)
      return;

    // A holder that has not published its run is still taking over, perhaps for an order of its own.
    const Result<bool> has_ended = session_->has_ended(followed_->run);
    if (!has_ended.is_ok() || *has_ended) return;

    (void)session_->ask_for_lock();  // a later poll retries
    ask_at_ = Clock::now() + kLockRequestInterval;
  }

  // The next attempt begins anew, because a directory or the store may have been replaced.
  void fail(const Status& failure) {
    first_content_.reset();
    sharing_.reset();
    takeover_check_.reset();
    session_.reset();
    followed_.reset();

    const bool needs_conversion = failure.code() == Code::kPoisoned && task_.paging == Paging::kRequired;
    const Severity severity = needs_conversion ? Severity::kBlocksProgram : Severity::kWarning;
    report({false, failure.message()}, failure.code() == Code::kBusy ? Severity::kNormal : severity);
  }

  Status advance() {
    if (session_ == nullptr) {
      DQLITE_TRY_VALUE(session_, Session::open(task_));
      DQLITE_TRY(session_->await_current());
    }

    DQLITE_TRY(session_->tree().check_in_place());
    DQLITE_TRY_VALUE(const std::optional<Head> head, session_->store().head());
    if (head && session_->check_selection(*head).is_ok() && !session_->is_forced(*head)) return follow(*head);

    followed_.reset();
    if (!head && !session_->is_chosen()) {
      DQLITE_TRY(session_->check_conversion());
      return await_first_content();
    }

    if (head) DQLITE_TRY(note_marks_of_other_options(*head));
    const Status allowed = head ? session_->check_replacement(*head) : Status::ok();
    report({allowed.is_ok(), allowed.message(), allowed.is_ok()}, Severity::kWarning);
    return Status::ok();
  }

  Status note_marks_of_other_options(const Head& head) {
    DQLITE_TRY(session_->accept_losses(/*is_holder=*/false));
    DQLITE_TRY_VALUE(const bool is_marked, session_->has_marked_paths(head));
    status_.set_marked_machine(is_marked);
    return Status::ok();
  }

  Status follow(const Head& head) {
    DQLITE_TRY(session_->check_adopted());
    session_->forget_choice();  // so that it cannot apply to later options
    first_content_.reset();

    // The updates leave the files of an order alone, so all files must be compared when it ends.
    DQLITE_TRY_VALUE(const bool has_other_order, session_->refresh_order());
    if (has_other_order) compare_at_ = {};

    // An order removes marks without a new head.
    if (!marks_.empty()) {
      DQLITE_TRY_VALUE(const StoredMarks marks, read_marks(session_->store()));
      if (marks != marks_) followed_.reset();
    }

    // The comparison may repair a directory, so it precedes the report of an obstacle.
    if (followed_ && Clock::now() >= check_takeover_at_) {
      const TakeoverObstacle before = obstacle_;
      DQLITE_TRY(check_takeover(*followed_));
      if (obstacle_ != before) compare_at_ = {};
      status_.save();
    }

    const Deadline began = Clock::now();
    const bool compares_all = !followed_ || began >= compare_at_;
    if (!compares_all && followed_ == head) return Status::ok();
    if (compares_all || probed_run_ != head.run) {
      DQLITE_TRY_VALUE(const bool may_update, check_sharing(head));
      if (!may_update) return Status::ok();
      probed_run_ = head.run;
    }
    DQLITE_TRY(session_->accept_losses(/*is_holder=*/false));

    // A node that replays its log must not look as if the store had been restored.
    if (followed_ && head.position.version < followed_->position.version)
      DQLITE_TRY(session_->await_current());
    if (compares_all) DQLITE_TRY(session_->refresh_details());

    const auto report_lag = [this] { report({false, "this machine is still copying the files"}); };
    const bool had_old_inputs = task_.inputs.needs_restart();
    DQLITE_TRY_VALUE(
        const Plan plan,
        session_->update_files(compares_all ? Comparison::kAll : Comparison::kChanges,
                               sharing_ ? sharing_->shared() : std::set<std::string>(), report_lag));
    has_replaced_input_ |= !had_old_inputs && task_.inputs.needs_restart();
    if (compares_all || plan.is_complete) DQLITE_TRY(end_comparison(plan, began));

    base::trim_heap();  // because the heap keeps the size of the largest comparison
    followed_ = plan.head;
    status_.set_head(plan.head);
    status_.set_marked_machine(plan.is_marked_machine);
    marks_ = plan.marks;
    if (plan.has_stale_copy()) {
      report({false, stale_copy_text(plan.marks, session_->command_options())}, Severity::kBlocksProgram);
    } else {
      report({!obstacle_.prevents_start, obstacle_.text}, Severity::kWarning);
    }
    return Status::ok();
  }

  // Returns false if no file may be changed yet. Nobody else writes to the storage of the last holder.
  Result<bool> check_sharing(const Head& head) {
    DQLITE_TRY_VALUE(const bool was_holder, session_->is_last_holder(head));
    if (was_holder) return true;

    if (!sharing_) sharing_.emplace(session_->tree(), session_->store());
    const std::set<std::string> before = sharing_->shared();
    DQLITE_TRY_VALUE(const bool is_known,
                     sharing_->advance(head.run, [&] { return session_->has_ended(head.run); }));
    if (sharing_->shared() != before) compare_at_ = {};
    DQLITE_TRY_VALUE(const Position applied, session_->applied().position());
    if (!is_known || applied != Position()) return is_known;

    for (const std::string& prefix : sharing_->shared()) {
      std::string path = session_->tree().path_of(prefix);
      path.pop_back();
      if (std::ranges::any_of(task_.accepted_losses, std::bind_front(is_at_or_below, path))) continue;

      const bool is_root = prefix == task_.selection.root_of(prefix)->prefix;
      report({.obstacle = formatted(
                  "cannot replicate {}: this machine shares that storage with another one; {} on all "
                  "machines, start them, and run 'dqlite-ctl files choose' on the one that ran the program",
                  path,
                  is_root ? "remove it from --files"
                          : "add " + exclusion_option(session_->tree(), prefix.substr(0, prefix.size() - 1))),
              .is_fatal = true},
             Severity::kBlocksProgram);
      return false;
    }
    return true;
  }

  Status check_takeover(const Head& head) {
    const Deadline began = Clock::now();
    if (!takeover_check_) takeover_check_.emplace(session_->tree(), session_->store());
    DQLITE_TRY_VALUE(obstacle_, takeover_check_->run(head.position));

    const Clock::duration spent = Clock::now() - began;
    check_takeover_at_ =
        began + std::max<Clock::duration>(kTakeoverCheckInterval, kTakeoverCheckTimeShare * spent);
    status_.set_watch_count(takeover_check_->watch_count());
    return Status::ok();
  }

  Status end_comparison(const Plan& plan, Deadline began) {
    status_.set_unprotected(plan.unprotected);
    DQLITE_TRY(check_takeover(plan.head));

    const auto usual = std::min(kTakeoversPerComparison * task_.takeover, kMaxComparisonInterval);
    const Deadline next = next_scan_time(began, plan.unprotected.by_key().empty() ? usual : kRecheckInterval);
    compare_at_ =
        std::min(next, Clock::now() + 2 * kMaxComparisonInterval);  // a long copy must not delay the next one
    return Status::ok();
  }

  Status await_first_content() {
    if (!first_content_)
      first_content_.emplace(session_->tree(), session_->store(),
                             [this] { return session_->plain_members(); });
    DQLITE_TRY(session_->refresh_details());
    DQLITE_TRY_VALUE(const codec::FilesFacts facts, session_->facts());
    DQLITE_TRY_VALUE(const Source source,
                     first_content_->advance(facts, session_->details().has_brought_data));

    const bool is_source = source == Source::kThisMachine;
    report({is_source, obstacle_text(source, facts), is_source}, severity_of(source));
    return Status::ok();
  }

  // A silent home machine may still run the program, without --files.
  [[nodiscard]] Severity severity_of(Source source) const {
    if (source == Source::kHomeSilent && first_content_->has_timed_out()) return Severity::kWarning;

    const bool needs_operator =
        source == Source::kUnconfirmed || source == Source::kSilence || source == Source::kConflict;
    return needs_operator ? Severity::kBlocksProgram : Severity::kNormal;
  }

  [[nodiscard]] std::string obstacle_text(Source source, const codec::FilesFacts& facts) const {
    const std::string choose = session_->choose_command();
    const bool is_home_known = facts.home_member != 0 && facts.home_member != facts.member;
    switch (source) {
      case Source::kThisMachine:
        break;
      case Source::kOtherMachine:
        return "the first files must come from another machine; keep dqlite-run running on all machines or, to store this machine's files instead, run: " +
               choose;
      case Source::kHomeSilent:
        return "the first files must come from " +
               (is_home_known ? facts.home_address : "the machine that ran the program after this one") +
               "; start dqlite-run with --files there or, to store this machine's files instead, run: " +
               choose;
      case Source::kAwaitsAnswers:
      case Source::kAwaitsDigests:
        return "the other machines have not said yet which files they have";
      case Source::kUnconfirmed:
        return "too few machines confirm that the program ran here last; start dqlite-run with --files on the others or, to store "
               "this machine's files, run: " +
               choose;
      case Source::kSilence:
        return "the program cannot start: not all machines have said which files they have; start dqlite-run with --files on "
               "all of them or, on the machine whose files should be used, run: " +
               choose;
      case Source::kConflict:
        return "the program cannot start: the machines have different files; on the one whose files should be used, run: " +
               choose;
    }
    return "";
  }

  const FilesTask& task_;
  const int supervisor_;
  StatusFile status_;
  AsideSummary aside_summary_{task_.directory};
  std::optional<FilesReport> reported_;
  bool has_replaced_input_ = false;  // since the last report

  std::unique_ptr<Session> session_;
  std::optional<FirstContent> first_content_;
  std::optional<SharingProbe> sharing_;
  std::optional<TakeoverCheck> takeover_check_;
  TakeoverObstacle obstacle_;  // as of its last run
  Deadline check_takeover_at_{};
  RunId probed_run_;
  StoredMarks marks_;             // as of the last update
  std::optional<Head> followed_;  // set once all files have been compared
  Deadline compare_at_{};
  Deadline ask_at_{};
};

}  // namespace

void run_waiter_process(const FilesTask& task, int supervisor) {
  const Status loaded = load_extension_for_files(task, {});
  if (loaded.is_ok()) Waiter(task, supervisor).run();
  if (!loaded.is_ok()) send_packet(supervisor, write_fields(FilesReport{false, loaded.message()}));
  ::_exit(0);
}

}  // namespace dqlite::launcher::files
