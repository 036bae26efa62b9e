#include "extension/archive/branch_writer.h"

#include <algorithm>
#include <optional>
#include <string>
#include <tuple>
#include <utility>

#include "codec/base/log/event_log.h"
#include "extension/archive/entry_reader.h"
#include "extension/archive/fetcher.h"
#include "extension/archive/listing.h"
#include "extension/archive/log_source.h"
#include "extension/archive/store/object_store.h"

namespace dqlite::extension::archive {
namespace {

using namespace std::chrono_literals;

constexpr size_t kPieceBytes = 8 << 20;
constexpr int kMostComparisons = 4;                     // a replaced key makes every piece unreadable
constexpr uint64_t kLeastBytesBetweenBases = 64 << 20;  // bounds the time of a restore
// Each piece costs a restore a request. With fewer, the listings that accompany a base cost more than it saves.
constexpr size_t kLeastPiecesBetweenBases = 500;
// Listings grow with the archive, so at least 1/100 of all pieces must also be newer than the last base.
constexpr size_t kPieceCountDivisor = 100;

// True if `line` can restore every state that could be restored from `base`. The order by time and the order by
// index must agree, because the clock of another member may be wrong, and an idle cluster repeats an index.
bool reaches_back_to(const Line& line, const BranchWriter::Base& base) {
  const std::optional<size_t> branch = line.branch_of(base.cluster);
  return branch && std::ranges::any_of(line.heads(), [&](const Line::Item& head) {
           return head.last <= Place{*branch, base.head.last.index} && head.object.time <= base.head.time;
         });
}

std::string gap_before(raft::Index index) {
  return "the archive has a gap before Raft log entry " + std::to_string(index) +
         ": objects or their key were lost, or the store was unavailable for longer than the log could be "
         "held; dqlite_archive shows what can be restored";
}

// Compares the pieces in a store with a node's Raft log, and writes new ones. It keeps no state.
struct LogCopier {
  // Returns the last entry of the newest piece or base that ends in the node's log. With `objection` the content of a
  // piece must equal the log, too; why one was rejected is then stored there.
  Result<std::optional<raft::EntryId>> find_own_end(const Listing& listing, std::string* objection) const;
  // Writes the entries after `previous` up to `end`, which is applied, as far as they fit one piece. kNotFound: the log does
  // not have them any more. Errors of the store never have that code.
  Result<Object> write_piece(raft::EntryId previous, raft::Index end) const;

  LogSource& source;
  const LogFacts& facts;
  ObjectStore& objects;
  const Cancel& is_cancelled;

