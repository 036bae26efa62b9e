// Decides when a member writes pieces and bases. Members exchange no message about this, and keep no file.
//
// Every member inspects the store (branch_writer.h) at its start, after a failure, and after a piece that may have made
// a fork; a leader also when its term begins, after each hour with writes, and daily.
//
// The leader writes a piece each `every`, when one is full or the members have changed, and each base that is due. A follower
// replaces a leader that does not: it writes what is still missing after a delay that depends on its rank. Two writers do no harm.
//
// One thread. All timers use LogSource::now.
#pragma once

#include <deque>
#include <functional>
#include <future>
#include <memory>
#include <optional>

#include "codec/base/threads/worker.h"
#include "extension/archive/branch_writer.h"

namespace dqlite::extension::archive {

// The last failure of a job, and the backoff before its next attempt.
class Retry {
 public:
  explicit Retry(const LogSource& clock) : clock_(clock) {}

  [[nodiscard]] bool is_due() const { return time_between(clock_.now(), failed_at_) >= backoff_; }
  [[nodiscard]] const Status& failure() const { return failure_; }
  // Runs `job`, and returns true if it has succeeded. An earlier failure stays until `reset`.
  bool attempt(const std::function<Status()>& job);
  void reset();

 private:
  const LogSource& clock_;
  Status failure_;
  UtcTime failed_at_;
  std::chrono::seconds backoff_{0};
};

// The order and the time of bases and drills. A drill follows the first base and the successor of a partial one, and
// precedes each other base.
class BaseSchedule {
 public:
  BaseSchedule(const LogSource& clock, BranchWriter& branch)
      : clock_(clock), branch_(branch), retry_(clock) {}

  // Takes one step of the first task, and returns true if that has succeeded. If `is_base_requested`, it waits neither
  // for the backoff nor for this member's turn.
  bool advance(bool is_base_requested);
  // Makes a repair the next task, whether or not a base is due.
  void order_base() { is_base_ordered_ = true; }
  void cancel_order() { is_base_ordered_ = false; }
  [[nodiscard]] bool is_base_ordered() const { return is_base_ordered_; }
  void abandon_stalled_base();
  void forget_failure() { retry_.reset(); }
  [[nodiscard]] const Status& failure() const { return retry_.failure(); }
  [[nodiscard]] bool has_tasks() const { return !tasks_.empty(); }
  [[nodiscard]] bool is_drilling() const { return drill_.valid(); }

 private:
  // A repair is a base whose pieces are written again, too. A deletion continues that of the cluster's start.
  enum class Task : uint8_t { kDrill, kBase, kRepair, kDeletion };

  Result<bool> has_turn();
  Status begin_task(bool is_base_requested);
  Status continue_base();
  Status finish_drill();

  const LogSource& clock_;
  BranchWriter& branch_;
  Retry retry_;
  std::deque<Task> tasks_;
  UtcTime base_advanced_at_;
  bool is_base_ordered_ = false;
  bool has_followed_start_ = false;
  int interrupted_drills_ = 0;
  std::future<Result<Drill::Outcome>> drill_;  // its destructor waits
};

class ArchiveWriter {
 public:
  // The references must outlive the writer. `is_cancelled` is called on the thread of a drill, too.
  ArchiveWriter(LogSource& source, ArchiveMonitor& monitor, Cancel is_cancelled)
      : source_(source), monitor_(monitor), branch_(source, monitor, std::move(is_cancelled)) {}

  // Called before the first step, and when the settings have changed. A base that was begun is continued.
  void use(std::shared_ptr<ObjectStore> objects);
  // Writes the pieces that are due, and then one part of a base, so that neither waits long for the other. Answers
  // `request` unless that needs further steps. Called at least once a second, and again at once if it returns true.
  bool step(const std::optional<ArchiveMonitor::Request>& request);
  // Releases the database files that a base pins. Called when steps are suspended; a later one begins the base anew.
  void abandon_base() { branch_.abandon_base(); }
  [[nodiscard]] bool is_drilling() const { return bases_.is_drilling(); }

 private:
  [[nodiscard]] const Status& failure() const {
    return piece_retry_.failure().is_ok() ? bases_.failure() : piece_retry_.failure();
  }
  [[nodiscard]] bool is_inspection_due() const;
  bool holds_entries_too_long();
  Status copy_log(const std::optional<ArchiveMonitor::Request>& request);
  Status write_links(bool chooses);

  LogSource& source_;
  ArchiveMonitor& monitor_;
  BranchWriter branch_;
  uint64_t inspected_request_ = 0;
  uint64_t base_request_ = 0;
  raft::Index held_entry_ = 0;  // an applied entry that the store was not known to have at `held_since_`
  UtcTime held_since_;
  Retry piece_retry_{source_};
  BaseSchedule bases_{source_, branch_};
};

}  // namespace dqlite::extension::archive
