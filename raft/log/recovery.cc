#include "raft/log/recovery.h"

#include <algorithm>
#include <cstdint>
#include <cstring>
#include <map>
#include <string>
#include <vector>

#include "codec/base/log/check_evidence.h"
#include "codec/base/status.h"
#include "raft/log/disk.h"
#include "raft/log/replay.h"
#include "raft/log/segment.h"

namespace dqlite::raft {
namespace {

// Keeps the readable part of a damaged log and moves the rest aside, without deleting anything.
//
// Called by recover_log alone, if it was told to move damage aside (LogOptions::on_damage). The segments
// after the readable part are renamed: `log-7-120` becomes `damaged-log-7-120`, or `damaged-log-7-120-2` if
// that name is taken. The segment in which the readable part ends is copied up to there into a new file,
// which takes its name. It is never truncated in place, since the medium under it may be what failed. The
// damaged segment gets its new name before the copy takes the old one. So after a crash at any point the log
// ends, or is damaged, at the same offset, and the next recovery moves the rest aside.
struct ReadablePart {
  uint64_t first_segment = 0;        // the log's oldest; older files are left over
  uint64_t last_segment = 0;         // the one in which the readable part ends; 0: there is none
  const Segment* segment = nullptr;  // that segment, unless it is complete and stays as it is
  uint64_t end = 0;                  // end of its last readable batch
};

// Durable on return. Also removes spares and left-over files. After kFull or kIo some files may have been
// renamed.
Status move_damage_aside(Disk& disk, const std::string& directory, const ReadablePart& readable);

Result<std::string> free_name_aside(Disk& disk, const std::string& directory, const std::string& name) {
  const std::string first = directory + "/damaged-" + name;
  std::string aside = first;
  for (int attempt = 2;; attempt++) {
    DQLITE_TRY_VALUE(bool taken, disk.exists(aside));
    if (!taken) return aside;
    aside = first;
    aside.append("-").append(std::to_string(attempt));
  }
}

Status rename_aside(Disk& disk, const std::string& directory, const std::string& name) {
  Result<std::string> aside = free_name_aside(disk, directory, name);
  return aside ? disk.rename(directory + "/" + name, *aside) : aside.status();
}

// Copies the readable part. The copy has the salt of the original, so that the records stay valid, and zeros
// after them.
Status copy_readable(Disk& disk, const ReadablePart& readable, const std::string& path) {
  DQLITE_TRY_VALUE(std::unique_ptr<Segment> copy, create_segment(disk, path, readable.segment->header));
  Bytes piece;
  for (uint64_t at = kSegmentHeaderBytes; at < readable.end; at += piece.size()) {
    piece.resize(std::min<uint64_t>(SegmentReader::kBufferBytes, readable.end - at));
    Result<size_t> got = readable.segment->file->read(at, piece);
    if (!got || *got != piece.size()) {
      return {Code::kIo, readable.segment->path + ", offset " + std::to_string(at) +
                             ": cannot reread data that was readable before"};
    }
    DQLITE_TRY(copy->file->write(at, piece));
  }
  return copy->file->sync();
}

Status move_damage_aside(Disk& disk, const std::string& directory, const ReadablePart& readable) {
  DQLITE_TRY_VALUE(std::vector<std::string> names, disk.list(directory));
  // Files are renamed from the newest on, so that a crash leaves a log whose end is missing, never one with a
  // gap.
  std::sort(names.begin(), names.end(), std::greater<>());
  const std::string prefix = directory + "/";
  for (const std::string& name : names) {
    std::optional<SegmentName> parsed = parse_segment_name(name);
    Status moved;
    if (is_spare_name(name) || (parsed && parsed->sequence < readable.first_segment)) {
      moved = disk.remove(prefix + name);
    } else if (parsed && parsed->sequence > readable.last_segment) {
      moved = rename_aside(disk, directory, name);
    }
    if (!moved) return moved;
  }
  if (readable.segment != nullptr) {
    const std::string copy = directory + "/" + spare_name(0);
    DQLITE_TRY(copy_readable(disk, readable, copy));
    const std::string& path = readable.segment->path;
    const std::string name = path.substr(path.rfind('/') + 1);
    DQLITE_TRY_VALUE(std::string aside, free_name_aside(disk, directory, name));
    // The damaged segment's second name is durable before it loses the first, so it is never without a name.
    DQLITE_TRY(disk.link(path, aside));
    DQLITE_TRY(disk.sync_directory(directory));
    DQLITE_TRY(disk.rename(copy, path));
  }
  return disk.sync_directory(directory);
}

// What was found after the offset where the stream of batches stops.
struct Evidence {
  uint64_t batch = 0;    // highest batch number in a valid record header
  std::string where;     // where that record is
  Index commit = 0;      // highest commit index in a valid record header
  Index last_index = 0;  // highest index of an entry there
  Term term = 0;         // highest term there
};

// Finds the entry with which a damaged log ended. It is known only if an unbroken chain of record headers leads from
// that entry to the end of a batch, and nothing follows.
class FormerEnd {
 public:
  // Both are called in the order of the log. `add_bytes` takes each offset that is not zero.
  void add_header(const DecodedHeader& found, const Segment& segment, uint64_t offset) {
    const RecordHeader& header = found.header;
    if (header.previous != checksum_) entry_ = {};
    if (header.type == RecordType::kEntry) entry_ = {header.index, header.term};
    checksum_ = found.checksum;
    record_end_ = {segment.sequence, offset + record_bytes(header.payload_length)};
    is_at_end_ = header.ends_batch && header.type != RecordType::kFooter;
  }
  void add_bytes(const Segment& segment, uint64_t offset) {
    if (std::pair(segment.sequence, offset) >= record_end_) is_at_end_ = false;
  }
  [[nodiscard]] EntryId entry() const { return is_at_end_ ? entry_ : EntryId(); }

