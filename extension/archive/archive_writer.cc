#include "extension/archive/archive_writer.h"

#include <algorithm>
#include <exception>
#include <utility>

namespace dqlite::extension::archive {
namespace {

using namespace std::chrono_literals;

constexpr auto kInspectionInterval = 1h;
constexpr auto kIdleInspectionInterval = 24h;  // a rule of the store may have emptied it
constexpr auto kFollowerDelay = 50s;           // beyond `every`
constexpr auto kDelayPerRank = 10s;
constexpr size_t kHighestRank = 9;
constexpr auto kFollowerBaseDelay = 1h;
constexpr auto kLongestFollowerHold = 1h;  // must be well below the period of the erasure of the Raft log
constexpr auto kLongestBaseStall = 10min;  // checkpoints keep old pages for a base that is being written
constexpr int kMostInterruptedDrills = 7;  // the backoffs between them take two minutes

std::chrono::milliseconds follower_delay(const BranchWriter& branch) {
  return branch.status().every + kFollowerDelay +
         static_cast<int>(std::min(branch.facts().rank, kHighestRank)) * kDelayPerRank;
}

}  // namespace

bool Retry::attempt(const std::function<Status()>& job) {
  Status status;
  try {
    status = job();
  } catch (const std::exception& error) {
    status = {Code::kFull, std::string("out of memory or threads: ") + error.what()};
  }
  if (status) return true;
  failure_ = std::move(status);
  failed_at_ = clock_.now();
  backoff_ = std::clamp(2 * backoff_, 1s, 60s);
  return false;
}

void Retry::reset() {
  failure_ = Status::ok();
  backoff_ = 0s;
}

// --- bases and drills ---

bool BaseSchedule::advance(bool is_base_requested) {
  return (is_base_requested || retry_.is_due()) && retry_.attempt([&] {
    if (is_drilling())
      return drill_.wait_for(0s) == std::future_status::ready ? finish_drill() : Status::ok();
    return branch_.is_writing_base() ? continue_base() : begin_task(is_base_requested);
  });
}

void BaseSchedule::abandon_stalled_base() {
  if (branch_.age_of(base_advanced_at_) > kLongestBaseStall) branch_.abandon_base();
}

// A follower inspects the store first, and keeps waiting while parts of another member's base are arriving.
Result<bool> BaseSchedule::has_turn() {
  if (!branch_.is_base_due() || branch_.is_leader()) return branch_.is_base_due();
  const std::optional<UtcTime> due_since = branch_.status().base_due_since;
  const BranchWriter::Inspection before = branch_.inspection();
  const std::chrono::milliseconds delay = follower_delay(branch_);
  if (!due_since || branch_.age_of(before.time) < delay ||
      branch_.age_of(*due_since) < delay + (branch_.base() ? kFollowerBaseDelay : 0h))
    return false;
  DQLITE_TRY(branch_.inspect());
  return branch_.is_base_due() && branch_.inspection().orphan_parts <= before.orphan_parts;
}

Status BaseSchedule::begin_task(bool is_base_requested) {
  // A drill needs a base, and another member may have written the base that was due.
  const auto is_obsolete = [this](Task task) {
    return task == Task::kDrill || task == Task::kDeletion ? !branch_.base()
                                                           : task == Task::kBase && !branch_.is_base_due();
  };
  // Once the cluster has a base of its own, its drills delete what has expired.
  const std::optional<BranchWriter::Base>& newest = branch_.base();
  if (!std::exchange(has_followed_start_, true) && branch_.facts().descent.has_expired_objects && newest &&
      newest->cluster != branch_.facts().cluster)
    tasks_ = {Task::kDeletion};
  if (is_base_ordered_) tasks_ = {Task::kRepair, Task::kDrill};
  while (!tasks_.empty() && is_obsolete(tasks_.front())) tasks_.pop_front();
  if (tasks_.empty()) {
    DQLITE_TRY_VALUE(const bool may_begin, is_base_requested ? true : has_turn());
    retry_.reset();
    if (!may_begin) return Status::ok();
    tasks_ = !branch_.lacks_base() && branch_.base()->missing.empty() ? std::deque{Task::kDrill, Task::kBase}
                                                                      : std::deque{Task::kBase, Task::kDrill};
  }
  if (tasks_.front() == Task::kDrill || tasks_.front() == Task::kDeletion) {
    const bool is_last_attempt = interrupted_drills_ >= kMostInterruptedDrills;
    drill_ = branch_.prepare_drill(is_last_attempt, tasks_.front() == Task::kDeletion).start();
    return Status::ok();
  }
  DQLITE_TRY(branch_.begin_base(tasks_.front() == Task::kRepair));
  base_advanced_at_ = clock_.now();
  return continue_base();
}

Status BaseSchedule::continue_base() {
  DQLITE_TRY_VALUE(const bool is_complete, branch_.continue_base());
  retry_.reset();
  base_advanced_at_ = clock_.now();
  if (!is_complete) return Status::ok();
  if (tasks_.front() == Task::kRepair) is_base_ordered_ = false;
  tasks_.pop_front();
  return Status::ok();
}

Status BaseSchedule::finish_drill() {
  interrupted_drills_++;
  DQLITE_TRY_VALUE(const Drill::Outcome outcome, drill_.get());
  interrupted_drills_ = 0;
  retry_.reset();
  if (tasks_.front() == Task::kDeletion) {
    branch_.note_deletion(outcome);
  } else {
    branch_.note_drill(outcome);
  }
  tasks_.pop_front();
  if (outcome.has_failed) tasks_ = {Task::kRepair};
  return Status::ok();
}

// --- steps and pieces ---

void ArchiveWriter::use(std::shared_ptr<ObjectStore> objects) {
  branch_.use(std::move(objects));
  piece_retry_.reset();
  bases_.forget_failure();
}

bool ArchiveWriter::step(const std::optional<ArchiveMonitor::Request>& request) {
  const auto answer = [&](const Status& status) {
    branch_.publish(failure());
    if (request) monitor_.answer(request->number, status);
  };
  branch_.refresh();
  if (const LogFacts::Role role = branch_.facts().role; role < LogFacts::Role::kFollower) {
    abandon_base();
    answer(role == LogFacts::Role::kStarting
               ? Status(Code::kNoQuorum, "this node is still catching up")
               : Status(Code::kRefused, "this node has no data: it is a spare, or belongs to no cluster"));
    return false;
  }
  if (!failure().is_ok()) bases_.abandon_stalled_base();
  if (!request && !piece_retry_.is_due()) {
    branch_.publish(failure());
    return false;
  }
  if (request && request->checks_store &&
      std::exchange(inspected_request_, request->number) != request->number)
    branch_.require_inspection();
  if (!piece_retry_.attempt([&] { return copy_log(request); })) {
    branch_.require_inspection();
    answer(piece_retry_.failure());
    return false;
  }
  piece_retry_.reset();
  if (request && request->base_number != 0 &&
      std::exchange(base_request_, request->base_number) != request->base_number)
    bases_.order_base();
  const bool is_base_requested = request && (branch_.lacks_base() || bases_.is_base_ordered());
  if (!is_base_requested) answer(Status::ok());

  const bool has_advanced = bases_.advance(is_base_requested);
  branch_.publish(failure());
  if (is_base_requested && !has_advanced) {
    bases_.cancel_order();
    answer(bases_.failure());
  }
  // The next step answers a request whose base is complete, after it has written the links.
  return has_advanced && (is_base_requested || bases_.has_tasks()) && !is_drilling();
}

bool ArchiveWriter::is_inspection_due() const {
  const BranchWriter::Inspection& last = branch_.inspection();
  if (last.is_outdated || branch_.links().is_inspection_due()) return true;
  const bool has_written = branch_.facts().applied > last.applied;
  return branch_.is_leader() &&
         (last.led_term != branch_.facts().term ||
          branch_.age_of(last.time) >= (has_written ? kInspectionInterval : kIdleInspectionInterval));
}

// The links come before the pieces, because a transaction must not reach the store before the choice of its cluster.
Status ArchiveWriter::write_links(bool chooses) {
  if (!branch_.base()) return Status::ok();
  if (branch_.facts().descent.duty != Descent::Duty::kNone) DQLITE_TRY(branch_.do_duty());
  return chooses || branch_.links().must_make_fork() ? branch_.choose(chooses, source_.now()) : Status::ok();
}

// Entries that change no database never count as lag. But while one is held, its whole segment of the Raft log stays, with any
// deleted rows.
bool ArchiveWriter::holds_entries_too_long() {
  if (branch_.status().hold_after >= held_entry_) {
    held_entry_ = branch_.facts().applied;
    held_since_ = source_.now();
  }
  return branch_.age_of(held_since_) >= kLongestFollowerHold;
}

Status ArchiveWriter::copy_log(const std::optional<ArchiveMonitor::Request>& request) {
  if (is_inspection_due()) DQLITE_TRY(branch_.inspect());
  DQLITE_TRY(write_links(request && request->chooses));
  if (branch_.links().is_dormant()) return Status::ok();
  const auto is_overdue = [this] {
    if (!branch_.is_behind()) return false;
    return holds_entries_too_long() ||
           monitor_.sample(source_.newest_change(), source_.now()).lag >= follower_delay(branch_);
  };
  // Only the founder knows the origin, so it writes that even if it does not lead.
  bool is_due = request || branch_.links().lacks_origin() || (branch_.is_leader() && branch_.is_piece_due());
  if (!is_due && !branch_.is_leader() && is_overdue()) {
    DQLITE_TRY(branch_.follow());
    is_due = is_overdue();
  }
  if (is_due) DQLITE_TRY(branch_.write_pieces(branch_.facts().applied));
  // The answer to a check must not precede the warning of a fork that these pieces have made.
  return request && request->checks_store && branch_.inspection().is_outdated ? branch_.inspect()
                                                                              : Status::ok();
}

}  // namespace dqlite::extension::archive