 private:
  Result<bool> is_in_log(raft::EntryId entry) const;
  Status compare(const Object& piece) const;
};

Result<std::optional<raft::EntryId>> LogCopier::find_own_end(const Listing& listing,
                                                             std::string* objection) const {
  std::vector<const Object*> ends;
  for (const std::vector<Object>* list : {&listing.pieces, &listing.heads}) {
    for (const Object& object : *list) {
      if (object.last.index >= facts.start.index && object.last.index <= facts.applied)
        ends.push_back(&object);
    }
  }
  std::ranges::sort(ends, std::greater(), [](const Object* end) {
    return std::tuple(end->last, end->kind == ObjectKind::kPiece, end->time);
  });
  int comparisons = 0;
  for (const Object* end : ends) {
    DQLITE_TRY_VALUE(const bool is_own, is_in_log(end->last));
    if (!is_own) continue;
    const Status same =
        objection != nullptr && end->kind == ObjectKind::kPiece ? compare(*end) : Status::ok();
    if (same) return std::optional(end->last);
    if (!is_damage(same)) return same;
    if (comparisons++ == 0) *objection = same.message();
    if (comparisons == kMostComparisons) break;
  }
  return std::optional<raft::EntryId>();
}

Result<bool> LogCopier::is_in_log(raft::EntryId entry) const {
  if (entry.index == facts.start.index) return entry == facts.start;
  DQLITE_TRY_VALUE(const std::vector<raft::Entry> entries, source.read(entry.index, 1));
  return !entries.empty() && entries.front().id() == entry;
}

// Compares those entries of `piece` that the Raft log still has.
Status LogCopier::compare(const Object& piece) const {
  const std::string name = name_of(facts.cluster, piece);
  DQLITE_TRY_VALUE(const Bytes content, objects.read(name, is_cancelled));
  const Result<std::vector<PieceEntry>> stored = decode_piece(piece, content);
  if (!stored) return stored.status().in(name + " is corrupt");
  const raft::Index first = std::max(piece.previous.index, facts.start.index) + 1;
  const Result<std::vector<raft::Entry>> entries = source.read(first, content.size());
  if (!entries) return {Code::kBusy, entries.status().message()};
  for (const raft::Entry& entry : *entries) {
    if (entry.index > piece.last.index) break;
    const ByteView payload = entry.payload ? ByteView(*entry.payload) : ByteView();
    if (!std::ranges::equal(payload, (*stored)[entry.index - piece.previous.index - 1].payload)) {
      return {Code::kRefused,
              name +
                  " differs from this node's Raft log, so a copy of this cluster writes to the "
                  "same store; stop that copy, or give it another store"};
    }
  }
  return Status::ok();
}

Result<Object> LogCopier::write_piece(raft::EntryId previous, raft::Index end) const {
  DQLITE_TRY_VALUE(std::vector<raft::Entry> read, source.read(previous.index + 1, kPieceBytes));
  if (read.empty()) return Status(Code::kBusy, "the Raft log is still being written");
  const auto is_beyond = [&](const raft::Entry& entry) {
    return entry.term != read.front().term || entry.index > end ||
           entry.index - previous.index > kMostPieceEntries;
  };
  const std::span<const raft::Entry> entries(read.begin(), std::ranges::find_if(read, is_beyond));
  // The archive must have every transaction up to the time of a piece. Therefore only a leader that writes all its
  // applied entries may use the current time.
  const UtcTime marked = latest_time_of(entries).value_or(facts.time);
  const bool is_complete = facts.role == LogFacts::Role::kLeader && entries.back().index == facts.applied;
  Object piece{ObjectKind::kPiece, entries.back().id(), previous,
               is_complete ? std::max(facts.time, marked) : marked};
  const Bytes content = encode_piece(entries);
  read.clear();  // frees their memory before the compression takes as much again
  const Result<uint64_t> size = objects.write(name_of(facts.cluster, piece), content, is_cancelled);
  if (!size) return Status(Code::kIo, size.status().message());
  piece.size_bytes = *size;
  return piece;
}

}  // namespace

void BranchWriter::use(std::shared_ptr<ObjectStore> objects) {
  if (objects_ && objects_->store().description() != objects->store().description()) forget_store();
  if (objects_ && objects_->settings().keys.front() != objects->settings().keys.front()) abandon_base();
  objects_ = std::move(objects);
  status_.every = objects_->settings().every;
  require_inspection();
}

// A forced recovery gives the node another cluster, and so another folder.
void BranchWriter::refresh() {
  const raft::ClusterId cluster = facts_.cluster;
  facts_ = source_.facts();
  if (facts_.cluster != cluster) forget_store();
}

void BranchWriter::forget_store() {
  progress_.reset();
  base_.reset();
  restorable_.reset();
  base_writer_.reset();
  had_base_ = false;
  has_stored_ = false;
  links_.forget();
  require_inspection();
}

void BranchWriter::publish(const Status& failure) {
  status_.failure = failure.message();
  publish();
}

void BranchWriter::publish() {
  if (base_ && progress_ && facts_.descent.duty == Descent::Duty::kNone)
    restorable_ = {*base_, progress_->tip.index};
  status_.rivalry = links_.warning();
  status_.has_fork = links_.has_fork();
  const std::optional<Object>& origin = facts_.descent.origin;
  status_.inherited = origin && links_.lacks_origin() ? std::optional(origin->target()) : std::nullopt;
  status_.has_data = facts_.role >= LogFacts::Role::kFollower;
  if (base_) has_stored_ = true;
  // A follower writes nothing while the leader does, so until the first base it learns only that it can list the store.
  const bool has_listed = inspection_.time != UtcTime() && status_.failure.empty();
  status_.has_store_worked = has_stored_ || (!is_leader() && has_listed);
  status_.hold_after = progress_ ? progress_->tip.index : 0;
  status_.restorable = restorable_ ? restorable_->tip : 0;
  status_.base_time = base_ ? std::optional(base_->head.time) : std::nullopt;
  if (!status_.has_data || !is_base_due()) {
    status_.base_due_since.reset();
  } else if (!status_.base_due_since) {
    status_.base_due_since = source_.now();
  }
  monitor_.publish(status_);
}

void BranchWriter::note_incident(const std::string& incident) {
  status_.incident = incident;
  status_.incident_time = source_.now();
}

// --- what the store has ---

// A compaction may drop the entries that are being compared. The log then has another start to compare with.
Result<std::optional<raft::EntryId>> BranchWriter::find_own_end(const Listing& listing,
                                                                std::string* objection) {
  for (;;) {
    const raft::EntryId start = facts_.start;
    Result<std::optional<raft::EntryId>> end =
        LogCopier{source_, facts_, *objects_, is_cancelled_}.find_own_end(listing, objection);
    if (!end) refresh();
    if (facts_.start == start || facts_.cluster != listing.cluster) return end;
  }
}

Status BranchWriter::inspect() {
  DQLITE_TRY_VALUE(const Lineage lineage, Lineage::read(*objects_, links_.own(), is_cancelled_));
  const Listing& listing = lineage.find(facts_.cluster)->listing;
  const raft::ClusterId cluster = facts_.cluster;
  refresh();  // the node may have applied what was written during the listing
  if (facts_.cluster != cluster) return {Code::kBusy, "the cluster's ID has changed"};
  std::string objection;
  DQLITE_TRY_VALUE(std::optional<raft::EntryId> end, find_own_end(listing, &objection));
  if (!objection.empty())
    note_incident("the archive has a piece that this node cannot continue: " + objection);
  if (const Object* origin = listing.parent(); !end && origin != nullptr && origin->last == facts_.start)
    end = origin->last;
  const std::optional<Line> line = end ? std::optional(lineage.line_to({cluster, *end})) : std::nullopt;
  const raft::Index start = line ? line->branches().back().start().index : 0;
  // A member that began with a snapshot may have left a gap, which this node can close.
  if (base_ && progress_ && progress_->tip.index < start && progress_->tip.index >= facts_.start.index) {
    const Status written = write_pieces(start);
    return written ? inspect() : written;
  }
  DQLITE_TRY(links_.inspect(*objects_, lineage, line));
  base_.reset();
  progress_.reset();
  if (line) adopt(lineage, *line);
  if (line && base_ && restorable_ && !reaches_back_to(*line, restorable_->base))
    note_incident(gap_before(start + 1));
  DQLITE_TRY(read_newest_head());
  had_base_ |= !listing.heads.empty();
  const auto orphan_parts = std::ranges::count_if(listing.parts, [&](const Object& part) {
    return std::ranges::none_of(listing.heads, std::bind_front(is_same_base, part));
  });
  inspection_ = {false,
                 source_.now(),
                 facts_.applied,
                 is_leader() ? facts_.term : 0,
                 static_cast<size_t>(orphan_parts),
                 line ? line->pieces().size() : 0};
  Status status = read_drill_report(listing);
  publish();
  return status;
}

void BranchWriter::adopt(const Lineage& lineage, const Line& line) {
  const Branch& branch = line.branches().back();
  progress_ = Progress{branch.start(), branch.tip()};
  if (line.heads().empty()) return;
  const UtcTime now = source_.now();
  const Line::Item& newest = newest_base(line, now);
  const auto [cluster, head] = line.listed(newest);
  base_ = Base{cluster, head, cluster == facts_.cluster ? head.last.index : branch.start().index,
               lineage.find(cluster)->listing.base_bytes(head)};

  std::optional<UtcTime> shortened_at;  // when a piece last shortened the interval
  for (const Line::Item& piece : line.pieces()) {
    if (piece.object.time <= head.time || piece.last <= newest.last) continue;
    const std::chrono::milliseconds interval = base_interval();
    add_piece(piece.object);
    if (piece.last.branch != line.end().branch) base_->idle_up_to = 0;
    if (!shortened_at || base_interval() < interval) shortened_at = piece.object.time;
  }

  // A restart must not restart the wait for a base that is overdue.
  if (!restorable_ && head.time + base_interval() <= now)
    status_.base_due_since = std::max(head.time + base_interval(), shortened_at.value_or(head.time));
}

// A branch is not continued if its base needs a key that has been removed from the settings.
Status BranchWriter::read_newest_head() {
  if (!base_) return Status::ok();
  const Result<Bytes> head = objects_->read(name_of(base_->cluster, base_->head), is_cancelled_);
  const Status read = head.status();
  if (const auto header = head ? vfs::decode_snapshot_header(*head) : read) base_->missing = header->missing;
  if (read.code() != Code::kRefused) return is_damage(read) ? Status::ok() : read;
  if (!base_writer_) progress_.reset();
  base_.reset();
  return Status::ok();
}

Status BranchWriter::read_drill_report(const Listing& listing) {
  const Object* drill = listing.newest_drill();
  if (drill == nullptr || age_of(drill->time) >= age_of(drill_at_)) return Status::ok();
  const Result<Bytes> report = objects_->read(name_of(facts_.cluster, *drill), is_cancelled_);
  if (!report) return is_damage(report.status()) ? Status::ok() : report.status();
  drill_at_ = drill->time;
  status_.drill_problem = drill_problem_in(*report);
  return Status::ok();
}

Status BranchWriter::follow() {
  if (!progress_) return Status::ok();
  const raft::EntryId tip = progress_->tip;
  const Result<Listing> listing = list_pieces(objects_->store(), facts_.cluster, tip.index, is_cancelled_);
  DQLITE_TRY_VALUE(const std::optional<raft::EntryId> end,
                   listing ? find_own_end(*listing, nullptr) : listing.status());
  if (!end) return Status::ok();
  const Branch branch(*listing, *end);
  if (branch.contains(tip)) {
    for (const Object& piece : branch.pieces()) add_piece(piece);
    progress_->tip = *end;
  } else {
    require_inspection();
  }
  publish();
  return Status::ok();
}

// --- pieces ---

bool BranchWriter::is_piece_due() const {
  if (progress_ && progress_->tip.index < facts_.members_changed_at) return true;

  return age_of(piece_at_) >= status_.every || facts_.appended_bytes >= appended_at_piece_ + kPieceBytes;
}

Status BranchWriter::write_pieces(raft::Index end) {
  if (progress_) DQLITE_TRY(links_.write_origin(*objects_, progress_->tip));
  while (progress_ && progress_->tip.index < end) {
    const Result<Object> piece =
        LogCopier{source_, facts_, *objects_, is_cancelled_}.write_piece(progress_->tip, end);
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
      if (links_.may_diverge()) require_inspection();
    }
    publish();
  }
  return Status::ok();
}

