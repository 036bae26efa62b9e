#include "extension/archive/archive_writer.h"

#include <sys/resource.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>
#include <future>
#include <utility>

#include "codec/base/event_log.h"
#include "codec/base/memory_retry.h"
#include "codec/base/thread.h"
#include "extension/archive/base_writer.h"
#include "extension/archive/drill.h"
#include "extension/archive/fetcher.h"

namespace dqlite::extension::archive {
namespace {

using namespace std::chrono_literals;

constexpr std::chrono::seconds kLongestBackoff = 1min;
constexpr auto kInspectionInterval = 1h;
constexpr auto kFollowerDelay = 50s;  // beyond `every`
constexpr auto kDelayPerRank = 10s;
constexpr size_t kHighestRank = 9;
constexpr auto kFollowerBaseDelay = 1h;
constexpr std::chrono::days kBusyBaseInterval{1};
constexpr std::chrono::days kIdleBaseInterval{7};
// These two bound the time of a restore, in which each piece costs a request.
constexpr uint64_t kLeastBytesBetweenBases = 64 << 20;
constexpr uint64_t kLeastPieceWeight = 16 << 10;

std::string gap_before(raft::Index index) {
  return "the archive has a gap before Raft log entry " + std::to_string(index) +
         ": objects were lost, or the store was away for longer than the log could be held; dqlite_archive shows "
         "what can be restored";
}

}  // namespace

ArchiveWriter::ArchiveWriter(LogSource& source, ObjectStore& objects, ArchiveMonitor& monitor,
                             IsCancelled is_cancelled)
    : source_(source), objects_(objects), monitor_(monitor), is_cancelled_(std::move(is_cancelled)) {
  // New settings, such as a renewed token, end no warning and restart no timer.
  status_ = monitor.published();
  status_.every = objects.settings().every;
}

void ArchiveWriter::step() {
  const std::optional<ArchiveMonitor::Request> request = monitor_.open_request();
  refresh();
  Status outcome(Code::kRefused, "this node has no data: it is a spare, or belongs to no cluster");
  if (facts_.role == LogFacts::Role::kStarting) outcome = {Code::kNoQuorum, "this node is still catching up"};
  if (facts_.role >= LogFacts::Role::kFollower && (request || age_of(failed_at_) >= backoff_)) {
    needs_inspection_ |= request && request->checks_store;
    outcome = work(request.has_value());
    needs_inspection_ |= !outcome;
    // A follower that waits for its next turn to write a base has not succeeded yet.
    if (!outcome || !is_base_due()) status_.failure = outcome.message();
    failed_at_ = source_.now();
    backoff_ = outcome ? 0s : std::clamp(2 * backoff_, 1s, kLongestBackoff);
  }
  publish();
  if (request) monitor_.answer(request->number, outcome);
}

Status ArchiveWriter::work(bool is_requested) {
  Status status = is_inspection_due() ? inspect() : Status::ok();
  if (status) status = keep_up();
  if (!status) return status;
  const Result<bool> has_turn = is_requested && !base_ ? true : has_turn_for_base();
  if (!has_turn) return has_turn.status();
  // A drill precedes each base but the first, and follows that one.
  if (drill_ == DrillState::kDone && !is_base_due()) drill_ = DrillState::kIdle;
  if (*has_turn && drill_ == DrillState::kIdle) drill_ = DrillState::kDue;
  if (base_ && drill_ == DrillState::kDue) status = run_drill();
  if (!status || (!*has_turn && !drill_has_failed_)) return status;
  return write_base();
}

// A forced recovery gives the node another cluster, and so another folder.
void ArchiveWriter::refresh() {
  const raft::ClusterId cluster = facts_.cluster;
  facts_ = source_.facts();
  if (facts_.cluster == cluster) return;
  progress_.reset();
  base_.reset();
  restorable_.reset();
  had_base_ = false;
  needs_inspection_ = true;
}

void ArchiveWriter::publish() {
  if (base_ && progress_) restorable_ = progress_->tip;
  status_.has_data = facts_.role != LogFacts::Role::kNone;
  status_.hold_after = progress_ ? progress_->tip.index : 0;
  status_.restorable = restorable_ ? restorable_->index : 0;
  status_.base_time = base_ ? std::optional(base_->time) : std::nullopt;
  if (!status_.has_data || !is_base_due()) {
    status_.base_due_since.reset();
  } else if (!status_.base_due_since) {
    status_.base_due_since = source_.now();
  }
  monitor_.publish(status_);
}

void ArchiveWriter::note_incident(const std::string& incident) {
  status_.incident = incident;
  status_.incident_time = source_.now();
}

std::chrono::milliseconds ArchiveWriter::follower_delay() const {
  return status_.every + kFollowerDelay +
         static_cast<int>(std::min(facts_.rank, kHighestRank)) * kDelayPerRank;
}

// --- what the store has ---

bool ArchiveWriter::is_inspection_due() const {
  if (needs_inspection_ || !is_leader()) return needs_inspection_;
  return led_term_ != facts_.term ||
         (facts_.applied > inspected_index_ && age_of(inspected_at_) >= kInspectionInterval);
}

// A compaction may drop the entries that are being compared. The log then has another start to compare with.
Result<std::optional<raft::EntryId>> ArchiveWriter::find_own_end(const Listing& listing,
                                                                 std::string* objection) {
  for (;;) {
    const raft::EntryId start = facts_.start;
    Result<std::optional<raft::EntryId>> end = copier_.find_own_end(listing, objection);
    if (!end) refresh();
    if (facts_.start == start || facts_.cluster != listing.cluster) return end;
  }
}

Status ArchiveWriter::inspect() {
  const Result<Listing> listing = list_cluster(objects_.store(), facts_.cluster, is_cancelled_);
  if (!listing) return listing.status();
  const raft::ClusterId cluster = facts_.cluster;
  refresh();  // the node may have applied what was written during the listing
  if (facts_.cluster != cluster) return {Code::kBusy, "the cluster's ID has changed"};
  std::string objection;
  const Result<std::optional<raft::EntryId>> end = find_own_end(*listing, &objection);
  if (!end) return end.status();
  if (!objection.empty())
    note_incident("the archive has a piece that this node cannot continue: " + objection);
  const std::optional<NewestBase> known = std::exchange(base_, std::nullopt);
  progress_.reset();
  if (const std::optional<raft::EntryId>& tip = *end) {
    const Branch branch(*listing, *tip);
    adopt(*listing, branch);
    const bool has_lost_base = known && branch.first_time() > known->time + 1s;
    if (base_ && (has_lost_base ||
                  (restorable_ && restorable_->index <= tip->index && !branch.contains(*restorable_))))
      note_incident(gap_before(branch.origin().index + 1));
  }
  had_base_ |= !listing->heads.empty();
  orphan_parts_ = static_cast<size_t>(std::ranges::count_if(listing->parts, [&](const Object& part) {
    return std::ranges::none_of(listing->heads, std::bind_front(is_same_base, part));
  }));
  needs_inspection_ = false;
  inspected_at_ = source_.now();
  inspected_index_ = facts_.applied;
  led_term_ = is_leader() ? facts_.term : 0;
  Status status = read_drill_report(*listing);
  publish();
  return status;
}

// The newest base is the one nearest to the present, because a wrong clock may have dated one years ahead.
void ArchiveWriter::adopt(const Listing& listing, const Branch& branch) {
  progress_ = Progress{branch.origin(), branch.tip()};
  if (branch.heads().empty()) return;
  const UtcTime now = source_.now();
  const Object& head = *std::ranges::min_element(
      branch.heads(), {}, [now](const Object& each) { return time_between(now, each.time); });
  base_ = NewestBase{head.last.index, head.time, listing.base_bytes(head)};
  for (const Object& piece : branch.pieces()) {
    if (piece.time > head.time && piece.last > head.last)
      base_->later_bytes += std::max(piece.size_bytes, kLeastPieceWeight);
  }
}

Status ArchiveWriter::read_drill_report(const Listing& listing) {
  const Object* drill = listing.newest_drill();
  if (drill == nullptr || age_of(drill->time) >= age_of(drill_at_)) return Status::ok();
  const Result<Bytes> report = objects_.read(name_of(facts_.cluster, *drill), is_cancelled_);
  if (!report) return is_damage(report.status()) ? Status::ok() : report.status();
  drill_at_ = drill->time;
  status_.drill_problem = drill_problem_in(*report);
  return Status::ok();
}

// Lists only the pieces after the tip, and moves the tip to the last one that ends in the log.
Status ArchiveWriter::follow() {
  if (!progress_) return Status::ok();
  const raft::EntryId tip = progress_->tip;
  const Result<Listing> listing = list_cluster(objects_.store(), facts_.cluster, is_cancelled_,
                                               folder_of(facts_.cluster, ObjectKind::kPiece),
                                               name_of(facts_.cluster, {.last = {tip.index + 1, 0}}));
  const Result<std::optional<raft::EntryId>> found =
      listing ? find_own_end(*listing, nullptr) : listing.status();
  if (!found) return found.status();
  const std::optional<raft::EntryId>& end = *found;
  if (!end) return Status::ok();
  const Branch branch(*listing, *end);
  if (branch.contains(tip)) {
    for (const Object& piece : branch.pieces()) add_piece(piece);
    progress_->tip = *end;
  } else {
    needs_inspection_ = true;
  }
  publish();
  return Status::ok();
}

// --- pieces ---

// Writes the pieces that are due. Also called between the parts of a base, and during a drill.
Status ArchiveWriter::keep_up() {
  const std::optional<ArchiveMonitor::Request> request = monitor_.open_request();
  refresh();
  const auto is_overdue = [this] {
    return base_ && !needs_inspection_ &&
           monitor_.sample(source_.newest_change(), source_.now()).lag >= follower_delay();
  };
  bool is_due = request.has_value();
  if (!is_due && is_leader())
    is_due = age_of(piece_at_) >= status_.every || facts_.appended_bytes >= appended_at_piece_ + kPieceBytes;
  if (!is_due && !is_leader() && is_overdue()) {
    if (Status followed = follow(); !followed) return followed;
    is_due = is_overdue();
  }
  Status status = is_due ? write_pieces() : Status::ok();
  if (status && request && base_) monitor_.answer(request->number, status);
  return status;
}

Status ArchiveWriter::write_pieces() {
  while (progress_ && progress_->tip.index < facts_.applied) {
    const UtcTime begun = source_.now();
    const Result<Object> piece = copier_.write_piece(progress_->tip);
    if (piece.status().code() == Code::kNotFound) {
      progress_.reset();
      base_.reset();
    } else if (!piece) {
      return piece.status();
    } else {
      progress_->tip = piece->last;
      add_piece(*piece);
      piece_at_ = begun;
      appended_at_piece_ = facts_.appended_bytes;
    }
    publish();
  }
  return Status::ok();
}

void ArchiveWriter::add_piece(const Object& piece) {
  if (base_) base_->later_bytes += std::max(piece.size_bytes, kLeastPieceWeight);
}

// --- bases and drills ---

bool ArchiveWriter::is_base_due() const {
  return !base_ || base_->later_bytes > std::max(base_->size_bytes, kLeastBytesBetweenBases) ||
         age_of(base_->time) >=
             (source_.newest_change() > base_->last ? kBusyBaseInterval : kIdleBaseInterval);
}

// A follower inspects the store first, and waits on while parts of another member's base are arriving.
Result<bool> ArchiveWriter::has_turn_for_base() {
  if (!is_base_due() || is_leader()) return is_base_due();
  if (!status_.base_due_since || age_of(inspected_at_) < follower_delay() ||
      age_of(*status_.base_due_since) < follower_delay() + (base_ ? kFollowerBaseDelay : 0h))
    return false;
  const size_t before = orphan_parts_;
  if (Status inspected = inspect(); !inspected) return inspected;
  return is_base_due() && orphan_parts_ <= before;
}

Status ArchiveWriter::write_base() {
  BaseWriter writer(objects_, facts_.cluster, is_cancelled_);
  if (Status begun = writer.begin(source_); !begun) return begun;
  const Object& head = writer.head();
  if (!base_ && (restorable_ || (had_base_ && is_leader()))) note_incident(gap_before(head.last.index + 1));
  if (!progress_ || progress_->origin.index > head.previous.index)
    progress_ = Progress{head.previous, head.previous};
  publish();

  Status status;
  while (status && progress_ && writer.has_parts_left()) {
    status = writer.write_part();
    if (status) status = keep_up();
  }
  refresh();
  if (status) status = write_pieces();
  if (status && (!progress_ || progress_->tip.index < head.last.index))
    status = {Code::kBusy, "the Raft log was compacted while a base was written"};
  if (!status) writer.abandon();
  if (status) status = writer.write_head();
  if (!status) return status;

  drill_ = base_ ? DrillState::kIdle : DrillState::kDue;
  drill_has_failed_ = false;
  base_ = NewestBase{head.last.index, head.time, head.size_bytes};
  had_base_ = true;
  base::log_event(base::Level::kInfo, "base archived",
                  {{"index", head.last.index}, {"bytes", head.size_bytes}});
  return Status::ok();
}

// The drill has a thread of low priority, and this one continues to write pieces.
Status ArchiveWriter::run_drill() {
  if (!progress_) return Status::ok();
  const Drill drill{objects_,
                    facts_.cluster,
                    progress_->tip,
                    source_.now(),
                    source_.scratch_directory(),
                    source_.database_bytes(),
                    is_cancelled_};
  std::future<Result<Drill::Outcome>> running;  // its destructor waits
  {
    const base::BlockedSignals blocked;
    running = std::async(std::launch::async, [&drill] {
      base::have_thread_data();
      (void)::setpriority(PRIO_PROCESS, static_cast<id_t>(::syscall(SYS_gettid)), 19);
      return drill.run();
    });
  }
  Status kept;
  while (running.wait_for(20ms) != std::future_status::ready) {
    if (kept) kept = keep_up();
    if (kept) continue;
    status_.failure = kept.message();
    publish();
    if (const auto request = monitor_.open_request()) monitor_.answer(request->number, kept);
  }
  const Result<Drill::Outcome> outcome = running.get();
  if (!outcome) return outcome.status();
  drill_ = DrillState::kDone;
  drill_at_ = drill.now;
  drill_has_failed_ = outcome->has_failed;
  status_.drill_problem = outcome->problem;
  if (outcome->problem.empty())
    base::log_event(base::Level::kInfo, "drill passed", {{"index", drill.tip.index}});
  return kept;
}

}  // namespace dqlite::extension::archive
