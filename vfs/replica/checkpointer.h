// Finds out when checkpoints are due, and carries them out on a thread of its own.
//
// On the leader it proposes a checkpoint when one is due (checkpoint_schedule.h). On every node it carries
// out those that committed entries ask for, while commits, reads and the applier continue. A checkpoint that has
// to wait for a reader, for stock SQLite or for a copy of the file is tried again every second, and `last_failure` says why.
//
// It also updates single files, of this node alone: when a program is about to look at one, and when the writes to its
// database pause. Only a checkpoint of the cluster reports a failure.
//
// A checkpoint creates files, so it would make the removal of the node's directory fail. `pause` keeps it from doing so.
#pragma once

#include <atomic>
#include <chrono>
#include <optional>
#include <string>
#include <vector>

#include "codec/base/clock.h"
#include "codec/base/status.h"
#include "codec/base/threads/mutex.h"
#include "codec/base/threads/worker.h"
#include "vfs/replica/checkpoint_schedule.h"
#include "vfs/replica/replication.h"

namespace dqlite::vfs {

class LogApplier;
class Repairer;
class Verifier;

struct CheckpointReport {
  uint64_t index = 0;  // every database file holds its entries up to here
  uint64_t pages = 0;  // written
  uint64_t bytes = 0;  // to journals and files
  int64_t duration_us = 0;
};

class Checkpointer {
 public:
  using Time = CheckpointSchedule::Time;

  static constexpr std::chrono::seconds kRetryInterval{1};
  // Must be longer than the removal of a directory takes. With more, a file would lag by more than the promised second.
  static constexpr std::chrono::seconds kPauseLength{1};
  // With more, a program that has a connection for each request would pay for more checkpoints.
  static constexpr int kFlushingPauses = 4;

  // `replication` must be attached.
  Checkpointer(DatabaseDirectory& databases, Replication& replication, LogApplier& applier,
               Repairer& repairer, Verifier& verifier);

  // Ends the thread after the step that it is in, and waits for that. Called before destruction.
  void stop();
  // Ends the thread without waiting for it, where the object has to stay.
  void end();

  // --- the applier thread ---
  void request(uint64_t index);
  void frames_published(const PendingFrames& pending);
  void first_page_committed(const std::string& name) noexcept;  // never waits
  void leadership_gained();                                     // this node proposes checkpoints from then on

  // --- any thread ---
  // Asks for a checkpoint of the whole cluster, and waits until this node has carried it out. With `busy_handler` it
  // waits in the busy handler; once that has given up, it does not wait for readers any more.
  Result<CheckpointReport> checkpoint_cluster(Deadline deadline, const AppBusyHandler& busy_handler = {});
  // Moves what this node has applied and holds durably into its own files, without asking the cluster: for an
  // orderly end, after which stock SQLite finds it there. A database file that has lost its name does not
  // keep the others from that; the failure is returned. Waits for no copy of a file.
  Status checkpoint_locally(Deadline deadline);
  // Returns how far a checkpoint may go: entries up to here are published, and durable on this node.
  uint64_t checkpoint_bound();
  // Disk space that the next checkpoint may take at most, for its journal and the growth of the files.
  // Includes transactions that are on their way here: when they are published, the log may have taken the
  // space.
  [[nodiscard]] uint64_t checkpoint_space();
  // Called when a database file was deleted: this thread writes it anew.
  void file_lost();
  // Checkpoints one database on this node. If that is due at once, waits until it has succeeded or failed, or until it
  // has been due for `timeout`. So a disk that hangs delays only the first callers.
  void update_file(const std::string& name, FileUpdate cause, Clock::duration timeout);
  // Waits until every database file holds its entries up to `index`. kTimeout: the message says what is in
  // the way. kBusy: the node is ending, and another wait cannot succeed.
  Result<CheckpointReport> wait(uint64_t index, Deadline deadline);
  // Tries a checkpoint of every database once, also if one of them is known not to reach `index`.
  void try_all(uint64_t index, Deadline deadline);
  // Called after the last close. Waits for the present step, and begins no other for kPauseLength. The first
  // kFlushingPauses calls that find lagging files update them before, within `timeout`, so that nothing is left to do.
  // `is_needed` is called under the mutex, and prevents the pause.
  void pause(Clock::duration timeout, const Cancel& is_needed);
  // Ends the pause, as do all calls that wait for this thread.
  void resume();
  // Returns why the newest attempt has failed, or ok.
  [[nodiscard]] Status last_failure();
  [[nodiscard]] uint64_t completed();  // checkpoints since the start
  // Carries no checkpoint out until a second after `listening_at`, so that guests of the last host can pin what
  // they read [G8]. With many frames that time is shorter than any host lives that ends in order.
  void wait_for_guests(Time listening_at);
  // See CheckpointSchedule::set_quiet.
  void set_quiet(Time::duration quiet);
  // See CheckpointSchedule::set_file_delay. Called before the first commit.
  void set_file_delay(Time::duration delay) {
    const MutexLock lock(mutex_);
    schedule_.set_file_delay(delay);
  }