void BranchWriter::add_piece(const Object& piece) {
  if (base_) base_->later.add(piece);
}

// --- choices ---

Status BranchWriter::choose(bool abandons, UtcTime time) {
  DQLITE_TRY_VALUE(const raft::Index mark, links_.begin_choice(*objects_, abandons, time));
  refresh();
  require_inspection();
  DQLITE_TRY(write_pieces(mark));
  if (!progress_) return {Code::kBusy, "the Raft log was compacted while a choice was written"};
  return inspect();
}

Status BranchWriter::do_duty() {
  DQLITE_TRY(inspect());
  if (!progress_ || !base_) return Status::ok();
  const Descent descent = facts_.descent;
  DQLITE_TRY(descent.duty == Descent::Duty::kAbandon ? choose(true, descent.time)
                                                     : links_.close_others(*objects_, progress_->tip));
  DQLITE_TRY(source_.end_duty());
  return inspect();
}

// --- bases and drills ---

bool BranchWriter::lacks_base() const {
  const std::optional<Object>& origin = facts_.descent.origin;
  return !base_ || (origin && origin->kind == ObjectKind::kChosenOrigin && base_->cluster != facts_.cluster);
}

std::chrono::milliseconds BranchWriter::base_interval() const {
  if (source_.newest_change() <= base_->idle_up_to) return kIdleBaseInterval;
  return interval_after_change(base_->size_bytes, base_->later, objects_->settings().keep);
}

