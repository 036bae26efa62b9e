#include "extension/archive/archive_writer.h"

#include <algorithm>
#include <utility>

#include "codec/base/event_log.h"
#include "extension/archive/fetcher.h"

namespace dqlite::extension::archive {
namespace {

using namespace std::chrono_literals;

constexpr auto kInspectionInterval = 1h;
constexpr auto kFollowerDelay = 50s;  // beyond `every`
constexpr auto kDelayPerRank = 10s;
constexpr size_t kHighestRank = 9;
constexpr auto kFollowerBaseDelay = 1h;
constexpr std::chrono::days kBusyBaseInterval{1};
constexpr std::chrono::days kIdleBaseInterval{7};
constexpr auto kLongestBaseStall = 10min;  // checkpoints keep old pages for a base that is being written
constexpr int kMostInterruptedDrills = 7;  // the backoffs between them take two minutes
// These two bound the time of a restore, in which each piece costs a request.
constexpr uint64_t kLeastBytesBetweenBases = 64 << 20;
constexpr uint64_t kLeastPieceWeight = 16 << 10;

std::string gap_before(raft::Index index) {
  return "the archive has a gap before Raft log entry " + std::to_string(index) +
         ": objects or their key were lost, or the store was unavailable for longer than the log could be "
         "held; dqlite_archive shows what can be restored";
}

}  // namespace

void ArchiveWriter::use(std::shared_ptr<ObjectStore> objects) {
  if (objects_ && objects_->store().description() != objects->store().description()) forget_store();
  if (objects_ && objects_->settings().keys.front() != objects->settings().keys.front()) abandon_base();
  objects_ = std::move(objects);
  status_.every = objects_->settings().every;
  needs_inspection_ = true;
  piece_retry_.reset();
  task_retry_.reset();
}

bool ArchiveWriter::step(const std::optional<ArchiveMonitor::Request>& request) {
  const auto now = [this] { return source_.now(); };
  const auto answer = [&](const Status& status) {
    publish();
    if (request) monitor_.answer(request->number, status);
  };
  refresh();
  if (facts_.role < LogFacts::Role::kFollower) {
    abandon_base();
    answer(facts_.role == LogFacts::Role::kStarting
               ? Status(Code::kNoQuorum, "this node is still catching up")
               : Status(Code::kRefused, "this node has no data: it is a spare, or belongs to no cluster"));
    return false;
  }
  const bool is_failing = piece_retry_.has_failed() || task_retry_.has_failed();
  if (base_writer_ && is_failing && age_of(base_advanced_at_) > kLongestBaseStall) abandon_base();
  if (!request && !piece_retry_.is_due(now())) {
    publish();
    return false;
  }
  if (request && request->checks_store &&
      std::exchange(inspected_request_, request->number) != request->number)
    needs_inspection_ = true;
  if (!piece_retry_.attempt([&] { return copy_log(request.has_value()); }, now)) {
    needs_inspection_ = true;
    answer(piece_retry_.failure());
    return false;
  }
  piece_retry_.reset();
  if (base_) answer(Status::ok());

  const bool is_base_requested = request && !base_;
  const bool has_advanced = (is_base_requested || task_retry_.is_due(now())) &&
                            task_retry_.attempt([&] { return advance_tasks(is_base_requested); }, now);
  publish();
  if (is_base_requested && (base_ || !has_advanced)) answer(base_ ? Status::ok() : task_retry_.failure());
  return has_advanced && !tasks_.empty() && !is_drilling();
}

// A forced recovery gives the node another cluster, and so another folder.
void ArchiveWriter::refresh() {
  const raft::ClusterId cluster = facts_.cluster;
  facts_ = source_.facts();
  if (facts_.cluster != cluster) forget_store();
}

void ArchiveWriter::forget_store() {
  progress_.reset();
  base_.reset();
  restorable_.reset();
  base_writer_.reset();
  had_base_ = false;
  needs_inspection_ = true;
}

void ArchiveWriter::publish() {
  if (base_ && progress_) restorable_ = progress_->tip;
  status_.has_data = facts_.role >= LogFacts::Role::kFollower;
  status_.hold_after = progress_ ? progress_->tip.index : 0;
  status_.restorable = restorable_ ? restorable_->index : 0;
  status_.base_time = base_ ? std::optional(base_->head.time) : std::nullopt;
  status_.failure = (piece_retry_.has_failed() ? piece_retry_ : task_retry_).failure().message();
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
    Result<std::optional<raft::EntryId>> end = copier().find_own_end(listing, objection);
    if (!end) refresh();
    if (facts_.start == start || facts_.cluster != listing.cluster) return end;
  }
}

