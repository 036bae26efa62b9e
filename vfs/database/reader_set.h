// The readers of one database, in this process and in others, and the frames that must be kept for them. Guarded
// by the database's mutex, as is the WAL.
#pragma once

#include <algorithm>
#include <atomic>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "codec/base/clock.h"
#include "codec/base/system/memory_budget.h"
#include "vfs/file/file_versions.h"
#include "vfs/pages/memory_wal.h"

namespace dqlite::vfs {

// What one reader holds. Other threads read it under the database's mutex. Its owner changes it under that mutex
// too, except for `active`, `writes` and `idle_file`.
struct ReadSnapshot {
  std::atomic<bool> active{false};
  bool of_file = false;   // reads a pinned file, but no frames: no checkpoint waits for it [B2]
  uint64_t backfill = 0;  // frames above this one are needed
  uint64_t sequence = 0;  // the state that is read ends with this frame
  // Frames above this one are gone: discarded, or replaced with the whole copy. A reader that needs them can
  // only end its transaction.
  uint64_t valid = UINT64_MAX;
  // True if the connection has, or had, the write lock: frames after `sequence` may be its own.
  std::atomic<bool> writes{false};
  Deadline overtaken_at;  // since when checkpoints have kept old pages for this reader; 0: they have not
  // ReadState::state when the snapshot was taken. While that is unchanged, the next snapshot equals this one.
  // 0: it was not the newest commit.
  uint64_t state = 0;
  // The file's version in that state. While the reader is not active, whoever changes the state releases it.
  PinnedVersion idle_file;
  PinnedVersion scanned_file;  // of a StateReader, until `give_up_spilling_scans`
};

// What readers check without the mutex, in a cache line of its own. A reader sets `active` and then compares; a
// thread that changes the state does so before it visits the readers. So one of the two sees the other.
struct alignas(64) ReadState {
  std::atomic<uint64_t> state{1};         // another number after each change
  std::atomic<uint64_t> checkpointed{0};  // frames at or below are in the file
};

// Shows a database to readers in other processes (vfs/sharing/publisher.h), and tells it what they hold.
// Called with the database's mutex held, but for `file_changed`. Nothing here may throw or wait for long.
class DatabaseObserver {
 public:
  virtual ~DatabaseObserver() = default;
  // Called after each change of the newest commit, the tip or the file. False: nobody reads any more.
  virtual bool changed(const MemoryWal& wal, const PinnedVersion& file, bool is_served) noexcept = 0;
  // Called when a checkpoint at `target` has written `pages`, before that is the state of the database.
  virtual void file_changed(const std::vector<PageImage>& pages, const CommitMark& target) noexcept = 0;
  // Called when no reader needs the frames up to `sequence` any more, often with the same value again.
  virtual void frames_released(uint64_t sequence) noexcept = 0;
  // The last call: the whole copy or its file was replaced, or nobody reads any more.
  virtual void retire() noexcept = 0;
  virtual void visit_readers(const std::function<void(ReadSnapshot&)>& visit) = 0;
  // Names the process whose snapshot was overtaken by a checkpoint first, if that was before `since`, and
  // sets `since`.
  virtual std::string longest_reader(Deadline& since) = 0;
};

class ReaderSet {
 public:
  ReaderSet(MemoryWal& wal, Checks& checks) : wal_(wal), checks_(checks) {}

  [[nodiscard]] const ReadState& read_state() const { return read_state_; }
  void add(ReadSnapshot& reader) { readers_.push_back(&reader); }
  void remove(ReadSnapshot& reader);
  // Lets `reader` hold the state `mark`, with the present file.
  void hold(ReadSnapshot& reader, const CommitMark& mark) const;
  // False if a checkpoint has passed `mark` or is about to, or if frames of it were freed.
  [[nodiscard]] bool can_hold(const CommitMark& mark) const;
  // Calls `visit` for each reader, also for the active ones of other processes.
  template <typename Visit>
  void for_each(Visit visit) {
    for (ReadSnapshot* reader : readers_) visit(*reader);
    if (observer_ != nullptr) observer_->visit_readers(std::ref(visit));
  }
  // True if a reader of this process is active, or if other processes may read.
  [[nodiscard]] bool may_be_read() const;
  // Names the process whose reader was overtaken first, and lowers `since` to that time.
  std::string longest_reader(Deadline& since);

  [[nodiscard]] const std::shared_ptr<DatabaseObserver>& observer() const { return observer_; }
  void set_observer(std::shared_ptr<DatabaseObserver> observer) { observer_ = std::move(observer); }
  void retire_observer();

  // Called after each change of the newest commit or of the file.
  void state_changed();
  // These two keep readers from frames whose sequences will be used again [B11].
  void proposals_discarded();
  void copy_replaced();
  // The sequence up to which a running checkpoint reads frames and overwrites pages; 0: none runs.
  [[nodiscard]] uint64_t checkpoint_target() const { return checkpoint_target_; }
  void set_checkpoint_target(uint64_t sequence) { checkpoint_target_ = sequence; }

  // Ends the StateReaders whose old pages do not fit in memory. Returns false if there is none.
  bool give_up_spilling_scans(const FileVersions& versions);
  // Frees the frames that are in the file and that no reader needs.
  void release_frames();
  // Frees frames that later ones replace and that no reader sees. Called with each commit, so it searches only
  // when the frames in memory have doubled since the last search or `reset_prune_limit`.
  void prune();
  void reset_prune_limit() { prune_at_ = std::min(prune_at_, next_prune_limit()); }

 private:
  static constexpr uint64_t kPruneFrom = 16 << 20;  // smaller WALs are not worth a search

  [[nodiscard]] uint64_t next_prune_limit() const {
    return std::max(base::memory_share(kPruneFrom), 2 * wal_.memory_bytes());
  }

  ReadState read_state_;
  MemoryWal& wal_;
  Checks& checks_;
  std::vector<ReadSnapshot*> readers_;
  std::shared_ptr<DatabaseObserver> observer_;
  uint64_t checkpoint_target_ = 0;
  uint64_t prune_at_ = base::memory_share(kPruneFrom);  // bytes of frames in memory
};

}  // namespace dqlite::vfs
