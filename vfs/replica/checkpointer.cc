#include "vfs/replica/checkpointer.h"

#include <algorithm>
#include <new>
#include <optional>
#include <utility>

#include "codec/base/clock.h"
#include "codec/base/log/log_queue.h"
#include "codec/base/system/large_blocks.h"
#include "codec/command.h"
#include "vfs/replica/log_applier.h"
#include "vfs/replica/repairer.h"
#include "vfs/replica/verifier.h"

namespace dqlite::vfs {

using std::chrono::milliseconds;

namespace {

// How long one attempt waits until stock SQLite does not read the file any more.
constexpr milliseconds kLockWait{500};
// The same for the update of one file, which a COMMIT or a close waits for.
constexpr milliseconds kUpdateLockWait{50};
// Pause before the next attempt. A request may be applied before `Replicator::durable_index` shows its entry.
constexpr milliseconds kDurableWait{2};
constexpr milliseconds kLongestDurableWait{100};
constexpr milliseconds kGuestWait{1000};
constexpr milliseconds kShortGuestWait{150};
// How often a wait for a checkpoint checks whether that has failed.
constexpr milliseconds kFailureCheckInterval{100};
// A proposal that got lost is made again after this time.
constexpr std::chrono::seconds kProposalTimeout{5};
// Under load a checkpoint is due every second. Memory that is kept for the next one is freed when there was
// none for this time.
constexpr std::chrono::seconds kMemoryIsKept{3};
// A close waits for a step that pauses have prevented for this long. Otherwise short connections could starve the thread.
constexpr milliseconds kLongestPostponement{250};

// Raises a counter as long as it exists.
class CallCount {
 public:
  explicit CallCount(std::atomic<int>& count) : count_(count) { count_++; }
  ~CallCount() { count_--; }
  CallCount(const CallCount&) = delete;
  CallCount& operator=(const CallCount&) = delete;