// Only the leader counts requests, because a follower would list the store whenever it finds a base due.
bool BranchWriter::is_base_outweighed() const {
  const LaterPieces& later = base_->later;
  if (later.weight_bytes <= base_->size_bytes) return false;
  if (later.weight_bytes > kLeastBytesBetweenBases) return true;

  const size_t least_pieces = std::max(kLeastPiecesBetweenBases, inspection_.pieces / kPieceCountDivisor);
  return is_leader() && later.count > least_pieces;
}

bool BranchWriter::is_base_due() const {
  const auto is_back = [this](const vfs::CheckpointRecord& record) {
    return !source_.lacks_database(record.database);
  };
  if (links_.postpones_base(base_.has_value())) return false;
  return lacks_base() || std::ranges::any_of(base_->missing, is_back) || is_base_outweighed() ||
         age_of(base_->head.time) >= base_interval();
}

Status BranchWriter::begin_base(bool is_repair) {
  BaseWriter writer(facts_.cluster, is_cancelled_);
  Result<std::unique_ptr<raft::SnapshotSource>> stream = source_.open_base();
  if (!stream) return stream.status().in("cannot read the databases for a base");
  DQLITE_TRY(writer.begin(std::move(*stream), source_.now()));
  const Object head = base_writer_.emplace(std::move(writer)).head();
  // Without a base, no branch reaches back to an earlier one. After a restart only the listing tells that there was one.
  if (!base_ && (restorable_ || (had_base_ && is_leader()))) note_incident(gap_before(head.last.index + 1));
  if (is_repair && progress_) progress_->tip = std::min(progress_->tip, head.previous);
  return Status::ok();
}