Status ArchiveWriter::inspect() {
  DQLITE_TRY_VALUE(const Listing listing, list_cluster(objects_->store(), facts_.cluster, is_cancelled_));
  const raft::ClusterId cluster = facts_.cluster;
  refresh();  // the node may have applied what was written during the listing
  if (facts_.cluster != cluster) return {Code::kBusy, "the cluster's ID has changed"};
  std::string objection;
  DQLITE_TRY_VALUE(const std::optional<raft::EntryId> end, find_own_end(listing, &objection));
  if (!objection.empty())
    note_incident("the archive has a piece that this node cannot continue: " + objection);
  const std::optional<Branch> branch = end ? std::optional(Branch(listing, *end)) : std::nullopt;
  // A member that began with a snapshot may have left a gap, which this node can close.
  if (branch && base_ && progress_ && progress_->tip.index < branch->origin().index &&
      progress_->tip.index >= facts_.start.index) {
    const Status written = write_pieces(branch->origin().index);
    return written ? inspect() : written;
  }
  const std::optional<NewestBase> known = std::exchange(base_, std::nullopt);
  progress_.reset();
  if (branch) {
    adopt(listing, *branch);
    const bool has_lost_base = known && branch->first_time() > known->head.time + 1s;
    const bool has_lost_tip =
        restorable_ && restorable_->index <= branch->tip().index && !branch->contains(*restorable_);
    if (base_ && (has_lost_base || has_lost_tip)) note_incident(gap_before(branch->origin().index + 1));
  }
  DQLITE_TRY(read_newest_head());
  had_base_ |= !listing.heads.empty();
  orphan_parts_ = static_cast<size_t>(std::ranges::count_if(listing.parts, [&](const Object& part) {
    return std::ranges::none_of(listing.heads, std::bind_front(is_same_base, part));
  }));
  needs_inspection_ = false;
  inspected_at_ = source_.now();
  inspected_index_ = facts_.applied;
  led_term_ = is_leader() ? facts_.term : 0;
  Status status = read_drill_report(listing);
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
  base_ = NewestBase{head, listing.base_bytes(head)};
  std::optional<UtcTime> written_at;
  for (const Object& piece : branch.pieces()) {
    if (piece.time <= head.time || piece.last <= head.last) continue;
    add_piece(piece);
    if (!written_at) written_at = piece.time;
  }
  // A restart must not restart the wait for a base that is overdue.
  if (!restorable_ && head.time + base_interval() <= now)
    status_.base_due_since = std::max(head.time + base_interval(), written_at.value_or(head.time));
}

// A branch is not continued if its base needs a key that has been removed from the settings.
Status ArchiveWriter::read_newest_head() {
  if (!base_) return Status::ok();
  const Result<Bytes> head = objects_->read(name_of(facts_.cluster, base_->head), is_cancelled_);
  const Status read = head.status();
  if (const auto header = head ? vfs::decode_snapshot_header(*head) : read) base_->missing = header->missing;
  if (read.code() != Code::kRefused) return is_damage(read) ? Status::ok() : read;
  if (!base_writer_) progress_.reset();
  base_.reset();
  return Status::ok();
}

