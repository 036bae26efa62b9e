// The durable log of one member: its entries, with its term and vote.
//
// Files in the node directory:
//   state-0, state-1      hard state and log start in two slots (raft/log/state_file.h)
//   log-<seq>-<first>     segments: a header, then records (raft/log/record.h), zero-filled to their size
//   spare-<n>             segments being prepared, or ready, without a record
//
// A record is never overwritten with other bytes: a truncation is a record, too. A batch is written only
// after the sync of the batch before it has returned. So a bad record with a valid record of a HIGHER batch
// after it is damage, and any other bad record is a torn tail [A8]. Recovery writes the last batch again and
// syncs it before `open` returns, since what survived `kill -9` in the page cache is not durable yet [A12].
// Its rules are in raft/log/recovery.h.
//
// Threads: `append`, `append_commit` and `close_segment` are called by the log-writer thread; `read`, `term_at` and the sizes
// by any thread; `compact` and `reset` by any one thread at a time, also during an append. `compact` waits
// only while a hard state is being saved, `reset` for the whole append.
//
// Failures: a failed write or sync poisons the log. Every later call that would promise durability then fails
// with the text of the first failure, for the lifetime of the object. A call that would break the log poisons
// it, too: a gap, a truncation of committed entries, a vote taken back. So does a failed check. Only after kFull may the same call be
// made again, and it continues where it stopped. The space for all segments that an append needs is taken
// before its first byte is written [B5], but a copy-on-write file system, or one without room for another
// name, can still run out.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "codec/base/clock.h"
#include "codec/base/status.h"
#include "raft/core/core.h"
#include "raft/log/disk.h"

namespace dqlite::raft {

// What `open` does if the log is damaged.
enum class OnDamage : uint8_t {
  kRefuse,        // returns kCorrupt, and names file, offset and index range; changes nothing
  kKeepReadable,  // keeps what can be read in front of the damage; every call that would write fails
  kMoveAside,     // keeps that part as the log, which continues, and renames the rest (raft/log/recovery.cc)
};

struct LogOptions {
  uint64_t segment_bytes = 8 << 20;  // the full size
  // The first segment has the full size, halved this often. Each later one is twice as large as its predecessor, up
  // to the full size. So a node that writes little fills little with zeros.
  uint32_t growth_steps = 5;
  // The number of segments that a thread of the log's own prepares ahead; 0: `append` makes them when it
  // needs them.
  uint32_t spare_segments = 1;
  std::function<uint64_t()> leaves_free{};  // bytes of the disk that no spare may take; called by that thread
  uint64_t cluster_id_high = 0;             // in every segment's header: a log of another cluster is refused
  uint64_t cluster_id_low = 0;
  std::vector<ClusterId> former_clusters{};  // their segments belong to this log, too
  OnDamage on_damage = OnDamage::kRefuse;
  // kMoveAside: this member's new term, which is durable before anything is changed (see
  // `Recovered::vote_suspended_below`).
  Term raise_term_to = 0;
  // Makes the segments' salts repeatable, for simulations; 0: they come from the operating system.
  uint64_t salt_seed = 0;
};

class Log {
 public:
  // Opens or creates the log in `directory`, recovers it, and makes what it found durable. If term and vote
  // cannot be read it returns kCorrupt, whatever `on_damage` says.
  static Result<std::unique_ptr<Log>> open(Disk& disk, const std::string& directory,
                                           const LogOptions& options);
  ~Log();
  // Closes the segments without waiting for anything, for an object that has to stay in memory: a file that
  // is unlinked keeps its space while it is open. No other thread may use the log any more, and no method but
  // `wait_closed` may be called afterwards.
  void close();
  // True: `close` was called, and the thread that prepares segments writes no more.
  bool wait_closed(Deadline deadline);

  // What recovery found, for the core and the state machine.
  [[nodiscard]] const Recovered& recovered() const;
  // The unfinished batch of a crash that recovery cut off, as text for the application's log; empty: none.
  [[nodiscard]] const std::string& recovery_note() const;
  // Where and how the log was damaged, and which entries may be lost; empty: not damaged.
  [[nodiscard]] const std::string& damage() const;
  // The highest of the stored term and the terms of all valid records that recovery saw, in front of the
  // damage or after it.
  [[nodiscard]] Term highest_term() const;
  // The last entry that a damaged log had, if the records after the damage prove it. Otherwise the index is 0.
  [[nodiscard]] EntryId former_end() const;