Result<bool> BranchWriter::continue_base() {
  refresh();
  if (!base_writer_) return false;
  const Object head = base_writer_->head();
  if (!progress_ || progress_->start.index > head.previous.index)
    progress_ = Progress{head.previous, head.previous};
  publish();
  DQLITE_TRY(links_.write_origin(*objects_, progress_->tip));
  const bool is_last = !base_writer_->has_parts_left();
  const Status written =
      is_last ? write_pieces(std::max(facts_.applied, head.last.index)) : base_writer_->write_part(*objects_);
  if (!base_writer_) return Status(Code::kBusy, "the Raft log was compacted while a base was written");
  DQLITE_TRY(written);
  if (!is_last) {
    has_stored_ = true;
    return false;
  }
  DQLITE_TRY(base_writer_->write_head(*objects_));

  base_ = Base{facts_.cluster,         head, head.last.index, base_writer_->head().size_bytes, {},
               base_writer_->missing()};
  had_base_ = true;
  base_writer_.reset();
  base::log_event(base::Level::kInfo, "base archived",
                  {{"index", head.last.index}, {"bytes", base_->size_bytes}});
  return true;
}

void BranchWriter::abandon_base() {
  if (base_writer_) base_writer_->remove_parts(*objects_);
  base_writer_.reset();
}

Drill BranchWriter::prepare_drill(bool is_last_attempt, bool follows_start) {
  if (!follows_start) drill_at_ = source_.now();
  return {.objects = objects_,
          .own = links_.own(),
          .tip = progress_ ? progress_->tip : raft::EntryId{},
          .now = source_.now(),
          .is_last_attempt = is_last_attempt,
          .follows_start = follows_start,
          .is_cancelled = is_cancelled_};
}

void BranchWriter::note_drill(const Drill::Outcome& outcome) {
  require_inspection();  // the deletion has moved the branch's start
  status_.drill_problem = outcome.problem;
  if (outcome.problem.empty()) base::log_event(base::Level::kInfo, "drill passed");
}

void BranchWriter::note_deletion(const Drill::Outcome& outcome) {
  require_inspection();
  if (status_.drill_problem.empty()) status_.drill_problem = outcome.problem;
}

}  // namespace dqlite::extension::archive