 private:
  // Does what is due, and returns when more will be. Throws if memory runs out; requests then stay for the next call.
  Time step();
  // The part of `step` that a pause prevents.
  Time work() DQLITE_REQUIRES(mutex_);
  void end_pause() DQLITE_REQUIRES(mutex_);
  // If the last attempt has waited for a copy, forgets that failure, and makes the next attempt due. The copy may have ended.
  void retry_after_copy();
  // Makes one attempt at the requested checkpoint, and records its outcome. Releases the mutex meanwhile.
  void serve_request() DQLITE_REQUIRES(mutex_);
  // Tries a checkpoint of every database once. Returns the index that all have reached. `awaits_copy` becomes true if
  // the only failure is the wait for a copy.
  Result<CheckpointReport> attempt(uint64_t requested, bool follows_updates, bool& awaits_copy);
  // Returns the last argument of Database::checkpoint.
  [[nodiscard]] std::optional<uint64_t> log_bytes_for_copies() const;
  // Makes one requested update, if one is due, and returns whether it did. Releases the mutex meanwhile.
  bool serve_update() DQLITE_REQUIRES(mutex_);
  // Does the same for a database whose writes have paused.
  bool serve_quiet_file() DQLITE_REQUIRES(mutex_);
  CheckpointSchedule::Sample sample_files();
  void update(const std::string& name) DQLITE_REQUIRES(mutex_);
  PendingFrames checkpoint_one(const std::string& name);
  void arm(Time now) DQLITE_REQUIRES(mutex_);
  void propose_if_due(Time now);
  [[nodiscard]] Time guests_ready() const DQLITE_REQUIRES(mutex_);
  [[nodiscard]] Time next_attempt() const DQLITE_REQUIRES(mutex_);
  [[nodiscard]] Time next_wake(Time now) const DQLITE_REQUIRES(mutex_);

  DatabaseDirectory& databases_;
  Replication& replication_;
  Replicator& replicator_ = replication_.replicator();
  LogApplier& applier_;
  Repairer& repairer_;
  Verifier& verifier_;
  // Read without the mutex for speed, changed under it.
  std::atomic<bool> armed_{false};         // frames wait for a checkpoint, and the thread knows
  std::atomic<bool> due_known_{false};     // there are many of them, and the thread knows
  std::atomic<bool> is_sampling_{false};   // a file may lag, and the thread knows
  std::atomic<int> local_checkpoints_{0};  // the running calls of `checkpoint_locally`
  Mutex mutex_;
  Condition done_;
  uint64_t requested_ DQLITE_GUARDED_BY(mutex_) = 0;
  CheckpointReport report_ DQLITE_GUARDED_BY(mutex_);
  bool reached_ DQLITE_GUARDED_BY(mutex_) = true;  // report_ covers what was requested then
  Status last_failure_ DQLITE_GUARDED_BY(mutex_);
  bool awaits_copy_ DQLITE_GUARDED_BY(mutex_) = false;  // true if that failure is the wait for a copy
  uint64_t completed_ DQLITE_GUARDED_BY(mutex_) = 0;
  bool is_file_lost_ DQLITE_GUARDED_BY(mutex_) = false;
  uint64_t begun_ DQLITE_GUARDED_BY(mutex_) = 0;  // attempts
  uint64_t ended_ DQLITE_GUARDED_BY(mutex_) = 0;
  Time retry_at_ DQLITE_GUARDED_BY(mutex_){};
  Time listening_at_ DQLITE_GUARDED_BY(mutex_){};
  CheckpointSchedule schedule_ DQLITE_GUARDED_BY(mutex_);
  // What updates have written since the last checkpoint of the cluster. Other members still have these frames in memory.
  PendingFrames updated_ DQLITE_GUARDED_BY(mutex_);
  Time proposed_at_ DQLITE_GUARDED_BY(mutex_){};
  bool proposed_ DQLITE_GUARDED_BY(mutex_) = false;  // a checkpoint was proposed, and is not carried out yet
  Time paused_until_ DQLITE_GUARDED_BY(mutex_){};
  Time postponed_at_ DQLITE_GUARDED_BY(mutex_) = Time::max();  // of the first step that a pause has prevented
  Time working_since_ DQLITE_GUARDED_BY(mutex_) = Time::max();  // max between two steps
  std::atomic<int> flushing_pauses_{0};                         // read without the mutex, changed under it
  CheckpointSchedule::Sample unflushed_ DQLITE_GUARDED_BY(mutex_);  // the files that `pause` waits for
  Time last_attempt_{};                                             // belongs to the thread
  base::Worker worker_{"dqlite-ckpt", [this] { return step(); }};
};

}  // namespace dqlite::vfs
