#include "extension/launcher/files/waiter_process.h"

#include <unistd.h>

#include <algorithm>

#include "codec/base/large_blocks.h"
#include "codec/checksum.h"
#include "codec/fields.h"
#include "extension/launcher/supervisor/process_setup.h"

namespace dqlite::launcher::files {
namespace {

constexpr int kStorePollMs = 250;
constexpr int kWaiterRetryMs = 1000;
// How long the choice of the first content waits for the answers of all members.
constexpr std::chrono::seconds kOfferTime{5};

bool awaits_members(size_t answer_count, uint64_t expected_count, std::optional<Deadline> asked_at) {
  return answer_count < expected_count && Clock::now() < asked_at.value_or(Deadline()) + kOfferTime;
}

class Waiter {
 public:
  Waiter(const FilesTask& task, int supervisor) : task_(task), supervisor_(supervisor), status_(task) {}

  void run() {
    for (int pause_ms = 0; !is_readable(supervisor_, pause_ms);) {
      const Status outcome = advance();
      if (!outcome.is_ok()) fail(outcome);
      pause_ms = outcome.is_ok() ? kStorePollMs : kWaiterRetryMs;
    }
  }

 private:
  void report(const FilesReport& next, bool is_problem = false) {
    status_.set_behind(!next.is_ready);
    status_.set_problem(is_problem ? next.obstacle : "");
    status_.save();
    if (std::exchange(reported_, next) != next) send_packet(supervisor_, write_fields(next));
  }

  // The next attempt begins anew, because a directory or the store may have been replaced.
  void fail(const Status& failure) {
    session_.reset();
    position_.reset();
    offered_at_.reset();
    run_reported_at_.reset();
    report({false, failure.message()}, failure.code() != Code::kBusy);
  }

  Status advance() {
    if (session_ == nullptr) {
      DQLITE_TRY_VALUE(session_, Session::open(task_));
      DQLITE_TRY(session_->await_current());
    }

    DQLITE_TRY(session_->tree().check_in_place());
    DQLITE_TRY_VALUE(const std::optional<Head> head, session_->store().head());
    if (head && session_->check_selection(*head).is_ok()) return follow(*head);

    position_.reset();
    if (!head && !session_->is_chosen()) return await_first_content();

    const Status allowed = head ? session_->check_replacement(*head) : Status::ok();
    report({allowed.is_ok(), allowed.message()}, !allowed.is_ok());
    return Status::ok();
  }

  Status follow(const Head& head) {
    session_->forget_choice();  // so that it cannot apply to later options
    if (position_ == head.position) return Status::ok();

    // A node that replays its log must not look as if the store had been restored.
    if (position_ && head.position.version < position_->version) DQLITE_TRY(session_->await_current());

    const auto report_lag = [this] { report({false, "this machine is still copying the files"}); };
    DQLITE_TRY_VALUE(const Head applied,
                     session_->update_files(position_ ? Comparison::kChanges : Comparison::kAll, report_lag));

    base::trim_heap();  // because the heap keeps the size of the largest comparison
    position_ = applied.position;
    status_.set_head(applied);
    report({true});
    return Status::ok();
  }

  Status await_first_content() {
    DQLITE_TRY_VALUE(const codec::FilesFacts facts, session_->facts());
    if (facts.home_member == 0) return compare_offers(facts);
    if (facts.home_member == facts.member) return confirm_last_run(facts);

    // Only that machine creates the store, because launchers without --files then get no lock.
    DQLITE_TRY_VALUE(const bool is_asked, session_->store().exists());
    if (is_asked) DQLITE_TRY(report_last_run(facts));
    report_other_source(facts.home_address);
    return Status::ok();
  }

  void report_other_source(const std::string& source) {
    report(
        {false, "the first files must come from " + source +
                    "; start dqlite-run with --files there or, to store this machine's files instead, run: " +
                    session_->choose_command()});
  }

  Status report_last_run(const codec::FilesFacts& facts) {
    if (run_reported_at_) return Status::ok();

    DQLITE_TRY(session_->store().report_last_run(facts.member, facts.home_epoch));
    run_reported_at_ = Clock::now();
    return Status::ok();
  }

  // This machine may have been down while another one ran the program.
  Status confirm_last_run(const codec::FilesFacts& facts) {
    DQLITE_TRY(report_last_run(facts));
    DQLITE_TRY_VALUE(const LastRuns runs, session_->store().last_runs());

    const bool is_first_run = facts.home_epoch == 0;
    if (std::ranges::any_of(runs, [&](const auto& each) { return each.second > facts.home_epoch; })) {
      report_other_source("the machine that ran the program after this one");
    } else if (awaits_members(runs.size(), facts.member_count, run_reported_at_)) {
      report({false, "the other machines have not said yet where the program ran last"});
    } else if (!is_first_run && runs.size() <= facts.member_count / 2) {
      report(
          {false,
           "too few machines confirm that the program ran here last; start dqlite-run with --files on the others or, to store "
           "this machine's files, run: " +
               session_->choose_command()});
    } else {
      report({true});
    }
    return Status::ok();
  }

  Status compare_offers(const codec::FilesFacts& facts) {
    // The founder of a new cluster is its only member until the other machines have joined.
    const uint64_t machine_count = std::max(facts.member_count, facts.listed_count);
    if (machine_count <= 1) return report({true}), Status::ok();
    if (!offered_at_) {
      DQLITE_TRY_VALUE(const uint64_t digest, digest_of_tree());
      DQLITE_TRY(session_->store().offer(facts.member, digest));
      offered_at_ = Clock::now();
    }

    DQLITE_TRY_VALUE(const Offers offers, session_->store().offers());
    const Source source = choose_source(offers, facts.member);
    if (source == Source::kConflict) {
      report(
          {false,
           "the machines have different files, and none has brought a database; on the one whose files should be used, run: " +
               session_->choose_command()},
          true);
    } else if (awaits_members(offers.size(), machine_count, offered_at_)) {
      report({false, "the other machines have not said yet which files they have"});
    } else {
      report({source == Source::kThisMachine,
              source == Source::kThisMachine ? "" : "the first files must come from another machine"});
    }
    return Status::ok();
  }

  // Directories do not count, because an installation creates empty ones.
  Result<uint64_t> digest_of_tree() {
    const Tree& tree = session_->tree();
    uint64_t sum = kEmptyOffer;
    const auto add = [&](const std::string& key) {
      const std::optional<Tree::Found> found = tree.find(key);
      if (!found || !(S_ISREG(found->info.st_mode) || S_ISLNK(found->info.st_mode))) return;
      sum += codec::checksum(write_fields(key, read_digest(found->place, found->info).value_or(0)));
    };
    for (const Root& root : tree.selection().roots()) DQLITE_TRY(tree.walk(root.prefix, {.key = add}));
    return sum;
  }

  const FilesTask& task_;
  const int supervisor_;
  StatusFile status_;
  std::optional<FilesReport> reported_;

  std::unique_ptr<Session> session_;
  std::optional<Position> position_;  // set once all files have been compared
  std::optional<Deadline> offered_at_;
  std::optional<Deadline> run_reported_at_;
};

}  // namespace

void run_waiter_process(const FilesTask& task, int supervisor) {
  const Status loaded = load_extension_for_files(task, {});
  if (loaded.is_ok()) Waiter(task, supervisor).run();
  if (!loaded.is_ok()) send_packet(supervisor, write_fields(FilesReport{false, loaded.message()}));
  ::_exit(0);
}

}  // namespace dqlite::launcher::files
