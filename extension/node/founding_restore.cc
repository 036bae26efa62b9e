#include "extension/node/founding_restore.h"

#include <algorithm>
#include <exception>
#include <utility>

#include "codec/base/log_queue.h"
#include "codec/base/thread.h"
#include "extension/archive/restore_plan.h"
#include "vfs/os/launcher.h"

namespace dqlite::extension {
namespace {

// Must be longer than the pause between two rounds of a list's founder, which would otherwise miss the outcome.
constexpr std::chrono::seconds kOutcomeLifetime{2};
// After a failed download the founder of a list pauses this many times as long, because a store may charge for it.
constexpr int kDownloadPauseFactor = 10;
constexpr std::chrono::hours kEmptyArchiveShown{24};

std::string empty_archive_text(const std::string& location) {
  return "restore=latest restores nothing: the archive " + location +
         " was empty; if this is not the first start, check archive=. restore=required refuses such a start";
}

}  // namespace

Status FoundingRestore::begin(const raft::Identity& identity, const vfs::OpenParameters& parameters) {
  const bool is_member = identity.node_id != 0;
  const Result<std::string> earlier = files_.recover(is_member ? identity.cluster_id : raft::ClusterId());
  if (!earlier || is_member) return earlier.status();
  DQLITE_TRY(descent_.store({}));
  {
    const MutexLock lock(mutex_);
    was_interrupted_ = !earlier->empty();
    const size_t end = earlier->find('\n');
    wanted_ = {earlier->substr(0, end), end == std::string::npos ? "" : earlier->substr(end + 1)};
  }
  return request(parameters);
}

Status FoundingRestore::request(const vfs::OpenParameters& parameters) {
  const std::string from = parameters.restore_from.value_or("");
  if (!parameters.restore && from.empty()) return Status::ok();
  const Wanted wanted{parameters.restore.value_or("required"), from};
  if (archive_.empty() && from.empty()) {
    return {Code::kInvalid, "cannot apply " + wanted.text() +
                                ": this node was started without an archive; start it with archive=, or "
                                "remove restore="};
  }
  return take(wanted);
}

// The duty is stored first, because the cluster may be founded as soon as the mutex is free.
Status FoundingRestore::take(const Wanted& wanted) {
  const MutexLock lock(mutex_);
  if (wanted == wanted_) return Status::ok();
  const bool gives_up_listing = phase_ == Phase::kListing && wanted.at == "none";
  if (!wanted_.at.empty() && phase_ != Phase::kIdle && !gives_up_listing) {
    return {Code::kRefused, "cannot apply " + wanted.text() + ": this node has begun with " + wanted_.text() +
                                "; restart the process that runs it"};
  }
  const bool replaces = wanted.at == "none" && !archive_.empty();
  DQLITE_TRY(
      descent_.store({.duty = replaces ? archive::Descent::Duty::kClose : archive::Descent::Duty::kNone,
                      .time = archive::utc_now()}));
  wanted_ = wanted;
  valid_until_ = Deadline::min();
  return Status::ok();
}

bool FoundingRestore::is_requested() {
  const MutexLock lock(mutex_);
  return !is_skipped() && !wanted_.at.empty();
}

Result<raft::Index> FoundingRestore::wait(Deadline deadline) {
  const MutexLock lock(mutex_);
  if (is_skipped()) return raft::Index{0};
  if (phase_ == Phase::kIdle) begin_attempt();
  while (phase_ == Phase::kListing) {
    if (!changed_.wait_until(mutex_, deadline) && phase_ == Phase::kListing) return unanswered("timed out");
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
    const bool may_be_empty =
        wanted_.from.empty() && (wanted_.at.empty() || (wanted_.at == "latest" && !was_interrupted_));
    thread_ = base::start_thread("dqlite-restore",
                                 [this, wanted = wanted_, may_be_empty] { run(wanted, may_be_empty); });
    phase_ = Phase::kListing;
  } catch (const std::exception& error) {
    outcome_ = unanswered(error.what());
  }
}

void FoundingRestore::run(const Wanted& wanted, bool may_be_empty) {
  const Deadline began = Clock::now();
  Result<raft::Index> outcome = Status(Code::kFull, "out of memory");
  try {
    outcome = attempt(wanted, may_be_empty);
  } catch (const std::exception&) {
    // `outcome` already holds the error for this case.
  }
  const MutexLock lock(mutex_);
  valid_until_ = Clock::now() + kOutcomeLifetime;
  if (phase_ == Phase::kDownloading) {
    valid_until_ += (Clock::now() - began) * kDownloadPauseFactor;
    was_interrupted_ = true;
  }
  phase_ = outcome && *outcome != 0 ? Phase::kDownloaded : Phase::kIdle;
  if (phase_ == Phase::kIdle) progress_.clear();
  warns_until_ =
      outcome && *outcome == 0 && !wanted.at.empty() ? Clock::now() + kEmptyArchiveShown : Deadline::min();
  outcome_ = std::move(outcome);
  changed_.notify_all();
}

// Errors that a write must not wait for in its busy handler are kNotLeader.
Result<raft::Index> FoundingRestore::attempt(const Wanted& wanted, bool may_be_empty) {
  if (!wanted.at.empty() && wanted.at != "required") {
    if (const Status valid = archive::Planner::check_moment(wanted.at); !valid)
      return Status(Code::kRefused, "cannot apply restore=" + wanted.at + ": " + valid.message());
  }
  const Result<bool> has_own = archive_.empty() ? false : has_base(archive_);
  if (has_own.status().code() == Code::kRefused)
    return Status(Code::kNotLeader, unanswered(has_own.status().message()).message());
  if (!has_own) return unanswered(has_own.status().message());
  if (!*has_own && may_be_empty) {
    if (!wanted.at.empty() && warning().empty()) {
      base::queue_log(empty_archive_text(archive_));
      vfs::report_warning_to_launcher(empty_archive_text(archive_));
    }
    return raft::Index{0};
  }
  if (wanted.at.empty()) {
    return Status(Code::kNotLeader,
                  "cannot create an empty cluster: the archive " + archive_ +
                      " has the databases of another cluster; join that cluster if it is running; otherwise, "
                      "start the new nodes with restore=latest to restore it, or with restore=none to begin "
                      "without data");
  }
  if (*has_own && !wanted.from.empty()) {
    return Status(
        Code::kRefused,
        "cannot apply " + wanted.text() + ": the node's own archive " + archive_ +
            " already has databases; replace restore_from= by restore=latest to continue with them, or "
            "give the node an empty archive or none");
  }
  const std::string& location = wanted.from.empty() ? archive_ : wanted.from;
  const Result<bool> has_state = wanted.from.empty() ? has_own : has_base(location);
  Result<raft::Index> restored =
      !has_state   ? has_state.status()
      : *has_state ? restore(location, wanted)
                   : Status(Code::kNotFound,
                            "it is empty; correct its location, or use restore=none to begin without data");
  if (restored) return restored;
  return Status(Code::kRefused, "cannot apply " + wanted.text() +
                                    (wanted.from.empty() ? " with the archive " + archive_ : "") + ": " +
                                    restored.status().message());
}

Result<bool> FoundingRestore::has_base(const std::string& location) {
  DQLITE_TRY_VALUE(const std::unique_ptr<archive::ObjectStore> objects, archive::ObjectStore::open(location));
  return archive::has_any_base(objects->store(), [this] { return is_cancelled_.load(); });
}

Result<raft::Index> FoundingRestore::restore(const std::string& location, const Wanted& wanted) {
  DQLITE_TRY_VALUE(const std::unique_ptr<archive::ObjectStore> objects, archive::ObjectStore::open(location));
  const std::string what = "this node is restoring its databases from the archive " + location;
  enter(Phase::kDownloading, what);
  DQLITE_TRY(files_.remember(wanted.from.empty() ? wanted.at : wanted.at + "\n" + wanted.from));
  archive::ReplayOptions options;
  options.is_cancelled = [this] { return is_cancelled_.load(); };
  options.progress = [&](uint64_t done, uint64_t total) {
    enter(Phase::kDownloading,
          what + " (" + std::to_string(done * 100 / std::max<uint64_t>(total, 1)) + " %)");
  };
  return files_.download(*objects, {wanted.at == "required" ? "latest" : wanted.at, !wanted.from.empty()},
                         std::move(options));
}

Status FoundingRestore::unanswered(const std::string& cause) const {
  return {Code::kNoQuorum, "cannot create a cluster before the archive " + archive_ +
                               " is known to be empty: " + cause +
                               "; make the archive available, or use restore=none to begin without data"};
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

std::string FoundingRestore::progress() {
  const MutexLock lock(mutex_);
  return progress_;
}

std::string FoundingRestore::warning() {
  const MutexLock lock(mutex_);
  return Clock::now() < warns_until_ ? empty_archive_text(archive_) : "";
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
