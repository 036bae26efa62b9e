#include "extension/node/founding_restore.h"

#include <algorithm>
#include <exception>
#include <utility>

#include "codec/base/log_queue.h"
#include "codec/base/thread.h"

namespace dqlite::extension {
namespace {

// Must be longer than the pause between two rounds of a list's founder, which would otherwise miss the outcome.
constexpr std::chrono::seconds kOutcomeLifetime{2};
// After a failed download the founder of a list pauses this many times as long, because a store may charge for it.
constexpr int kDownloadPauseFactor = 10;

}  // namespace

Status FoundingRestore::begin(const raft::Identity& identity, const std::optional<std::string>& at) {
  const bool is_member = identity.node_id != 0;
  Result<std::string> earlier = files_.recover(is_member ? identity.cluster_id : raft::ClusterId());
  if (!earlier || is_member) return earlier.status();
  {
    const MutexLock lock(mutex_);
    was_interrupted_ = !earlier->empty();
    at_ = std::move(*earlier);
  }
  return request(at);
}

Status FoundingRestore::request(const std::optional<std::string>& at) {
  if (!at) return Status::ok();
  if (archive_.empty()) {
    return {Code::kInvalid, "cannot apply restore=" + *at +
                                ": this node was started without an archive; start it with archive=, or "
                                "remove restore="};
  }
  const MutexLock lock(mutex_);
  const bool gives_up_listing = phase_ == Phase::kListing && *at == "none";
  if (at_ != *at && !at_.empty() && phase_ != Phase::kIdle && !gives_up_listing) {
    return {Code::kRefused, "cannot apply restore=" + *at + ": this node has begun with restore=" + at_ +
                                "; restart the process that runs it"};
  }
  if (std::exchange(at_, *at) != *at) valid_until_ = Deadline::min();
  return Status::ok();
}

bool FoundingRestore::is_requested() {
  const MutexLock lock(mutex_);
  return !is_skipped() && !at_.empty();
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
  return Status(Code::kBusy, outcome_ ? "waiting for the archive " + archive_ + " to answer"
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
    const bool may_be_empty = at_.empty() || (at_ == "latest" && !was_interrupted_);
    thread_ = base::start_thread("dqlite-restore", [this, at = at_, may_be_empty] { run(at, may_be_empty); });
    phase_ = Phase::kListing;
  } catch (const std::exception& error) {
    outcome_ = unanswered(error.what());
  }
}

void FoundingRestore::run(const std::string& at, bool may_be_empty) {
  const Deadline began = Clock::now();
  Result<raft::Index> outcome = Status(Code::kFull, "out of memory");
  try {
    outcome = attempt(at, may_be_empty);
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
  outcome_ = std::move(outcome);
  changed_.notify_all();
}

Result<raft::Index> FoundingRestore::attempt(const std::string& at, bool may_be_empty) {
  const Result<std::unique_ptr<archive::ObjectStore>> objects = archive::ObjectStore::open(archive_);
  if (!objects) return unanswered(objects.status().message());
  const Result<bool> found =
      archive::has_any_base((*objects)->store(), [this] { return is_cancelled_.load(); });
  if (!found) return unanswered(found.status().message());
  const bool has_base = *found;
  if (!has_base && may_be_empty) {
    if (!at.empty())
      base::queue_log("restore=latest restores nothing: the archive " + archive_ + " is empty");
    return raft::Index{0};
  }
  // kNotLeader, because a write must not wait for this in its busy handler.
  if (at.empty()) {
    return Status(Code::kNotLeader,
                  "cannot create an empty cluster: the archive " + archive_ +
                      " has the databases of another cluster; join that cluster if it is running; otherwise, "
                      "start the new nodes with restore=latest to restore it, or with restore=none to begin "
                      "without data");
  }
  Result<raft::Index> restored =
      has_base ? restore(**objects, at)
               : Status(Code::kNotFound,
                        "it is empty; correct archive=, or use restore=none to begin without data");
  if (restored) return restored;
  return Status(Code::kRefused, "cannot apply restore=" + at + " with the archive " + archive_ + ": " +
                                    restored.status().message());
}

Result<raft::Index> FoundingRestore::restore(archive::ObjectStore& objects, const std::string& at) {
  const std::string what = "this node is restoring its databases from the archive " + archive_;
  enter(Phase::kDownloading, what);
  DQLITE_TRY(files_.remember(at));
  archive::ReplayOptions options;
  options.is_cancelled = [this] { return is_cancelled_.load(); };
  options.progress = [&](uint64_t done, uint64_t total) {
    enter(Phase::kDownloading,
          what + " (" + std::to_string(done * 100 / std::max<uint64_t>(total, 1)) + " %)");
  };
  DQLITE_TRY_VALUE(archive::RestorePlan plan, archive::plan_restore(objects, at, options.is_cancelled));
  base::queue_log(what + " at position " + position_text(plan.branch.cluster(), plan.end),
                  base::Level::kInfo);
  return files_.download(objects, std::move(plan), std::move(options));
}

Status FoundingRestore::unanswered(const std::string& cause) const {
  return {Code::kNoQuorum, "cannot create a cluster before the archive " + archive_ +
                               " is known to be empty: " + cause +
                               "; make the archive available, or use restore=none to begin without data"};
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
