// The internals of raft::Log, shared by log.cc (opening, reading, dropping) and log_append.cc.
//
// Lock order: writer, state, mutex. `writer` and `state` serialise access to the disk and are held over disk
// calls, by the log-writer thread and by a thread that compacts or resets; readers never take them. `mutex`
// is never held over a disk call.
#pragma once

#include <atomic>
#include <deque>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "codec/base/check.h"
#include "codec/base/threads/mutex.h"
#include "raft/log/batch_plan.h"
#include "raft/log/entry_index.h"
#include "raft/log/log.h"
#include "raft/log/recovery.h"
#include "raft/log/segment.h"
#include "raft/log/spare_segments.h"
#include "raft/log/state_file.h"

namespace dqlite::raft {

struct Log::State {
  State(Disk& the_disk, std::string the_directory, const LogOptions& options);

  // --- opening ---
  Status open(const LogOptions& options);
  Status begin_new_log() DQLITE_REQUIRES(state);
  Status prepare_for_damage(Term term) DQLITE_REQUIRES(state);
  Status add_segment(RecoveredLog& log);
  void adopt(RecoveredLog log) DQLITE_REQUIRES(writer) DQLITE_REQUIRES(state);

  // --- appending ---
  struct Work {
    std::optional<HardState> hard_state;
    std::vector<NewRecord> records;
    Index last = 0;       // last index of the log when all of this is written
    Index committed = 0;  // no entry up to here may be truncated
  };
  Result<Work> collect(const std::vector<Persist>& persists) const DQLITE_REQUIRES(writer);
  Status add_persist(const Persist& persist, Work& work) const;
  using Segments = std::vector<std::shared_ptr<Segment>>;
  // Identifies a call, so that one that is made again after kFull is recognised.
  struct Call {
    uint64_t token = 0;
    size_t persists = 0;
    bool operator==(const Call&) const = default;
  };
  // The records of one append. Each part is a batch of its own in the files (batch_plan.h).
  struct Batch {
    Call call;
    std::vector<NewRecord> records;
    std::vector<BatchPart> parts;
    std::vector<std::unique_ptr<Segment>> fresh;  // new segments for all parts but the first
    Segments live;                                // those that have their final names
    size_t next_part = 0;
  };
  Status write(Work work, const Call& call) DQLITE_REQUIRES(writer);
  Status write_unfinished(const Call& call) DQLITE_REQUIRES(writer);
  Result<bool> begin_close() DQLITE_REQUIRES(writer);
  Result<std::vector<std::unique_ptr<Segment>>> reserve(const std::vector<BatchPart>& parts);
  Status make_live(Batch& batch) DQLITE_REQUIRES(writer);
  Status write_part(const BatchPart& part, const std::shared_ptr<Segment>& segment,
                    const std::vector<NewRecord>& records) DQLITE_REQUIRES(writer);
  [[nodiscard]] Index durable_commit(std::span<const NewRecord> to_come) const DQLITE_REQUIRES(writer);
  Status save_hard_state(const HardState& wanted);
  Status rename_live(Segment& segment, uint64_t sequence, Index first);

  // --- dropping ---
  // Drops the entries up to `new_start`, if that is set, and then the segments before the first remaining entry.
  Status drop_prefix(const std::optional<LogStart>& new_start);
  Status remove(const std::deque<std::shared_ptr<Segment>>& dropped);

  // Returns `active` and `end`. They change only with `writer` held, too, so they stay valid for its holder.
  [[nodiscard]] std::pair<std::shared_ptr<Segment>, uint64_t> tail() const DQLITE_REQUIRES(writer) {
    MutexLock lock(mutex);
    return {active, end};
  }
  Status poison(const Status& cause);
  [[nodiscard]] Status fault_status() const;

  Disk& disk;
  const std::string directory;
  const uint64_t segment_bytes;
  Recovered recovered;    // immutable once open
  std::string note;       // immutable once open
  std::string damage;     // immutable once open
  Term highest_term = 0;  // immutable once open
  EntryId former_end;     // immutable once open

  Mutex writer;  // also orders the batches
  // The newest commit index of a Persist; it is recorded with the next batch.
  Index commit_known DQLITE_GUARDED_BY(writer) = 0;
  Index commit_recorded DQLITE_GUARDED_BY(writer) = 0;
  uint64_t next_batch DQLITE_GUARDED_BY(writer) = 1;
  uint32_t previous DQLITE_GUARDED_BY(writer) = 0;
  std::optional<Batch> unfinished DQLITE_GUARDED_BY(writer);  // an append for which the disk had no space

  Mutex state;
  StateFile state_file DQLITE_GUARDED_BY(state);

  mutable Mutex mutex;
  std::deque<std::shared_ptr<Segment>> segments DQLITE_GUARDED_BY(mutex);  // ascending, without a gap
  // The segment that takes the next batch. Segments after it were made live for an append that is under way.
  std::shared_ptr<Segment> active DQLITE_GUARDED_BY(mutex);
  uint64_t end DQLITE_GUARDED_BY(mutex) = 0;  // where the records in `active` end
  uint64_t dropped_bytes DQLITE_GUARDED_BY(mutex) = 0;
  EntryIndex index DQLITE_GUARDED_BY(mutex);
  LogStart start DQLITE_GUARDED_BY(mutex);
  HardState hard_state DQLITE_GUARDED_BY(mutex);
  std::optional<Status> fault DQLITE_GUARDED_BY(mutex);

  Checks checks;  // a failed one counts as `fault`
  std::atomic<uint64_t> sync_count{0};
  std::atomic<bool> is_stuck{false};  // `unfinished` is set
  SpareSegments spares;               // the last member, so that its thread ends first
};

}  // namespace dqlite::raft