  // Writes all Persists as one batch, with one sync; if they need several segments, one batch and one sync for
  // each. If the hard state changed, it goes first, with syncs of its own. Durable on return. After a crash
  // before that, each segment's part is there completely or not at all, in order. A new commit index alone
  // needs no write: it is stored with the next batch. The stored one is never above what was durable here
  // before that batch [A2, A8].
  Status append(const std::vector<Persist>& persists);
  // Makes the exact commit index durable for an orderly stop, unless it is already [A2]. Nothing above the
  // last durable entry is recorded.
  Status append_commit(Index commit);
  // Continues the log in a new segment unless the active one has no records, so that `compact` can remove all that was
  // written so far. Also removes the segments whose entries were all dropped. Returns the last entry, or nothing if no
  // segment is available; the log is unchanged then. After kFull, the next call that writes must be this one again.
  Result<std::optional<Index>> close_segment();

  // Returns the entries from `from` to `to` inclusive, or until `max_bytes` is passed, but at least one.
  // kNotFound: `from` is not in the log. kCorrupt: the disk gives bytes that are not the entry's.
  Result<std::vector<Entry>> read(Index from, Index to, size_t max_bytes);

  // Drops the entries up to `start.last`, an entry of this log. The new start is durable first; then segments
  // are removed from the oldest on [B12]. Does nothing at or below the present start. Returns kInvalid,
  // without effect, if `start.last` is not in the log. A kIo that says "obsolete" is harmless: the file is
  // ignored, and removed at the next start.
  Status compact(const LogStart& start);
  // Empties the log after a snapshot: it starts after `start.last` then, and keeps the hard state. The
  // caller ensures that no Persist from before is appended after this.
  Status reset(const LogStart& start);
  // Sets the id for segments that are made from now on. Segments of a node that was new have none, and are
  // accepted.
  void set_cluster_id(uint64_t high, uint64_t low);

  [[nodiscard]] LogStart start() const;
  [[nodiscard]] HardState hard_state() const;
  [[nodiscard]] Index last_index() const;
  [[nodiscard]] Term term_at(Index index) const;  // 0: neither the start nor in the log
  [[nodiscard]] uint64_t size_bytes() const;      // size of the records between start and end
  // Size of the records that `compact` has dropped since `open`.
  [[nodiscard]] uint64_t dropped_bytes() const;
  // The smallest index above which the records have at most `bytes`: where a tail of that size begins.
  [[nodiscard]] Index tail_begin(uint64_t bytes) const;
  // Size of the records after `from` up to `to`, as far as they are in the log.
  [[nodiscard]] uint64_t bytes_between(Index from, Index to) const;
  // False if the directory was moved or replaced, so that its paths may name the files of another node. Reads the disk.
  [[nodiscard]] bool is_in_place() const;
  // True if there is no space for another segment.
  [[nodiscard]] bool is_short_of_space() const;
  [[nodiscard]] std::string shortage() const;  // the reason
  // Returns true if the segments are still small, and `bytes` exceed the reserved ones. A spare of that size, or
  // of the full size, is then being prepared. Makes no disk call.
  bool maybe_grow(uint64_t bytes);
  // Waits until another spare was prepared, or there was no space for it. Called after `maybe_grow`, and after
  // `compact`, whose space the spare may use. Returns at once if only `append` makes segments.
  void wait_for_spare();
  // Waits until no file is created in the background. Any thread may call it.
  void wait_until_idle(Deadline deadline);
  // Free space of the disk, for all its users.
  [[nodiscard]] Result<uint64_t> free_bytes() const;
  // Bytes of records for which disk space is taken already, in one segment, because a record cannot be split. A
  // write may be admitted on the strength of them [B5].
  [[nodiscard]] uint64_t reserved_bytes() const;
  [[nodiscard]] uint64_t sync_count() const;  // number of syncs by appends

 private:
  struct State;
  explicit Log(std::unique_ptr<State> state);
  std::unique_ptr<State> state_;
};

}  // namespace dqlite::raft
