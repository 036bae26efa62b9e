// Log: appending, from Persists to records, to batches, to synced bytes.
#include <algorithm>
#include <cstdint>
#include <span>
#include <vector>

#include "codec/base/status.h"
#include "raft/log/batch_plan.h"
#include "raft/log/log_state.h"
#include "raft/log/segment.h"

namespace dqlite::raft {
namespace {

struct BatchPosition {
  uint64_t offset = 0;  // where the first record goes
  uint64_t batch = 0;
  uint32_t previous = 0;  // header checksum of the record before the batch
  Index commit = 0;
};

struct WrittenBatch {
  uint64_t end = 0;
  uint32_t previous = 0;
  std::vector<uint64_t> offsets;  // where each record begins
};

// A larger batch takes several writes, so that a large payload is not copied.
constexpr size_t kFlushBytes = 1 << 20;

// Encodes records one after the other, and writes them in large pieces.
class BatchEncoder {
 public:
  BatchEncoder(const Segment& segment, const BatchPosition& position)
      : segment_(segment), position_(position), flushed_(position.offset), previous_(position.previous) {}

  Status put(RecordHeader header, ByteView payload) {
    header.payload_length = static_cast<uint32_t>(payload.size());
    header.payload_checksum = payload_checksum(payload, segment_.header.salt);
    header.batch = position_.batch;
    header.commit = position_.commit;
    header.previous = previous_;
    size_t at = buffer_.size();
    buffer_.resize(at + kRecordHeaderBytes);
    previous_ = encode_record_header(header, segment_.header.salt, std::span(buffer_).subspan(at));
    if (payload.size() >= kFlushBytes) {
      DQLITE_TRY(flush());
      DQLITE_TRY(segment_.file->write(flushed_, payload));
      flushed_ += payload.size();
    } else {
      buffer_.insert(buffer_.end(), payload.begin(), payload.end());
    }
    buffer_.resize(buffer_.size() + record_bytes(payload.size()) - kRecordHeaderBytes - payload.size());
    return buffer_.size() >= kFlushBytes ? flush() : Status::ok();
  }

  Status flush() {
    if (buffer_.empty()) return Status::ok();
    Status status = segment_.file->write(flushed_, buffer_);
    flushed_ += buffer_.size();
    buffer_.clear();
    return status;
  }

  // Writes the rest. On return the whole batch is durable.
  Status finish() {
    if (flushed_ == position_.offset) return segment_.file->append_synced(flushed_, buffer_);
    Status status = flush();
    return status ? segment_.file->sync() : status;
  }

  [[nodiscard]] uint64_t end() const { return flushed_ + buffer_.size(); }
  [[nodiscard]] uint32_t previous() const { return previous_; }