 private:
  EntryId entry_;
  uint32_t checksum_ = 0;  // these three describe the newest record
  std::pair<uint64_t, uint64_t> record_end_;
  bool is_at_end_ = false;
};

class Recovery {
 public:
  Recovery(Disk& disk, const std::string& directory, const DurableState& state, const LogOptions& options)
      : disk_(disk), directory_(directory), state_(state), options_(options), replay_(state) {}

  Result<RecoveredLog> run();

 private:
  Result<size_t> read_all();
  Status keep_readable(bool move_aside, RecoveredLog& log);
  [[nodiscard]] bool continues_start();
  void fill(RecoveredLog& log);
  Status find_files();
  Status open_segments();
  Result<size_t> replay_segments();
  Status judge(size_t stopped);
  Result<uint64_t> survey(const Segment& segment, uint64_t from, Evidence& evidence, FormerEnd& former_end);
  Status damage(const std::string& where, const std::string& what, Index last);
  [[nodiscard]] std::string describe(const Status& damage) const;
  Status make_durable(size_t active);
  Status write_again(const Segment& segment, uint64_t from, uint64_t keep_until, uint64_t zero_until);

  Disk& disk_;
  const std::string& directory_;
  const DurableState& state_;
  const LogOptions& options_;
  Replay replay_;
  std::map<uint64_t, std::string> names_;  // by sequence number, from the first segment on
  std::vector<std::string> left_overs_;    // spares, and segments from before the start; oldest first
  std::deque<std::shared_ptr<Segment>> segments_;
  std::map<uint64_t, uint64_t> dirty_ends_;  // by sequence number: the end of the last byte that is not zero
  Evidence evidence_;
  EntryId former_end_;
  Index damaged_to_ = 0;  // the last entry that damage is known to concern; 0: unknown
  std::string note_;
};

Status Recovery::find_files() {
  DQLITE_TRY_VALUE(std::vector<std::string> listed, disk_.list(directory_));
  std::sort(listed.begin(), listed.end());
  Status found;
  uint64_t damaged_from = UINT64_MAX;
  for (const std::string& name : listed) {
    std::optional<SegmentName> parsed = parse_segment_name(name);
    if (is_spare_name(name) || (parsed && parsed->sequence < state_.first_segment))
      left_overs_.push_back(name);
    if (!parsed || parsed->sequence < state_.first_segment) continue;
    auto [known, is_new] = names_.emplace(parsed->sequence, name);
    if (is_new || !found) continue;
    found =
        damage(directory_, formatted("both {} and {} have the same sequence number", known->second, name), 0);
    damaged_from = parsed->sequence;
  }
  names_.erase(names_.lower_bound(damaged_from), names_.end());
  uint64_t expected = state_.first_segment;
  while (names_.contains(expected)) expected++;
  const bool is_complete = expected > state_.first_segment && names_.upper_bound(expected) == names_.end();
  if (found && !is_complete) {
    found = damage(directory_, "segment " + std::to_string(expected) + " is missing", 0);
  }
  names_.erase(names_.lower_bound(expected), names_.end());
  return found;
}

Status Recovery::open_segments() {
  for (const auto& [sequence, name] : names_) {
    Result<std::unique_ptr<Segment>> opened =
        open_segment(disk_, directory_ + "/" + name, options_.cluster_id_high, options_.cluster_id_low,
                     options_.former_clusters);
    if (opened.status().code() == Code::kIo) return damage(directory_, opened.status().message(), 0);
    DQLITE_TRY_VALUE(std::unique_ptr<Segment> segment, std::move(opened));
    segment->sequence = sequence;
    segments_.push_back(std::move(segment));
  }
  return Status::ok();
}

// Returns the position in `segments_` where the stream of batches ends. Unless there is damage, that segment
// takes the next batch.
Result<size_t> Recovery::replay_segments() {
  for (size_t i = 0; i < segments_.size(); i++) {
    DQLITE_TRY_VALUE(Replay::End end, replay_.read(*segments_[i]));
    if (end == Replay::End::kStopped) return i;
  }
  const std::string where = segments_.empty() ? directory_ : segments_.back()->path;
  return damage(where, "this segment is complete, but the next segment is missing", 0);
}

Status Recovery::damage(const std::string& where, const std::string& what, Index last) {
  damaged_to_ = last;
  return {Code::kCorrupt, where + ": " + what};
}

std::string Recovery::describe(const Status& damage) const {
  const Index first = replay_.next_index();
  return formatted("the Raft log is corrupt: {}; entries {} are affected", damage.message(),
                   damaged_to_ > first ? std::to_string(first) + " to " + std::to_string(damaged_to_)
                                       : "from " + std::to_string(first) + " onward");
}

// Decides rows a to d of the table in recovery.h.
Status Recovery::judge(size_t stopped) {
  Evidence& evidence = evidence_;
  FormerEnd former_end;
  for (size_t i = stopped; i < segments_.size(); i++) {
    const Segment& segment = *segments_[i];
    uint64_t from = i == stopped ? replay_.stopped_at() : kSegmentHeaderBytes;
    DQLITE_TRY_VALUE(uint64_t dirty_end, survey(segment, from, evidence, former_end));
    // An incomplete batch may have valid records in front of `from`.
    dirty_ends_[segment.sequence] = std::max(dirty_end, from);
  }
  const Segment& segment = *segments_[stopped];
  std::string where = segment.path + ", offset " + std::to_string(replay_.stopped_at());
  std::string expected = "no valid record of batch " + std::to_string(replay_.expected_batch());
  if (evidence.batch > replay_.expected_batch()) {
    former_end_ = former_end.entry();
    return damage(where,
                  formatted("{}, although batch {} is at {}", expected, evidence.batch, evidence.where),
                  evidence.last_index);
  }
  Index commit = std::max({evidence.commit, replay_.commit(), state_.start.last.index});
  if (commit >= replay_.next_index()) {
    return damage(
        where, expected + ", although entry " + std::to_string(commit) + " is known to be committed", commit);
  }
  if (replay_.next_index() != replay_.index().last_index() + 1) {
    return damage(where,
                  "the log begins after entry " + std::to_string(state_.start.last.index) +
                      ", but its oldest segment begins at entry " + std::to_string(replay_.next_index()),
                  0);
  }
  uint64_t cut = dirty_ends_[segment.sequence] - replay_.accepted_end();
  if (cut > 0) {
    note_ = formatted("truncated {} bytes of an incomplete batch from {}, offset {}", cut, segment.path,
                      replay_.accepted_end());
  }
  return Status::ok();
}

// Searches for a valid record header at every aligned offset, whatever lies between. A header alone is proof:
// it cannot have been written before the batches below its own were synced. Returns the end of the last byte
// that is not zero.
Result<uint64_t> Recovery::survey(const Segment& segment, uint64_t from, Evidence& evidence,
                                  FormerEnd& former_end) {
  // A header may begin in one view and end in the next.
  constexpr size_t kOverlap = kRecordHeaderBytes - kRecordAlignment;
  SegmentReader reader(*segment.file, segment.header.size_bytes);
  uint64_t dirty_end = from;
  for (uint64_t block = from; block < segment.header.size_bytes;) {
    size_t length = std::min<uint64_t>(SegmentReader::kBufferBytes, segment.header.size_bytes - block);
    Result<ByteView> bytes = reader.view(block, length);
    if (!bytes)
      return damage(segment.path + ", offset " + std::to_string(block), bytes.status().message(), 0);
    for (size_t i = 0; i + kRecordAlignment <= length; i += kRecordAlignment) {
      uint64_t word = 0;
      std::memcpy(&word, bytes->data() + i, sizeof(word));
      if (word == 0) continue;
      dirty_end = std::max(dirty_end, block + i + kRecordAlignment);
      former_end.add_bytes(segment, block + i);
      std::optional<DecodedHeader> found = decode_record_header(bytes->subspan(i), segment.header.salt);
      if (!found) continue;
      former_end.add_header(*found, segment, block + i);
      evidence.commit = std::max(evidence.commit, found->header.commit);
      evidence.term = std::max(evidence.term, found->header.term);
      if (found->header.type == RecordType::kEntry) {
        evidence.last_index = std::max(evidence.last_index, found->header.index);
      }
      if (found->header.batch > evidence.batch) {
        evidence.batch = found->header.batch;
        evidence.where = segment.path + ", offset " + std::to_string(block + i);
      }
    }
    block += block + length == segment.header.size_bytes ? length : length - kOverlap;
  }
  return dirty_end;
}

// Writes equal bytes over [from, keep_until) and zeros over [keep_until, zero_until), then syncs. recovery.h
// says why this is safe.
Status Recovery::write_again(const Segment& segment, uint64_t from, uint64_t keep_until,
                             uint64_t zero_until) {
  Bytes piece;
  for (uint64_t at = from; at < keep_until || at < zero_until; at += piece.size()) {
    uint64_t until = at < keep_until ? keep_until : zero_until;
    piece.assign(std::min<uint64_t>(SegmentReader::kBufferBytes, until - at), 0);
    if (at < keep_until) {
      Result<size_t> got = segment.file->read(at, piece);
      if (!got || *got != piece.size()) {
        return {Code::kIo, segment.path + ", offset " + std::to_string(at) +
                               ": cannot reread data that was readable before"};
      }
    }
    DQLITE_TRY(segment.file->write(at, piece));
  }
  return segment.file->sync();
}

Status Recovery::make_durable(size_t active) {
  DQLITE_TRY(DQLITE_CHECK_EVIDENCE(evidence_.batch <= replay_.expected_batch()));
  DQLITE_TRY(
      DQLITE_CHECK_EVIDENCE(std::max(evidence_.commit, replay_.commit()) <= replay_.index().last_index()));

  const Replay::Extent& last = replay_.last_batch();
  for (size_t i = 0; i <= active; i++) {
    const Segment& segment = *segments_[i];
    bool holds_last = segment.sequence == last.sequence;
    if (!holds_last && i != active) continue;
    uint64_t keep_until = holds_last ? last.end : kSegmentHeaderBytes;
    uint64_t zero_until = i == active ? dirty_ends_[segment.sequence] : keep_until;
    if (Status status = write_again(segment, holds_last ? last.begin : keep_until, keep_until, zero_until);
        !status) {
      return status;
    }
  }
  // Segments after the active one were made for a batch that was never completed. They are removed from the
  // newest on, each removal durable, so that no crash leaves a gap.
  while (segments_.size() > active + 1) {
    DQLITE_TRY(disk_.remove(segments_.back()->path));
    DQLITE_TRY(disk_.sync_directory(directory_));
    segments_.pop_back();
  }
  for (const std::string& name : left_overs_) DQLITE_TRY(disk_.remove(directory_ + "/" + name));
  return disk_.sync_directory(directory_);  // names may have been in memory only, too
}

// Reads the segments in front of a missing one, too, since they may be kept.
Result<size_t> Recovery::read_all() {
  const auto is_damage = [](const Status& status) { return status.code() == Code::kCorrupt; };
  Status complete = find_files();
  if (!complete && !is_damage(complete)) return complete;
  Status opened = open_segments();
  if (!opened && !is_damage(opened)) return opened;
  Result<size_t> active = replay_segments();
  if (!active && !is_damage(active.status())) return active;
  if (!complete) return complete;
  if (!opened) return opened;
  if (!active) return active;
  Status judged = judge(*active);
  return judged ? active : judged;
}

// The start may be newer than the readable records. Unless they show otherwise, an unreadable truncation may
// have replaced their entries, which then belong to another history than the start.
bool Recovery::continues_start() {
  const EntryId start = state_.start.last;
  const EntryIndex& index = replay_.index();
  return index.last_index() == start.index || replay_.commit() >= start.index ||
         index.term_at(start.index + 1) == start.term;
}

// Keeps what is in front of the damage: complete batches, one after the other, that no later record
// contradicts. They are a valid log that ends there.
Status Recovery::keep_readable(bool move_aside, RecoveredLog& log) {
  const Replay::Extent& last = replay_.last_batch();
  // Nothing is usable if the damage is below the log's start, or in front of a truncation on which a later
  // part relies.
  const bool is_usable =
      last.sequence != 0 && replay_.next_index() == replay_.index().last_index() + 1 && continues_start();
  while (!segments_.empty() && (!is_usable || segments_.back()->sequence > last.sequence))
    segments_.pop_back();
  if (move_aside) {
    ReadablePart readable{.first_segment = state_.first_segment};
    if (is_usable) {
      readable.last_segment = last.sequence;
      readable.end = last.end;
      if (!last.completes_segment) readable.segment = segments_.back().get();
    }
    // The footer may be in the page cache only [A12].
    if (is_usable && last.completes_segment) {
      DQLITE_TRY(write_again(*segments_.back(), last.begin, last.end, last.end));
    }
    DQLITE_TRY(move_damage_aside(disk_, directory_, readable));
    if (readable.segment != nullptr) {
      const SegmentHeader& header = readable.segment->header;
      DQLITE_TRY_VALUE(
          std::unique_ptr<Segment> copy,
          open_segment(disk_, readable.segment->path, header.cluster_id_high, header.cluster_id_low));
      copy->sequence = last.sequence;
      copy->first_batch = segments_.back()->first_batch;
      segments_.back() = std::move(copy);
    } else {
      log.segment_wanted = is_usable ? last.sequence + 1 : state_.first_segment;
    }
  }
  if (is_usable) {
    fill(log);
  } else {
    log.index = EntryIndex(state_.start.last);
    log.next_batch = state_.first_batch;
    log.end = kSegmentHeaderBytes;
    log.commit = state_.start.last.index;
  }
  return Status::ok();
}

void Recovery::fill(RecoveredLog& log) {
  log.segments = std::move(segments_);
  log.index = std::move(replay_.index());
  log.configurations = std::move(replay_.configurations());
  log.commit = std::max(replay_.commit(), state_.start.last.index);
  log.end = log.segment_wanted == 0 ? replay_.last_batch().end : kSegmentHeaderBytes;
  log.next_batch = replay_.expected_batch();
  log.previous = replay_.previous();
  log.note = std::move(note_);
}

Result<RecoveredLog> Recovery::run() {
  RecoveredLog log;
  const OnDamage on_damage = options_.on_damage;
  Result<size_t> active = read_all();
  if (!active && active.status().code() == Code::kCorrupt) {
    log.damage = describe(active.status());
    if (on_damage == OnDamage::kRefuse) {
      return Status(
          Code::kCorrupt,
          log.damage +
              ". Nothing was changed. This node must not vote or acknowledge entries; restore the file, or " +
              kJoinAnew);
    }
    log.highest_term = evidence_.term;
    log.former_end = former_end_;
    DQLITE_TRY(keep_readable(on_damage == OnDamage::kMoveAside, log));
    log.commit = std::min(log.commit, log.index.last_index());
    return log;
  }
  DQLITE_TRY(active);
  DQLITE_TRY(make_durable(*active));
  fill(log);
  log.end = replay_.accepted_end();
  return log;
}

}  // namespace

Result<RecoveredLog> recover_log(Disk& disk, const std::string& directory, const DurableState& state,
                                 const LogOptions& options) {
  return Recovery(disk, directory, state, options).run();
}

}  // namespace dqlite::raft