Status ArchiveWriter::read_drill_report(const Listing& listing) {
  const Object* drill = listing.newest_drill();
  if (drill == nullptr || age_of(drill->time) >= age_of(drill_at_)) return Status::ok();
  const Result<Bytes> report = objects_->read(name_of(facts_.cluster, *drill), is_cancelled_);
  if (!report) return is_damage(report.status()) ? Status::ok() : report.status();
  drill_at_ = drill->time;
  status_.drill_problem = drill_problem_in(*report);
  return Status::ok();
}

// Lists only the pieces after the tip, and moves the tip to the last piece that ends in the Raft log.
Status ArchiveWriter::follow() {
  if (!progress_) return Status::ok();
  const raft::EntryId tip = progress_->tip;
  const Result<Listing> listing = list_cluster(objects_->store(), facts_.cluster, is_cancelled_,
                                               folder_of(facts_.cluster, ObjectKind::kPiece),
                                               name_of(facts_.cluster, {.last = {tip.index + 1, 0}}));
  DQLITE_TRY_VALUE(const std::optional<raft::EntryId> found,
                   listing ? find_own_end(*listing, nullptr) : listing.status());
  const std::optional<raft::EntryId>& end = found;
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

Status ArchiveWriter::copy_log(bool is_requested) {
  DQLITE_TRY(is_inspection_due() ? inspect() : Status::ok());
  const auto is_overdue = [this] {
    return base_ && progress_ && progress_->tip.index < facts_.applied && !needs_inspection_ &&
           monitor_.sample(source_.newest_change(), source_.now()).lag >= follower_delay();
  };
  bool is_due = is_requested;
  if (!is_due && is_leader())
    is_due = age_of(piece_at_) >= status_.every || facts_.appended_bytes >= appended_at_piece_ + kPieceBytes;
  if (!is_due && !is_leader() && is_overdue()) {
    DQLITE_TRY(follow());
    is_due = is_overdue();
  }
  return is_due ? write_pieces(facts_.applied) : Status::ok();
}

// If the Raft log no longer has the entries, the branch is abandoned, and a base is due.
Status ArchiveWriter::write_pieces(raft::Index end) {
  while (progress_ && progress_->tip.index < end) {
    const Result<Object> piece = copier().write_piece(progress_->tip, end);
    if (piece.status().code() == Code::kNotFound) {
      progress_.reset();
      base_.reset();
      abandon_base();
    } else if (!piece) {
      return piece.status();
    } else {
      progress_->tip = piece->last;
      add_piece(*piece);
      piece_at_ = facts_.time;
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

std::chrono::milliseconds ArchiveWriter::base_interval() const {
  return base_ && source_.newest_change() <= base_->head.last.index ? kIdleBaseInterval : kBusyBaseInterval;
}

bool ArchiveWriter::is_base_due() const {
  const auto is_back = [this](const vfs::CheckpointRecord& record) {
    return !source_.lacks_database(record.database);
  };
  return !base_ || std::ranges::any_of(base_->missing, is_back) ||
         base_->later_bytes > std::max(base_->size_bytes, kLeastBytesBetweenBases) ||
         age_of(base_->head.time) >= base_interval();
}

// A follower inspects the store first, and keeps waiting while parts of another member's base are arriving.
Result<bool> ArchiveWriter::has_turn_for_base() {
  if (!is_base_due() || is_leader()) return is_base_due();
  if (!status_.base_due_since || age_of(inspected_at_) < follower_delay() ||
      age_of(*status_.base_due_since) < follower_delay() + (base_ ? kFollowerBaseDelay : 0h))
    return false;
  const size_t before = orphan_parts_;
  DQLITE_TRY(inspect());
  return is_base_due() && orphan_parts_ <= before;
}

// A drill follows the first base and the successor of a partial one, and precedes each other base.
Status ArchiveWriter::advance_tasks(bool is_base_requested) {
  if (is_drilling()) return drill_.wait_for(0s) == std::future_status::ready ? finish_drill() : Status::ok();
  if (base_writer_) return continue_base();
  // A drill needs a base, and another member may have written the base that was due.
  while (!tasks_.empty() &&
         (tasks_.front() == Task::kDrill ? !base_ : tasks_.front() == Task::kBase && !is_base_due()))
    tasks_.pop_front();
  if (tasks_.empty()) {
    const Result<bool> has_turn = is_base_requested ? true : has_turn_for_base();
    if (has_turn) task_retry_.reset();
    if (!has_turn || !*has_turn) return has_turn.status();
    tasks_ = base_ && base_->missing.empty() ? std::deque{Task::kDrill, Task::kBase}
                                             : std::deque{Task::kBase, Task::kDrill};
  }
  if (tasks_.front() != Task::kDrill) return begin_base();
  begin_drill();
  return Status::ok();
}

Status ArchiveWriter::begin_base() {
  BaseWriter writer(facts_.cluster, is_cancelled_);
  DQLITE_TRY(writer.begin(source_));
  const Object head = base_writer_.emplace(std::move(writer)).head();
  base_advanced_at_ = source_.now();
  if (!base_ && (restorable_ || (had_base_ && is_leader()))) note_incident(gap_before(head.last.index + 1));
  if (tasks_.front() == Task::kRepair && progress_) progress_->tip = std::min(progress_->tip, head.previous);
  return continue_base();
}

Status ArchiveWriter::continue_base() {
  refresh();
  if (!base_writer_) return Status::ok();
  const Object head = base_writer_->head();
  if (!progress_ || progress_->origin.index > head.previous.index)
    progress_ = Progress{head.previous, head.previous};
  publish();
  const bool is_last = !base_writer_->has_parts_left();
  Status status =
      is_last ? write_pieces(std::max(facts_.applied, head.last.index)) : base_writer_->write_part(*objects_);
  if (!base_writer_) return {Code::kBusy, "the Raft log was compacted while a base was written"};
  if (status && is_last) status = base_writer_->write_head(*objects_);
  if (!status) return status;
  task_retry_.reset();
  base_advanced_at_ = source_.now();
  if (!is_last) return status;

  base_ = NewestBase{head, base_writer_->head().size_bytes, 0, base_writer_->missing()};
  had_base_ = true;
  base_writer_.reset();
  tasks_.pop_front();
  base::log_event(base::Level::kInfo, "base archived",
                  {{"index", head.last.index}, {"bytes", base_->size_bytes}});
  return status;
}

void ArchiveWriter::abandon_base() {
  if (base_writer_) base_writer_->remove_parts(*objects_);
  base_writer_.reset();
}

void ArchiveWriter::begin_drill() {
  drill_at_ = source_.now();
  drill_ = Drill{.objects = objects_,
                 .cluster = facts_.cluster,
                 .tip = progress_ ? progress_->tip : raft::EntryId{},
                 .now = drill_at_,
                 .scratch_directory = source_.scratch_directory(),
                 .database_bytes = source_.database_bytes(),
                 .is_last_attempt = interrupted_drills_ >= kMostInterruptedDrills,
                 .is_cancelled = is_cancelled_}
               .start();
}

Status ArchiveWriter::finish_drill() {
  interrupted_drills_++;
  DQLITE_TRY_VALUE(const Drill::Outcome outcome, drill_.get());
  interrupted_drills_ = 0;
  task_retry_.reset();
  tasks_.pop_front();
  if (outcome.has_failed) tasks_ = {Task::kRepair};
  needs_inspection_ = true;  // the deletion has moved the branch's origin
  status_.drill_problem = outcome.problem;
  if (outcome.problem.empty()) base::log_event(base::Level::kInfo, "drill passed");
  return Status::ok();
}

}  // namespace dqlite::extension::archive
