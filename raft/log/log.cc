// Log: opening, reading, dropping. Appending is in log_append.cc.
#include "raft/log/log.h"

#include <algorithm>
#include <deque>
#include <memory>
#include <span>
#include <string>
#include <vector>

#include "codec/base/status.h"
#include "raft/core/types.h"
#include "raft/log/checked_file.h"
#include "raft/log/log_state.h"
#include "raft/log/record.h"
#include "raft/log/segment.h"

namespace dqlite::raft {
namespace {

struct EntryLocation {
  std::shared_ptr<Segment> segment;
  EntryId id;
  uint64_t offset = 0;
  uint64_t record_bytes = 0;
};

std::string location_text(const EntryLocation& location) {
  return formatted("entry {} of term {} at {}, offset {}", location.id.index, location.id.term,
                   location.segment->path, location.offset);
}

// Returns how many of the first records follow each other in one segment, and can be read at once.
size_t count_adjacent(std::span<const EntryLocation> locations) {
  constexpr uint64_t kMostBytes = 64 << 10;
  size_t count = 1;
  for (; count < locations.size(); count++) {
    const EntryLocation& last = locations[count - 1];
    const EntryLocation& next = locations[count];
    if (next.segment != last.segment || next.offset != last.offset + last.record_bytes ||
        next.offset + next.record_bytes > locations.front().offset + kMostBytes)
      break;
  }
  return count;
}

// `bytes` begin with the record, as far as the file has it.
Result<Entry> decode_entry(const EntryLocation& location, ByteView bytes) {
  uint64_t salt = location.segment->header.salt;
  std::optional<DecodedHeader> decoded = decode_record_header(bytes, salt);
  bool is_it = decoded && decoded->header.type == RecordType::kEntry &&
               decoded->header.index == location.id.index && decoded->header.term == location.id.term &&
               bytes.size() >= location.record_bytes &&
               record_bytes(decoded->header.payload_length) == location.record_bytes;
  if (!is_it) return Status(Code::kCorrupt, location_text(location) + ": the record is missing or corrupt");
  ByteView payload = bytes.subspan(kRecordHeaderBytes, decoded->header.payload_length);
  if (payload_checksum(payload, salt) != decoded->header.payload_checksum) {
    return Status(Code::kCorrupt, location_text(location) + ": payload checksum mismatch");
  }
  Entry entry{location.id.index, location.id.term, static_cast<EntryKind>(decoded->header.kind), nullptr};
  if (!payload.empty()) entry.payload = std::make_shared<const Bytes>(payload.begin(), payload.end());
  return entry;
}

// Reads entries back from segments, and checks that the bytes are theirs.
//
// Used by Log::read on any thread, also during an append: a record is never overwritten, and a segment stays
// readable while somebody holds it.
// Returns kCorrupt if a record is not that of its entry, and kIo if the disk fails.
Result<std::vector<Entry>> read_entries(const std::vector<EntryLocation>& locations) {
  std::vector<Entry> entries;
  entries.reserve(locations.size());
  Bytes scratch;
  bool has_failed = false;  // entries are read one by one then, to name the one that the disk refuses
  for (std::span left(locations); !left.empty();) {
    const std::span<const EntryLocation> run = left.first(has_failed ? 1 : count_adjacent(left));
    const EntryLocation& first = run.front();
    scratch.resize(run.back().offset + run.back().record_bytes - first.offset);
    const Result<size_t> got = first.segment->file->read(first.offset, scratch);
    if (!got && run.size() == 1) return got.status().in(location_text(first));
    has_failed |= !got;
    if (!got) continue;
    left = left.subspan(run.size());
    const ByteView bytes = ByteView(scratch).first(*got);
    for (const EntryLocation& location : run) {
      DQLITE_TRY_VALUE(
          Entry entry,
          decode_entry(location, bytes.subspan(std::min<size_t>(*got, location.offset - first.offset))));
      entries.push_back(std::move(entry));
    }
  }
  return entries;
}

// True if the file holds anything but a header and zeros.
Result<bool> segment_was_used(Disk& disk, const std::string& path) {
  DQLITE_TRY_VALUE(std::unique_ptr<File> file, disk.open(path, false));
  DQLITE_TRY_VALUE(uint64_t size, file->size());
  SegmentReader reader(*file, size);
  for (uint64_t at = kSegmentHeaderBytes; at < size;) {
    size_t length = std::min<uint64_t>(SegmentReader::kBufferBytes, size - at);
    DQLITE_TRY_VALUE(ByteView bytes, reader.view(at, length));
    if (std::any_of(bytes.begin(), bytes.end(), [](uint8_t byte) { return byte != 0; })) return true;
    at += length;
  }
  return false;
}

// Removes segments from the oldest on, and stops at one that cannot be removed. What is left over does no
// harm.
Status remove_segments(Disk& disk, const std::deque<std::shared_ptr<Segment>>& segments) {
  for (const auto& segment : segments) {
    if (Status status = disk.remove(segment->path); !status) {
      return status.in("cannot delete an obsolete Raft log segment");
    }
  }
  return Status::ok();
}

}  // namespace

Log::State::State(Disk& the_disk, std::string the_directory, const LogOptions& options)
    : disk(the_disk),
      directory(std::move(the_directory)),
      segment_bytes(options.segment_bytes),
      state_file(disk, directory),
      spares(disk, directory, options) {}

Status Log::State::poison(const Status& cause) {
  MutexLock lock(mutex);
  if (!fault) fault = Status(Code::kPoisoned, cause.message());
  return cause;
}

Status Log::State::fault_status() const {
  MutexLock lock(mutex);
  if (fault) return *fault;
  return checks.has_failed() ? checks.failure() : Status::ok();
}

// --- opening ---

Result<std::unique_ptr<Log>> Log::open(Disk& disk, const std::string& directory, const LogOptions& options) {
  LogOptions checked = options;
  checked.segment_bytes = valid_segment_bytes(options.segment_bytes);
  DQLITE_TRY(ensure_directory(disk, directory));
  auto state = std::make_unique<State>(disk, directory, checked);
  DQLITE_TRY(state->open(options));
  if (options.on_damage == OnDamage::kKeepReadable && !state->damage.empty()) {
    (void)state->poison({Code::kCorrupt, state->damage});
  } else {
    state->spares.start();
  }
  return std::unique_ptr<Log>(new Log(std::move(state)));
}

Status Log::State::open(const LogOptions& options) {
  MutexLock writer_lock(writer);
  MutexLock state_lock(state);
  DQLITE_TRY_VALUE(bool exists, state_file.load());
  if (!exists) DQLITE_TRY(begin_new_log());
  if (options.on_damage == OnDamage::kMoveAside) DQLITE_TRY(prepare_for_damage(options.raise_term_to));
  DQLITE_TRY_VALUE(RecoveredLog log, recover_log(disk, directory, state_file.current(), options));
  if (!log.segments.empty()) spares.continue_after(log.segments.back()->header.size_bytes);
  if (log.segment_wanted != 0) DQLITE_TRY(add_segment(log));
  adopt(std::move(log));
  return Status::ok();
}

// The first segment is created before the state file. So a state file without segments is damage, and
// segments without a state file are the beginning of a log that never took a record, or damage.
Status Log::State::begin_new_log() {
  DQLITE_TRY_VALUE(std::vector<std::string> names, disk.list(directory));
  for (const std::string& name : names) {
    if (!parse_segment_name(name) && !is_spare_name(name)) continue;
    std::string path = directory + "/" + name;
    if (parse_segment_name(name)) {
      DQLITE_TRY_VALUE(bool used, segment_was_used(disk, path));
      if (used) {
        return {Code::kCorrupt,
                formatted(
                    "{} contains a Raft log, but {}/state-0 and state-1, which store the term and vote, are "
                    "missing: this node may have voted and must not vote again under the same identity; {}",
                    path, directory, kJoinAnew)};
      }
    }
    DQLITE_TRY(disk.remove(path));
  }
  DQLITE_TRY(disk.sync_directory(directory));
  DQLITE_TRY_VALUE(std::unique_ptr<Segment> segment, spares.take(kMinSegmentBytes));
  DQLITE_TRY(rename_live(*segment, 1, 1));
  return state_file.save(DurableState());
}

Status Log::State::prepare_for_damage(Term term) {
  DurableState next = state_file.current();
  if (next.hard_state.term >= term) return Status::ok();
  next.hard_state = {term, 0};
  return state_file.save(next);
}

Status Log::State::add_segment(RecoveredLog& log) {
  DQLITE_TRY_VALUE(std::unique_ptr<Segment> taken, spares.take(kMinSegmentBytes));
  std::shared_ptr<Segment> fresh = std::move(taken);
  fresh->first_batch = log.next_batch;
  Status renamed = rename_live(*fresh, log.segment_wanted, log.index.last_index() + 1);
  if (renamed) log.segments.push_back(std::move(fresh));
  return renamed;
}

void Log::State::adopt(RecoveredLog log) {
  MutexLock lock(mutex);
  note = std::move(log.note);
  damage = std::move(log.damage);
  former_end = log.former_end;
  highest_term = std::max(
      {log.highest_term, state_file.current().hard_state.term, log.index.term_at(log.index.last_index())});
  start = state_file.current().start;
  hard_state = state_file.current().hard_state;
  segments = std::move(log.segments);
  if (!segments.empty()) active = segments.back();
  index = std::move(log.index);
  end = log.end;
  next_batch = log.next_batch;
  previous = log.previous;
  commit_known = commit_recorded = log.commit;
  recovered.hard_state = hard_state;
  recovered.start = start;
  recovered.term_runs = index.term_runs();
  recovered.last_index = index.last_index();
  recovered.configurations = std::move(log.configurations);
  recovered.commit = log.commit;
}

Log::Log(std::unique_ptr<State> state) : state_(std::move(state)) {}
Log::~Log() = default;

void Log::close() {
  state_->spares.end();
  std::deque<std::shared_ptr<Segment>> segments;  // closed after the mutex is released
  MutexLock lock(state_->mutex);
  segments.swap(state_->segments);
  state_->active.reset();
}

bool Log::wait_closed(Deadline deadline) {
  return state_->spares.wait_ended(deadline);
}

const Recovered& Log::recovered() const {
  return state_->recovered;
}
const std::string& Log::recovery_note() const {
  return state_->note;
}
const std::string& Log::damage() const {
  return state_->damage;
}
EntryId Log::former_end() const {
  return state_->former_end;
}
Term Log::highest_term() const {
  return state_->highest_term;
}

// --- reading ---

Result<std::vector<Entry>> Log::read(Index from, Index to, size_t max_bytes) {
  State& state = *state_;
  std::vector<EntryLocation> locations;
  {
    MutexLock lock(state.mutex);
    if (!state.index.contains(from)) {
      return Status(Code::kNotFound,
                    formatted("entry {} is not in the Raft log, which contains entries {} to {}", from,
                              state.index.start().index + 1, state.index.last_index()));
    }
    size_t bytes = 0;
    for (Index at = from; at <= std::min(to, state.index.last_index()); at++) {
      EntryExtent extent = state.index.extent(at);
      bytes += extent.record_bytes - kRecordHeaderBytes;
      if (at > from && bytes > max_bytes) break;
      uint64_t position = static_cast<uint32_t>(extent.segment - state.segments.front()->sequence);
      if (!DQLITE_CHECK(state.checks, position < state.segments.size())) return state.checks.failure();
      locations.push_back({state.segments[position], {at, extent.term}, extent.offset, extent.record_bytes});
    }
  }
  return read_entries(locations);
}

// --- dropping ---

// A spare may be waiting for the space that this frees.
Status Log::State::remove(const std::deque<std::shared_ptr<Segment>>& dropped) {
  Status removed = remove_segments(disk, dropped);
  if (!dropped.empty()) spares.space_came_back();
  return removed;
}

Status Log::compact(const LogStart& start) {
  return state_->drop_prefix(start);
}

Status Log::State::drop_prefix(const std::optional<LogStart>& new_start) {
  std::deque<std::shared_ptr<Segment>> dropped;
  {
    MutexLock state_lock(state);
    DQLITE_TRY(fault_status());
    DurableState next = state_file.current();
    if (new_start) next.start = *new_start;
    const EntryId last = next.start.last;
    {
      MutexLock lock(mutex);
      if (new_start && last.index <= start.last.index) return Status::ok();
      if (index.term_at(last.index) != last.term) {
        return {Code::kInvalid, formatted("cannot compact the Raft log up to entry {} of term {}: the entry "
                                          "is not in the log (which ends at entry {})",
                                          last.index, last.term, index.last_index())};
      }
      // If no entry is left, the log begins with the segment that takes the next batch, never with one that
      // an append under way has made live.
      uint64_t first = static_cast<uint32_t>(active->sequence);
      if (index.contains(last.index + 1)) first = index.extent(last.index + 1).segment;
      const auto position = static_cast<uint32_t>(first - segments.front()->sequence);
      if (!DQLITE_CHECK(checks, position < segments.size())) return checks.failure();

      const Segment& segment = *segments[position];
      if (!DQLITE_CHECK(checks, segment.sequence <= active->sequence)) return checks.failure();
      if (!new_start && segment.sequence == next.first_segment) return Status::ok();
      next.first_segment = segment.sequence;
      next.first_batch = segment.first_batch;
    }
    if (Status status = state_file.save(next); !status) {
      return status.code() == Code::kFull ? status : poison(status);
    }
    MutexLock lock(mutex);
    const uint64_t before = index.size_bytes();
    if (new_start) index.drop_prefix(last);
    dropped_bytes += before - index.size_bytes();
    start = next.start;
    while (segments.front()->sequence < next.first_segment) {
      dropped.push_back(std::move(segments.front()));
      segments.pop_front();
    }
  }
  return remove(dropped);
}

Status Log::reset(const LogStart& start) {
  State& state = *state_;
  std::deque<std::shared_ptr<Segment>> dropped;
  {
    MutexLock writer_lock(state.writer);
    MutexLock state_lock(state.state);
    DQLITE_TRY(state.fault_status());
    if (state.unfinished) return {Code::kFull, "an earlier append is waiting for disk space"};
    Result<std::unique_ptr<Segment>> taken = state.spares.take(kMinSegmentBytes);
    if (!taken) return taken.status().code() == Code::kFull ? taken.status() : state.poison(taken.status());
    std::shared_ptr<Segment> fresh = std::move(*taken);
    // A crash before the state is saved leaves an empty segment after the old log; a crash after it leaves
    // old segments that the state no longer counts. Neither brings an entry back or loses one.
    fresh->first_batch = state.next_batch;
    Status status = state.rename_live(*fresh, state.tail().first->sequence + 1, start.last.index + 1);
    if (!status) return state.poison(status);
    DurableState next = state.state_file.current();
    next.start = start;
    next.first_segment = fresh->sequence;
    next.first_batch = fresh->first_batch;
    if (status = state.state_file.save(next); !status) return state.poison(status);
    state.commit_known = state.commit_recorded = start.last.index;
    MutexLock lock(state.mutex);
    dropped.swap(state.segments);
    state.segments.push_back(fresh);
    state.active = fresh;
    state.end = kSegmentHeaderBytes;
    state.index = EntryIndex(start.last);
    state.start = start;
  }
  return state.remove(dropped);
}

void Log::set_cluster_id(uint64_t high, uint64_t low) {
  state_->spares.set_cluster_id(high, low);
}

// --- views ---

LogStart Log::start() const {
  MutexLock lock(state_->mutex);
  return state_->start;
}

HardState Log::hard_state() const {
  MutexLock lock(state_->mutex);
  return state_->hard_state;
}

Index Log::last_index() const {
  MutexLock lock(state_->mutex);
  return state_->index.last_index();
}

Term Log::term_at(Index index) const {
  MutexLock lock(state_->mutex);
  return state_->index.term_at(index);
}

uint64_t Log::size_bytes() const {
  MutexLock lock(state_->mutex);
  return state_->index.size_bytes();
}

uint64_t Log::dropped_bytes() const {
  MutexLock lock(state_->mutex);
  return state_->dropped_bytes;
}

Index Log::tail_begin(uint64_t bytes) const {
  MutexLock lock(state_->mutex);
  return state_->index.tail_begin(bytes);
}

uint64_t Log::bytes_between(Index from, Index to) const {
  MutexLock lock(state_->mutex);
  return state_->index.bytes_between(from, to);
}

std::string Log::shortage() const {
  return state_->spares.shortage();
}

// Each segment has a random salt, which tells it from another node's segment of the same name.
bool Log::is_in_place() const {
  std::shared_ptr<Segment> active;
  {
    MutexLock lock(state_->mutex);
    active = state_->active;
  }
  if (active == nullptr) return false;

  const Result<std::unique_ptr<File>> file = state_->disk.open(active->path, false);
  if (!file) return false;
  const Result<SegmentHeader> header = read_segment_header(**file, active->path);
  return header && header->salt == active->header.salt;
}

bool Log::is_short_of_space() const {
  return state_->spares.is_short_of_space();
}

bool Log::maybe_grow(uint64_t bytes) {
  if (!state_->spares.is_growing() || bytes <= reserved_bytes()) return false;
  state_->spares.grow_to(segment_bytes_for(bytes));
  return true;
}

void Log::wait_for_spare() {
  state_->spares.wait_for_next();
}

void Log::wait_until_idle(Deadline deadline) {
  state_->spares.wait_until_idle(deadline);
}

Result<uint64_t> Log::free_bytes() const {
  return state_->disk.free_bytes(state_->directory);
}

uint64_t Log::reserved_bytes() const {
  uint64_t spare = state_->spares.largest_room();
  MutexLock lock(state_->mutex);
  if (state_->fault || state_->is_stuck) return 0;
  uint64_t used = state_->end + kFooterBytes;
  return std::max(spare,
                  state_->active->header.size_bytes > used ? state_->active->header.size_bytes - used : 0);
}

uint64_t Log::sync_count() const {
  return state_->sync_count;
}

}  // namespace dqlite::raft