 private:
  const Segment& segment_;
  const BatchPosition& position_;
  Bytes buffer_;
  uint64_t flushed_;  // file offset of the buffer's first byte
  uint32_t previous_;
};

Status put_begin(BatchEncoder& encoder, const Segment& segment, const BatchPart& part) {
  Bytes payload;
  codec::Writer(payload).u64(segment.sequence);
  RecordHeader header;
  header.type = RecordType::kBegin;
  header.index = part.next;
  header.ends_batch = part.record_count == 0 && !part.seals;
  return encoder.put(header, payload);
}

// Writes one batch into one segment, in one write if it is small, and syncs it.
//
// Used by Log on the log-writer thread. After a failure the bytes after `offset` are unknown. After kFull
// the same batch may be written to the same offset again; after any other failure the caller poisons the log.
// `records` are those that `part` names.
Result<WrittenBatch> write_batch(const Segment& segment, const BatchPosition& position, const BatchPart& part,
                                 std::span<const NewRecord> records, Checks& checks) {
  // Recovery would take a batch that breaks these rules for a torn write, or its torn write for corruption [A8].
  DQLITE_CHECK(checks, part.begins == (position.offset == kSegmentHeaderBytes));
  DQLITE_CHECK(checks, position.commit < part.next);
  if (checks.has_failed()) return checks.failure();

  WrittenBatch written;
  BatchEncoder encoder(segment, position);
  if (part.begins) DQLITE_TRY(put_begin(encoder, segment, part));
  for (size_t i = 0; i < records.size(); i++) {
    const NewRecord& record = records[i];
    DQLITE_CHECK(checks, record.type != RecordType::kTruncate || record.index > position.commit);
    DQLITE_CHECK(checks, encoder.end() + record.bytes() + kFooterBytes <= segment.header.size_bytes);
    if (checks.has_failed()) return checks.failure();

    RecordHeader header;
    header.type = record.type;
    header.kind = record.type == RecordType::kEntry ? static_cast<uint8_t>(record.kind) : uint8_t{0};
    header.index = record.index;
    header.term = record.term;
    header.ends_batch = i + 1 == records.size() && !part.seals;
    written.offsets.push_back(encoder.end());
    ByteView payload = record.payload ? ByteView(*record.payload) : ByteView();
    DQLITE_TRY(encoder.put(header, payload));
  }
  if (part.seals) {
    RecordHeader header;
    header.type = RecordType::kFooter;
    header.index = part.next_after;
    header.ends_batch = true;
    DQLITE_TRY(encoder.put(header, {}));
  }
  written.end = encoder.end();
  DQLITE_TRY(encoder.finish());
  if (part.seals) segment.file->end_appends();
  written.previous = encoder.previous();
  return written;
}

constexpr uint64_t kMaxConfigurationPayload = 16 << 20;  // recovery holds configurations in memory

}  // namespace

Status Log::append(const std::vector<Persist>& persists) {
  MutexLock writer_lock(state_->writer);
  DQLITE_TRY(state_->fault_status());
  const State::Call call{persists.empty() ? 0 : persists.back().token, persists.size()};
  if (state_->unfinished) return state_->write_unfinished(call);
  Result<State::Work> work = state_->collect(persists);
  if (!work) return state_->poison(work.status());
  return state_->write(std::move(*work), call);
}

Status Log::append_commit(Index commit) {
  MutexLock writer_lock(state_->writer);
  DQLITE_TRY(state_->fault_status());
  if (state_->unfinished) return state_->write_unfinished({});
  Index last = last_index();
  State::Work work;
  work.committed = std::max(state_->commit_known, commit);
  if (std::min(work.committed, last) <= state_->commit_recorded) return Status::ok();
  work.records.push_back({RecordType::kCommit, EntryKind::kNoop, 0, 0, nullptr, last + 1});
  return state_->write(std::move(work), {});
}

Result<std::optional<Index>> Log::close_segment() {
  MutexLock writer_lock(state_->writer);
  DQLITE_TRY(state_->fault_status());
  const std::optional<Index> skipped;

  if (!state_->unfinished) {
    if (!is_in_place()) return skipped;
    const bool has_records = state_->tail().second > kSegmentHeaderBytes + kBeginBytes;
    DQLITE_TRY_VALUE(const bool may_continue, has_records ? state_->begin_close() : true);
    if (!may_continue) return skipped;
  }
  if (state_->unfinished) DQLITE_TRY(state_->write_unfinished({}));

  // `compact` would do nothing if the log has no entry left.
  if (!state_->drop_prefix(std::nullopt)) {
    DQLITE_TRY(state_->fault_status());
    return skipped;
  }
  return std::optional(last_index());
}

// Plans the footer and the begin record that an append writes when a segment is full, so recovery meets no new state. Returns
// false if there is no space, because the active segment can then still take appends.
Result<bool> Log::State::begin_close() {
  if (spares.is_short_of_space()) return false;
  Result<std::unique_ptr<Segment>> taken = spares.take(kMinSegmentBytes);
  if (!taken) return false;

  Index next = 0;
  {
    MutexLock lock(mutex);
    next = index.last_index() + 1;
  }
  Batch batch;
  batch.parts = {{.seals = true, .next = next, .next_after = next},
                 {.segment_bytes = kMinSegmentBytes, .begins = true, .next = next, .next_after = next}};
  batch.fresh.push_back(std::move(*taken));

  const Status named = make_live(batch);
  if (named.code() == Code::kFull) {
    spares.give_back(std::move(batch.fresh.front()));
    return false;
  }
  if (!named) return poison(named.in("writing the Raft log"));

  unfinished = std::move(batch);
  return true;
}

// Turns Persists into records, and refuses what would break the log. The core must never ask for that.
Result<Log::State::Work> Log::State::collect(const std::vector<Persist>& persists) const {
  Work work;
  HardState newest;
  {
    MutexLock lock(mutex);
    newest = hard_state;
    work.last = index.last_index();
    work.committed = std::max(commit_known, start.last.index);
  }
  for (const Persist& persist : persists) {
    if (persist.hard_state && *persist.hard_state != newest) {
      const HardState& wanted = *persist.hard_state;
      if (wanted.term < newest.term || (wanted.term == newest.term && newest.vote != 0)) {
        return Status(
            Code::kInvalid,
            formatted("cannot change from term {}, vote {} to term {}, vote {}: a vote cannot be revoked",
                      newest.term, newest.vote, wanted.term, wanted.vote));
      }
      newest = wanted;
      work.hard_state = wanted;
    }
    DQLITE_TRY(add_persist(persist, work));
    work.committed = std::max(work.committed, persist.commit);
  }
  // A batch with other records has the commit index anyway.
  if (work.records.empty() && std::min(work.committed, work.last) > commit_recorded &&
      std::ranges::any_of(persists, &Persist::records_commit))
    work.records.push_back({RecordType::kCommit, EntryKind::kNoop, 0, 0, nullptr, work.last + 1});
  return work;
}

Status Log::State::add_persist(const Persist& persist, Work& work) const {
  if (persist.truncate_from != 0 && persist.truncate_from <= work.last) {
    if (persist.truncate_from <= work.committed) {
      return {Code::kInvalid, formatted("cannot truncate the Raft log from entry {}: entry {} is committed",
                                        persist.truncate_from, work.committed)};
    }
    work.records.push_back(
        {RecordType::kTruncate, EntryKind::kNoop, persist.truncate_from, 0, nullptr, work.last + 1});
    work.last = persist.truncate_from - 1;
  }
  for (const Entry& entry : persist.entries) {
    if (entry.index != work.last + 1) {
      return {Code::kInvalid, "cannot append entry " + std::to_string(entry.index) + " after entry " +
                                  std::to_string(work.last)};
    }
    bool is_configuration = entry.kind == EntryKind::kConfiguration;
    if (entry.size_bytes() > (is_configuration ? kMaxConfigurationPayload : kMaxPayloadBytes)) {
      return {Code::kInvalid,
              formatted("cannot append entry {} of {} bytes: it is too large for a Raft log record",
                        entry.index, entry.size_bytes())};
    }
    work.records.push_back(
        {RecordType::kEntry, entry.kind, entry.index, entry.term, entry.payload, entry.index});
    work.last = entry.index;
  }
  return Status::ok();
}

// Takes the space first, then saves term and vote, then writes the records.
Status Log::State::write(Work work, const Call& call) {
  Batch batch{call, std::move(work.records), {}, {}, {}, 0};
  if (!batch.records.empty()) {
    const auto [segment, offset] = tail();
    batch.parts =
        plan_batches(batch.records, {offset, segment->header.size_bytes}, spares.next_bytes(), segment_bytes);
  }
  Result<std::vector<std::unique_ptr<Segment>>> fresh = reserve(batch.parts);
  if (fresh.status().code() == Code::kFull) {
    // A spare may be ready and too small. The member must still report a full disk.
    spares.taken_into_use(fresh.status());
    return fresh.status();
  }
  if (!fresh) return poison(fresh.status());
  batch.fresh = std::move(*fresh);
  if (work.hard_state) {
    if (Status status = save_hard_state(*work.hard_state); !status) {
      for (auto& unused : batch.fresh) spares.give_back(std::move(unused));
      return status.code() == Code::kFull ? status : poison(status);
    }
  }
  commit_known = std::max(commit_known, work.committed);
  if (batch.parts.empty()) return Status::ok();

  const BatchPart& last_part = batch.parts.back();
  DQLITE_CHECK(checks, last_part.first_record + last_part.record_count == batch.records.size());
  DQLITE_CHECK(checks, !unfinished.has_value());
  if (checks.has_failed()) return checks.failure();

  unfinished = std::move(batch);
  return write_unfinished(call);
}

// Writes the batch, or what is left of it after the disk ran out of space. That is no fault of the log, and
// may happen even where the space was taken before: copy-on-write file systems need new space to overwrite.
// Nothing after the last sync counts, and the same bytes go to the same offset.
Status Log::State::write_unfinished(const Call& call) {
  Batch& batch = *unfinished;
  if (call != batch.call) {
    return poison({Code::kInvalid,
                   "cannot append: the retry differs from the append that failed because the disk was full"});
  }
  Status status = make_live(batch);
  while (status && batch.next_part < batch.parts.size()) {
    const std::shared_ptr<Segment> segment =
        batch.next_part == 0 ? tail().first : batch.live[batch.next_part - 1];
    status = write_part(batch.parts[batch.next_part], segment, batch.records);
    if (status) batch.next_part++;
  }
  spares.taken_into_use(status);
  is_stuck = status.code() == Code::kFull;
  if (is_stuck) return status;
  unfinished.reset();
  return status ? status : poison(status.in("writing the Raft log"));
}

// Takes a segment for every part but the first: all of them, or none.
Result<std::vector<std::unique_ptr<Segment>>> Log::State::reserve(const std::vector<BatchPart>& parts) {
  std::vector<std::unique_ptr<Segment>> taken;
  for (size_t i = 1; i < parts.size(); i++) {
    Result<std::unique_ptr<Segment>> segment = spares.take(parts[i].segment_bytes);
    if (!segment) {
      for (auto& unused : taken) spares.give_back(std::move(unused));
      return segment.status();
    }
    taken.push_back(std::move(*segment));
  }
  return taken;
}

// Makes a spare the log's segment `sequence`. It is durable, with its name, on return [B12]. After kFull it
// is still a spare.
Status Log::State::rename_live(Segment& segment, uint64_t sequence, Index first) {
  const std::string path = directory + "/" + segment_name({sequence, first});
  DQLITE_TRY(disk.rename(segment.path, path));
  Status synced = disk.sync_directory(directory);
  if (synced.code() == Code::kFull && disk.rename(path, segment.path))
    return synced;  // the rename was never synced
  segment.path = path;
  segment.sequence = sequence;
  return synced ? synced : Status(Code::kIo, synced.message());
}

// Segments get their names before the footer that leads to them is written, so a footer without a next
// segment is damage.
Status Log::State::make_live(Batch& batch) {
  if (batch.fresh.empty()) return Status::ok();
  for (size_t i = batch.live.size(); i < batch.fresh.size(); i++) {
    batch.fresh[i]->first_batch = next_batch + i + 1;
    DQLITE_TRY(rename_live(*batch.fresh[i], tail().first->sequence + i + 1, batch.parts[i + 1].next));
    batch.live.push_back(std::move(batch.fresh[i]));
  }
  batch.fresh.clear();
  MutexLock lock(mutex);
  if (!DQLITE_CHECK(checks, batch.live.front()->sequence == segments.back()->sequence + 1))
    return checks.failure();
  segments.insert(segments.end(), batch.live.begin(), batch.live.end());
  return Status::ok();
}

Status Log::State::write_part(const BatchPart& part, const std::shared_ptr<Segment>& segment,
                              const std::vector<NewRecord>& all) {
  auto records = std::span(all).subspan(part.first_record, part.record_count);
  BatchPosition position;
  const auto [last_segment, offset] = tail();
  position.offset = segment == last_segment ? offset : kSegmentHeaderBytes;
  position.batch = next_batch;
  position.previous = previous;
  position.commit = durable_commit(std::span(all).subspan(part.first_record));

  // The state file names this batch when the segment has become the oldest one.
  DQLITE_CHECK(checks, segment == last_segment || segment->first_batch == next_batch);
  DQLITE_TRY_VALUE(WrittenBatch written, write_batch(*segment, position, part, records, checks));
  sync_count++;
  next_batch++;
  previous = written.previous;
  commit_recorded = position.commit;
  MutexLock lock(mutex);
  active = segment;
  end = written.end;
  for (size_t i = 0; i < records.size(); i++) {
    const NewRecord& record = records[i];
    if (record.type == RecordType::kTruncate) index.truncate(record.index);
    if (record.type == RecordType::kEntry) {
      index.append(record.term, segment->sequence, written.offsets[i], record.bytes());
    }
  }
  return DQLITE_CHECK(checks, index.last_index() + 1 == part.next_after) ? Status::ok() : checks.failure();
}

// The commit index to record with the next batch: never above what was durable here before that batch, and
// stays. So a bad record at or below a recorded commit index is always damage, and never the torn tail of the
// batch that names it [A8]. `to_come` reaches to the end of the append: if a later part truncates entries,
// the commit index is about those that replace them.
Index Log::State::durable_commit(std::span<const NewRecord> to_come) const {
  MutexLock lock(mutex);
  Index durable = index.last_index();
  for (const NewRecord& record : to_come) {
    if (record.type == RecordType::kTruncate) durable = std::min(durable, record.index - 1);
  }
  return std::max(commit_recorded, std::min(commit_known, durable));
}

Status Log::State::save_hard_state(const HardState& wanted) {
  MutexLock state_lock(state);
  DurableState next = state_file.current();
  next.hard_state = wanted;
  DQLITE_TRY(state_file.save(next));
  MutexLock lock(mutex);
  hard_state = wanted;
  return Status::ok();
}

}  // namespace dqlite::raft