 private:
  std::atomic<int>& count_;
};

bool needs_update(Database& database, FileUpdate cause) {
  const DatabaseView view = database.committed();
  if (cause == FileUpdate::kFirstContent) return view.file_page_count == 0 && view.mark.page_count != 0;
  return view.mark.index != view.file->record().index;
}

}  // namespace

Checkpointer::Checkpointer(DatabaseDirectory& databases, Replication& replication, LogApplier& applier,
                           Repairer& repairer, Verifier& verifier)
    : databases_(databases),
      replication_(replication),
      applier_(applier),
      repairer_(repairer),
      verifier_(verifier) {
  worker_.start();
}

void Checkpointer::end() {
  MutexLock lock(mutex_);
  worker_.stop();
  done_.notify_all();
}

void Checkpointer::stop() {
  end();
  worker_.join();
}

void Checkpointer::request(uint64_t index) {
  MutexLock lock(mutex_);
  requested_ = std::max(requested_, index);
  worker_.wake();
}

void Checkpointer::frames_published(const PendingFrames& pending) {
  bool first = pending.frames > 0 && !armed_;
  bool due = CheckpointSchedule::are_many(pending) && !due_known_;
  if (!first && !due && is_sampling_) return;
  MutexLock lock(mutex_);
  is_sampling_ = true;
  if (first) arm(Clock::now());
  if (due) due_known_ = true;
  worker_.wake();
}

void Checkpointer::arm(Time now) {
  if (armed_) return;
  armed_ = true;
  schedule_.frames_wait_since(now);
}

void Checkpointer::first_page_committed(const std::string& name) noexcept {
  if (!databases_.timings().updates_files) return;
  MutexLock lock(mutex_);
  try {
    schedule_.request(name, FileUpdate::kFirstContent, Clock::now());
  } catch (const std::bad_alloc&) {
    // The first connection that sees the page asks again.
  }
  worker_.wake();
}

void Checkpointer::file_lost() {
  MutexLock lock(mutex_);
  is_file_lost_ = true;
  worker_.wake();
}

void Checkpointer::leadership_gained() {
  MutexLock lock(mutex_);
  proposed_ = false;
  worker_.wake();
}

void Checkpointer::wait_for_guests(Time listening_at) {
  MutexLock lock(mutex_);
  listening_at_ = listening_at;
  worker_.wake();
}

Checkpointer::Time Checkpointer::guests_ready() const {
  return listening_at_ + (due_known_ ? kShortGuestWait : kGuestWait);
}

Checkpointer::Time Checkpointer::next_attempt() const {
  return std::max(retry_at_, guests_ready());
}

Checkpointer::Time Checkpointer::next_wake(Time now) const {
  if (requested_ > report_.index) return next_attempt();
  if (!armed_ || replication_.leadership().write_term() == 0) return Time::max();
  if (proposed_) return proposed_at_ + kProposalTimeout;
  return schedule_.next_check(due_known_, now);
}

void Checkpointer::propose_if_due(Time now) {
  {
    MutexLock lock(mutex_);
    if (!armed_ || replication_.leadership().write_term() == 0) return;
    if (proposed_ && now < proposed_at_ + kProposalTimeout) return;
  }
  PendingFrames pending = databases_.pending_frames();
  const uint64_t newest = applier_.applied_point().index;
  const Result<uint64_t> free = databases_.files().free_bytes(databases_.paths().directory);
  {
    MutexLock lock(mutex_);
    pending.frames += updated_.frames;
    pending.bytes += updated_.bytes;
    if (free) schedule_.set_free_bytes(*free);
    schedule_.note_applied(newest, now);
    if (!schedule_.is_due(pending, now)) {
      // The frames that made it due were checkpointed meanwhile. Without this the thread would check again at
      // once.
      if (!CheckpointSchedule::are_many(pending)) due_known_ = false;
      return;
    }
    proposed_ = true;
    proposed_at_ = now;
    schedule_.proposed(now);
  }
  ReplicatedProposal proposal;
  proposal.id = Committer::next_proposal_id();
  proposal.payload = std::make_shared<const Bytes>(codec::encode(codec::Command(codec::Checkpoint{})));
  replicator_.propose(std::move(proposal));
}

std::optional<uint64_t> Checkpointer::log_bytes_for_copies() const {
  if (local_checkpoints_ > 0) return std::nullopt;
  return applier_.applied_bytes();
}

Result<CheckpointReport> Checkpointer::attempt(uint64_t requested, bool follows_updates, bool& awaits_copy) {
  Time begin = Clock::now();
  CheckpointReport report;
  // Entries that are durable but not applied yet are in no frame, so a later request for them must not count
  // as done. A request arrives while its own entry, which changes nothing, is being applied: so that one
  // counts as applied.
  uint64_t applied = std::max(applier_.applied_point().index, requested);
  const uint64_t durable = std::min(replicator_.durable_index(), applied);
  report.index = durable;
  Status failure;
  std::string copied;
  const uint64_t corrupt_pages = repairer_.pages_found();
  for (const SharedDatabase& database : databases_.active_databases()) {
    if (MutexLock lock(mutex_); !worker_.is_stopping())
      serve_update();  // its caller need not wait for all databases
    Result<DatabaseCheckpoint> done =
        database->checkpoint(durable, Clock::now() + kLockWait, log_bytes_for_copies());
    if (!done) {
      if (failure.is_ok()) failure = done.status();
      continue;
    }
    if (done->awaits_copy) copied = database->name();
    report.index = std::min(report.index, done->index);
    report.pages += done->cost.pages;
    report.bytes += done->cost.bytes;
  }
  repairer_.maybe_read_again(corrupt_pages);
  report.duration_us = std::chrono::duration_cast<std::chrono::microseconds>(Clock::now() - begin).count();
  if (report.pages > 0 || follows_updates) replicator_.checkpoint_done();
  if (!failure.is_ok()) return failure;

  awaits_copy = !copied.empty();
  if (!awaits_copy) return report;
  return Status(
      Code::kBusy,
      "the checkpoint of " + copied +
          " is blocked by a program that has the file open for reading, and may be copying it; close the file");
}

void Checkpointer::pause(Clock::duration timeout, const Cancel& is_needed) {
  CheckpointSchedule::Sample lagging;
  if (flushing_pauses_ < kFlushingPauses && databases_.timings().updates_files) lagging = sample_files();

  MutexLock lock(mutex_);
  const Time now = Clock::now();
  if (is_needed()) return;

  // A step that hangs, or that fails after a wait for a reader, must not delay every close.
  Deadline deadline =
      std::min(now, working_since_) + (flushing_pauses_ < kFlushingPauses ? timeout : kPauseLength);
  if (!last_failure_.is_ok()) deadline = now;

  if (!lagging.empty() && now >= guests_ready()) {
    flushing_pauses_++;
    unflushed_.merge(lagging);
  }
  const Time overdue = now - kLongestPostponement;
  if (!unflushed_.empty() || postponed_at_ <= overdue) {
    paused_until_ = {};
    worker_.wake();
  }
  while ((!unflushed_.empty() || postponed_at_ <= overdue) && !worker_.is_stopping() &&
         done_.wait_until(mutex_, deadline)) {
  }
  if (is_needed()) return;

  paused_until_ = Time::max();
  while (working_since_ != Time::max() && !is_needed() && done_.wait_until(mutex_, deadline)) {
  }
  if (is_needed()) return end_pause();

  paused_until_ = Clock::now() + kPauseLength;
}

void Checkpointer::resume() {
  MutexLock lock(mutex_);
  end_pause();
}

void Checkpointer::end_pause() {
  paused_until_ = {};
  if (postponed_at_ != Time::max()) worker_.wake();
}

void Checkpointer::retry_after_copy() {
  const MutexLock lock(mutex_);
  if (!std::exchange(awaits_copy_, false)) return;

  last_failure_ = Status::ok();
  retry_at_ = {};
  worker_.wake();
}

Checkpointer::Time Checkpointer::step() {
  MutexLock lock(mutex_);
  if (const Time now = Clock::now(); now < paused_until_ && unflushed_.empty()) {
    postponed_at_ = std::min(postponed_at_, now);
    return std::min(paused_until_, now + kPauseLength);
  }

  postponed_at_ = Time::max();
  working_since_ = Clock::now();
  Time next;
  try {
    next = work();
  } catch (...) {
    working_since_ = Time::max();
    done_.notify_all();
    throw;
  }
  working_since_ = Time::max();
  done_.notify_all();
  return next;
}

Checkpointer::Time Checkpointer::work() {
  while (!unflushed_.empty() && !worker_.is_stopping()) {
    update(unflushed_.extract(unflushed_.begin()).key());
    last_attempt_ = Clock::now();
  }

  const Time now = Clock::now();
  if (std::exchange(is_file_lost_, false)) {
    const MutexUnlock unlock(mutex_);
    for (const SharedDatabase& database : databases_.all()) database->file_watcher().restore();
    return now;
  }
  if (requested_ > report_.index && now >= next_attempt()) {
    serve_request();
    last_attempt_ = Clock::now();
    return now;
  }
  if (serve_update() || serve_quiet_file()) last_attempt_ = Clock::now();
  {
    const MutexUnlock unlock(mutex_);
    propose_if_due(now);
    if (now >= last_attempt_ + kMemoryIsKept) base::give_back_kept_blocks();
  }
  Time wake = std::min(next_wake(now), std::max(schedule_.next_requested(), guests_ready()));
  if (is_sampling_ && databases_.timings().updates_files)
    wake = std::min(wake, std::max(schedule_.next_paused(), guests_ready()));
  return base::kept_block_bytes() > 0 ? std::min(wake, now + kMemoryIsKept) : wake;
}

void Checkpointer::serve_request() {
  const uint64_t requested = requested_;
  // Frames that are published from here on are reported again.
  armed_ = false;
  due_known_ = false;
  begun_++;
  const bool follows_updates = std::exchange(updated_, {}).frames > 0;
  Result<CheckpointReport> result = CheckpointReport{};
  PendingFrames left;
  bool awaits_copy = false;
  {
    const MutexUnlock unlock(mutex_);
    result = attempt(requested, follows_updates, awaits_copy);
    left = databases_.pending_frames();
  }
  ended_ = begun_;
  awaits_copy_ = awaits_copy;
  const Time now = Clock::now();
  if (left.frames > 0) arm(now);
  if (CheckpointSchedule::are_many(left)) due_known_ = true;
  if (result) {
    if (!reached_) {
      // The durable index was below the request, or readers were in the way: both attempts together carry
      // it out.
      result->pages += report_.pages;
      result->bytes += report_.bytes;
      result->duration_us += report_.duration_us;
    }
    report_ = *result;
    reached_ = report_.index >= requested;
    if (reached_) completed_++;
    last_failure_ = Status::ok();
    proposed_ = false;
    retry_at_ = now + kDurableWait;
  } else {
    // The verifier finds out whether the copy is corrupt, and where. It is asked once for each failure.
    const bool is_corrupt = result.status().code() == Code::kCorrupt;
    if (is_corrupt && last_failure_.message() != result.status().message()) verifier_.suspect();
    last_failure_ = result.status();
    // Every backup would fill the event log otherwise.
    if (!awaits_copy) base::queue_log(last_failure_.message());
    const bool is_obstacle_gone = awaits_copy && local_checkpoints_ > 0;
    retry_at_ = is_obstacle_gone ? now : now + kRetryInterval;
  }
  done_.notify_all();
}

// Nobody waits while a new host waits for its guests, because that would prolong a failover.
void Checkpointer::update_file(const std::string& name, FileUpdate cause, Clock::duration timeout) {
  if (!databases_.timings().updates_files) return;
  if (const auto database = databases_.find_name(name);
      database == nullptr || !needs_update(*database, cause))
    return;
  MutexLock lock(mutex_);
  const Time now = Clock::now();
  const Time earliest = schedule_.next_requested();
  const Time due = schedule_.request(name, cause, now);
  // A wake-up for each close would slow down a program that has a connection for each request.
  if (due < earliest) worker_.wake();
  end_pause();
  if (std::max(due, guests_ready()) > now) return;
  while (schedule_.is_pending(name, due) && !worker_.is_stopping() &&
         done_.wait_until(mutex_, due + timeout)) {
  }
}

bool Checkpointer::serve_update() {
  const Time now = Clock::now();
  if (now < guests_ready()) return false;

  const std::optional<std::string> name = schedule_.begin_requested(now);
  if (name) update(*name);
  return name.has_value();
}

bool Checkpointer::serve_quiet_file() {
  const Time now = Clock::now();
  if (!is_sampling_ || !databases_.timings().updates_files || now < guests_ready()) return false;
  if (now >= schedule_.next_sample()) {
    is_sampling_ = false;  // first, so that a commit which the sample misses sets it again
    CheckpointSchedule::Sample sample;
    try {
      const MutexUnlock unlock(mutex_);
      sample = sample_files();
    } catch (const std::bad_alloc&) {
      is_sampling_ = true;  // so that the next step samples again
      throw;
    }
    if (!sample.empty()) is_sampling_ = true;
    schedule_.note_sample(sample, now);
  }
  const std::optional<std::string> name = schedule_.begin_paused(Clock::now());
  if (name) update(*name);
  return name.has_value();
}

CheckpointSchedule::Sample Checkpointer::sample_files() {
  CheckpointSchedule::Sample sample;
  for (const SharedDatabase& database : databases_.active_databases()) {
    if (!database->is_quarantined() && database->file_lags())
      sample.emplace(database->name(), database->committed().mark.index);
  }
  return sample;
}

void Checkpointer::update(const std::string& name) {
  PendingFrames written;
  try {
    const MutexUnlock unlock(mutex_);
    written = checkpoint_one(name);
  } catch (const std::bad_alloc&) {
    // The update has failed.
  }
  updated_.frames += written.frames;
  updated_.bytes += written.bytes;
  if (written.frames > 0) arm(Clock::now());
  if (CheckpointSchedule::are_many(updated_)) due_known_ = true;

  schedule_.end_update();
  done_.notify_all();
}

// Returns the frames that it has written. The next checkpoint of the cluster meets a failure again, and reports it.
PendingFrames Checkpointer::checkpoint_one(const std::string& name) {
  const auto database = databases_.find_name(name);
  if (database == nullptr) return {};
  const uint64_t newest = database->committed().mark.index;
  const WalSize size = database->wal_size();
  const Time end = Clock::now() + kLongestDurableWait;
  while (replicator_.durable_index() < newest && Clock::now() < end)
    std::this_thread::sleep_for(kDurableWait);
  const uint64_t corrupt_pages = repairer_.pages_found();
  const Result<DatabaseCheckpoint> done = database->checkpoint(
      replicator_.durable_index(), Clock::now() + kUpdateLockWait, log_bytes_for_copies());
  repairer_.maybe_read_again(corrupt_pages);
  const bool is_done = done.is_ok() && !done->awaits_copy;
  return is_done ? PendingFrames{size.frames, size.pending_bytes} : PendingFrames{};
}

Result<CheckpointReport> Checkpointer::wait(uint64_t index, Deadline deadline) {
  MutexLock lock(mutex_);
  end_pause();
  while (report_.index < index && !worker_.is_stopping() && done_.wait_until(mutex_, deadline)) {
  }
  if (report_.index >= index) return report_;
  if (worker_.is_stopping())
    return Status(Code::kBusy, "checkpoint not completed on this node: the node is shutting down");
  return Status(Code::kTimeout, "timed out waiting for the checkpoint to complete on this node" +
                                    (last_failure_.is_ok() ? std::string() : ": " + last_failure_.message()));
}

void Checkpointer::try_all(uint64_t index, Deadline deadline) {
  MutexLock lock(mutex_);
  requested_ = std::max(requested_, index);
  retry_at_ = paused_until_ = {};
  const uint64_t next = begun_ + 1;
  worker_.wake();
  while (ended_ < next && report_.index < index && !worker_.is_stopping() &&
         done_.wait_until(mutex_, deadline)) {
  }
}

Result<CheckpointReport> Checkpointer::checkpoint_cluster(Deadline deadline,
                                                          const AppBusyHandler& busy_handler) {
  if (replicator_.node_state() == NodeState::kNew) return CheckpointReport{};  // nothing was written yet
  DQLITE_TRY_VALUE(uint64_t index, replicator_.request_checkpoint(deadline));
  retry_after_copy();
  if (!busy_handler) return wait(index, deadline);
  Result<CheckpointReport> report =
      wait(index, std::min(deadline, Clock::now() + databases_.timings().brief_wait));
  bool may_wait = true;
  while (report.status().code() == Code::kTimeout && Clock::now() < deadline) {
    may_wait = may_wait && busy_handler();
    // A reader in the way may be of this process, and need what the application keeps locked during this call.
    if (!may_wait && !last_failure().is_ok()) break;
    report = wait(index, may_wait ? Clock::now() : std::min(deadline, Clock::now() + kFailureCheckInterval));
  }
  return report;
}

Status Checkpointer::checkpoint_locally(Deadline deadline) {
  const CallCount counted(local_checkpoints_);
  retry_after_copy();
  wait_for_guests({});
  // Checks the names of the files first: there may be nothing to checkpoint, which would check them as well.
  Status path_error;
  for (const SharedDatabase& database : databases_.all()) {
    Status checked = database->file_watcher().restore_at_exit();
    if (checked && database->is_quarantined()) checked = database->availability();
    if (path_error.is_ok()) path_error = std::move(checked);
  }
  uint64_t bound = checkpoint_bound();
  if (!path_error.is_ok()) {
    try_all(bound, deadline);
    return path_error;
  }
  request(bound);
  return wait(bound, deadline).status();
}

uint64_t Checkpointer::checkpoint_bound() {
  return std::min(replicator_.durable_index(), applier_.applied_point().index);
}

uint64_t Checkpointer::checkpoint_space() {
  constexpr uint64_t kRecords = 1 << 20;  // records and page sums
  uint64_t bytes =
      kRecords + checkpoint_space_for(applier_.staged_bytes() + replication_.committer().size_bytes());
  for (const SharedDatabase& database : databases_.active_databases()) bytes += database->checkpoint_space();
  return bytes;
}

Status Checkpointer::last_failure() {
  MutexLock lock(mutex_);
  return last_failure_;
}

void Checkpointer::set_quiet(Time::duration quiet) {
  MutexLock lock(mutex_);
  schedule_.set_quiet(quiet);
  worker_.wake();
}

uint64_t Checkpointer::completed() {
  MutexLock lock(mutex_);
  return completed_;
}

}  // namespace dqlite::vfs
