#include "extension/formation/founding_restore.h"

#include <algorithm>
#include <exception>
#include <utility>

#include "codec/base/log_queue.h"
#include "codec/base/thread.h"
#include "extension/start/archive_survey.h"
#include "extension/start/start_inspection.h"
#include "vfs/os/launcher.h"

namespace dqlite::extension {
namespace {

// Must be longer than the pause between two rounds of a list's founder, which would otherwise miss the outcome.
constexpr std::chrono::seconds kOutcomeLifetime{2};
// After a failed download the founder of a list pauses this many times as long, because a store may charge for it.
constexpr int kDownloadPauseFactor = 10;
constexpr std::chrono::hours kRestoreNoticeShown{24};

}  // namespace

Status FoundingRestore::begin(const PreparedStart& start) {
  const StartPlan& plan = start.plan;
  const bool is_member = plan.action == StartPlan::Action::kResume;
  if (plan.continues_restore && !start.download)
    DQLITE_TRY(files_.recover(is_member ? start.identity->identity().cluster_id : raft::ClusterId()));
  if (is_member) return Status::ok();

  DQLITE_TRY(descent_.store({}));
  DQLITE_TRY(take(plan));

  const MutexLock lock(mutex_);
  caller_ = start.caller;
  was_interrupted_ = plan.continues_restore;
  if (start.download) {
    outcome_ = files_.reuse(*start.download);
    phase_ = Phase::kDownloaded;
    progress_ = "this node has restored its databases, and has not installed them yet";
  }

  // The connections of guests are open already, so no open would find the obstacle again.
  const bool takes_over = caller_.kind == StartCaller::Kind::kTakeOver;
  if (takes_over && plan.action == StartPlan::Action::kCreate && !is_skipped()) begin_attempt();
  return Status::ok();
}

StartFacts FoundingRestore::new_node_facts(StartCaller::Kind kind) {
  const MutexLock lock(mutex_);
  return {.caller = {.kind = kind,
                     .database = caller_.database,
                     .is_main_database = caller_.is_main_database,
                     .may_be_new = caller_.may_be_new},
          .directory = paths_.directory,
          .node = StartFacts::Node::kNew,
          .archive = archive_};
}

Status FoundingRestore::request(const vfs::OpenRequest& open) {
  vfs::OpenParameters only_restore;
  only_restore.restore = open.parameters.restore;
  only_restore.restore_from = open.parameters.restore_from;
  DQLITE_TRY_VALUE(const StartPlan plan,
                   plan_start(new_node_facts(StartCaller::Kind::kOpenOrCreate), only_restore));
  if (plan.restore.at.empty()) return Status::ok();

  // After the refusal of one name, an open of another name may still restore.
  const std::string name = caller_of(open, StartCaller::Kind::kOpenOrCreate).database;
  if (!name.empty()) {
    const MutexLock lock(mutex_);
    if (phase_ == Phase::kIdle) caller_.database = name;
  }
  return take(plan);
}

// The duty is stored first, because the cluster may be founded as soon as the mutex is free.
Status FoundingRestore::take(const StartPlan& plan) {
  const RestoreRequest& wanted = plan.restore;
  const MutexLock lock(mutex_);
  if (wanted == wanted_) return Status::ok();
  const bool gives_up_listing = phase_ == Phase::kListing && wanted.at == "none";
  if (!wanted_.at.empty() && phase_ != Phase::kIdle && !gives_up_listing) {
    return {Code::kRefused, "cannot apply " + wanted.text() + ": this node has begun with " + wanted_.text() +
                                "; restart the process that runs it"};
  }
  DQLITE_TRY(descent_.store({.duty = plan.duty, .time = archive::utc_now()}));
  wanted_ = wanted;
  valid_until_ = Deadline::min();
  return Status::ok();
}

bool FoundingRestore::is_requested() {
  const MutexLock lock(mutex_);
  return !is_skipped() && !wanted_.at.empty();
}

RestoreRequest FoundingRestore::source() {
  const MutexLock lock(mutex_);
  return {wanted_.at, wanted_.from.empty() ? archive_ : wanted_.from};
}

// After a temporary failure, `obstacle` retries, and opens do not wait again.
Status FoundingRestore::check_empty(StartFacts::File file, Deadline deadline) {
  StartFacts facts = new_node_facts(StartCaller::Kind::kFounder);
  facts.file = file;
  DQLITE_TRY_VALUE(const StartPlan plan, plan_start(facts, {}));
  if (plan.question != StartPlan::Question::kArchive) return Status::ok();

  {
    const MutexLock lock(mutex_);
    if (was_empty_ || !wanted_.at.empty()) return Status::ok();
    if (outcome_.status().code() == Code::kNoQuorum) return outcome_.status();
  }
  return wait(deadline).status();
}

Result<raft::Index> FoundingRestore::wait(Deadline deadline) {
  const MutexLock lock(mutex_);
  if (is_skipped()) return raft::Index{0};
  if (phase_ == Phase::kIdle) begin_attempt();
  while (phase_ == Phase::kListing) {
    const bool is_in_time = changed_.wait_until(mutex_, deadline);
    // The attempt that has ended was for an earlier request.
    if (phase_ == Phase::kIdle && valid_until_ == Deadline::min()) begin_attempt();
    if (is_in_time || phase_ != Phase::kListing) continue;

    outcome_ = archive_unanswered(archive_.empty() ? wanted_.from : archive_, "timed out");
    return outcome_;
  }
  while (phase_ == Phase::kDownloading) changed_.wait(mutex_);
  return outcome_;
}

Result<raft::Index> FoundingRestore::poll() {
  const MutexLock lock(mutex_);
  if (is_skipped()) return raft::Index{0};
  if (phase_ == Phase::kIdle && Clock::now() >= valid_until_) begin_attempt();
  if (phase_ == Phase::kDownloading) return Status(Code::kBusy, progress_);
  if (phase_ != Phase::kListing) return outcome_;
  return Status(Code::kBusy, outcome_ ? "waiting for the archive " +
                                            (archive_.empty() ? wanted_.from : archive_) + " to answer"
                                      : outcome_.status().message());
}

// The previous thread has released the mutex for the last time, so the join is short.
void FoundingRestore::begin_attempt() {
  try {
    if (is_cancelled_) {
      outcome_ = Status(Code::kRefused, "cannot create a cluster: the node is stopping");
      return;
    }
    if (thread_.joinable()) thread_.join();
    thread_ = base::start_thread(
        "dqlite-restore",
        [this, wanted = wanted_, was_interrupted = was_interrupted_] { run(wanted, was_interrupted); });
    phase_ = Phase::kListing;
  } catch (const std::exception& error) {
    outcome_ = archive_unanswered(archive_, error.what());
  }
}

void FoundingRestore::run(const RestoreRequest& wanted, bool was_interrupted) {
  const Deadline began = Clock::now();
  Result<raft::Index> outcome = Status(Code::kFull, "out of memory");
  try {
    outcome = attempt(wanted, was_interrupted);
  } catch (const std::exception&) {
    // `outcome` already holds the error for this case.
  }
  const MutexLock lock(mutex_);
  valid_until_ = wanted == wanted_ ? Clock::now() + kOutcomeLifetime : Deadline::min();
  if (phase_ == Phase::kDownloading) {
    valid_until_ += (Clock::now() - began) * kDownloadPauseFactor;
    was_interrupted_ = true;
  }
  phase_ = outcome && *outcome != 0 ? Phase::kDownloaded : Phase::kIdle;
  if (phase_ == Phase::kIdle) progress_.clear();
  if (outcome.status().code() != Code::kNoQuorum) was_empty_ = outcome.is_ok() && *outcome == 0;
  outcome_ = std::move(outcome);
  changed_.notify_all();
}

Result<raft::Index> FoundingRestore::attempt(const RestoreRequest& wanted, bool was_interrupted) {
  StartFacts facts = new_node_facts(StartCaller::Kind::kFounder);
  facts.is_file_archived = false;  // the download finds that out
  if (was_interrupted) facts.unfinished_restore = wanted;
  DQLITE_TRY_VALUE(const StartPlan plan, plan_founding(facts, wanted));
  show_notice(plan.notice);
  if (plan.action != StartPlan::Action::kRestore) return raft::Index{0};

  Result<raft::Index> restored = download(wanted);
  if (!restored.is_ok()) {
    return Status(Code::kRefused, "cannot apply " + wanted.text() +
                                      (wanted.from.empty() ? " with the archive " + archive_ : "") + ": " +
                                      restored.status().message());
  }

  facts.archived_names = files_.names();
  if (vfs::is_occupied(vfs::posix_files(), paths_.directory + "/" + facts.caller.database))
    facts.file = StartFacts::File::kUnrecorded;
  const Result<StartPlan> confirmed = plan_founding(facts, wanted);
  if (!confirmed.is_ok()) {
    (void)files_.discard();  // the next start repeats this
    return confirmed.status();
  }
  show_notice(confirmed->notice);
  return restored;
}

// Unlike an inspection, a founder waits for the store as long as that retries.
Result<StartPlan> FoundingRestore::plan_founding(StartFacts& facts, const RestoreRequest& wanted) {
  vfs::OpenParameters parameters;
  parameters.restore = wanted.at;
  parameters.restore_from = wanted.from;
  const Cancel is_cancelled = [this] { return is_cancelled_.load(); };
  for (;;) {
    DQLITE_TRY_VALUE(StartPlan plan, plan_start(facts, parameters));
    if (plan.question == StartPlan::Question::kArchive) {
      facts.archive_has_data = archive_has_data(archive_, is_cancelled);
      is_denied_ = facts.archive_has_data->status().code() == Code::kRefused;
    } else if (plan.question == StartPlan::Question::kSource) {
      facts.source_has_data = archive_has_data(wanted.from, is_cancelled);
    } else {
      return plan;
    }
  }
}

void FoundingRestore::show_notice(const std::string& notice) {
  {
    const MutexLock lock(mutex_);
    warns_until_ = Clock::now() + kRestoreNoticeShown;
    if (std::exchange(notice_, notice) == notice || notice.empty()) return;
  }
  base::queue_log(notice);
  vfs::report_warning_to_launcher(notice);
}

Result<raft::Index> FoundingRestore::download(const RestoreRequest& wanted) {
  const std::string& location = wanted.from.empty() ? archive_ : wanted.from;
  DQLITE_TRY_VALUE(const std::unique_ptr<archive::ObjectStore> objects, archive::ObjectStore::open(location));
  const std::string what = "this node is restoring its databases from the archive " + location;
  enter(Phase::kDownloading, what);
  DQLITE_TRY(remember_restore(paths_.node_directory, wanted));
  archive::ReplayOptions options;
  options.is_cancelled = [this] { return is_cancelled_.load(); };
  options.progress = [&](uint64_t done, uint64_t total) {
    enter(Phase::kDownloading,
          what + " (" + std::to_string(done * 100 / std::max<uint64_t>(total, 1)) + " %)");
  };
  return files_.download(*objects, {wanted.moment(), !wanted.from.empty()}, std::move(options));
}

Status FoundingRestore::prepare(const raft::ClusterId& cluster) {
  DQLITE_TRY(descent_.store(files_.descent(), cluster));
  return files_.prepare(cluster);
}

Status FoundingRestore::install() {
  enter(Phase::kInstalling, "this node is installing the databases that it has restored");
  Status installed = files_.install();
  enter(Phase::kDownloaded, "");
  return installed;
}

void FoundingRestore::enter(Phase phase, std::string progress) {
  const MutexLock lock(mutex_);
  phase_ = phase;
  progress_ = std::move(progress);
  changed_.notify_all();
}

std::string FoundingRestore::obstacle() {
  const MutexLock lock(mutex_);
  if (is_skipped()) return "";
  if (!progress_.empty() || outcome_.is_ok() || was_empty_) return progress_;

  // Without `restore=` an attempt only lists the store, and no write would begin one while reads are refused.
  if (wanted_.at.empty() && phase_ == Phase::kIdle && Clock::now() >= valid_until_) begin_attempt();
  return outcome_.status().message();
}

std::string FoundingRestore::warning() {
  const MutexLock lock(mutex_);
  return Clock::now() < warns_until_ ? notice_ : "";
}

bool FoundingRestore::is_working() {
  const MutexLock lock(mutex_);
  return phase_ == Phase::kDownloading || phase_ == Phase::kInstalling;
}

void FoundingRestore::stop() {
  cancel();
  std::thread thread;
  {
    const MutexLock lock(mutex_);
    thread = std::move(thread_);
  }
  if (thread.joinable()) thread.join();
}

}  // namespace dqlite::extension
