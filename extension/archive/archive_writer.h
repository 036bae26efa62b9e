// Decides when a member writes pieces and bases. Members exchange no message about this, and keep no file.
//
// A member *inspects* the store: it lists it, and continues after the newest object that ends in its own log. If there is
// none, or its branch has no base, a base is due. Every member inspects at its start and after a failure; a leader also
// when its term begins, and after each hour with writes.
//
// The leader writes a piece each `every`, or when one is full, and each base that is due. A follower replaces a leader
// that does not: it writes what is still missing after a delay that depends on its rank. Two writers do no harm.
//
// One thread. All timers use LogSource::now.
#pragma once

#include <deque>
#include <future>
#include <memory>
#include <optional>

#include "extension/archive/archive_monitor.h"
#include "extension/archive/base_writer.h"
#include "extension/archive/drill.h"
#include "extension/archive/log_copier.h"
#include "extension/archive/retry.h"

namespace dqlite::extension::archive {

class ArchiveWriter {
 public:
  // The references must outlive the writer. `is_cancelled` is called on the thread of a drill, too.
  ArchiveWriter(LogSource& source, ArchiveMonitor& monitor, IsCancelled is_cancelled)
      : source_(source), monitor_(monitor), is_cancelled_(std::move(is_cancelled)) {}

  // Called before the first step, and when the settings have changed. A base that was begun is continued.
  void use(std::shared_ptr<ObjectStore> objects);
  // Writes the pieces that are due, and then one part of a base, so that neither waits long for the other. Answers
  // `request` unless that needs further steps. Called at least once a second, and again at once if it returns true.
  bool step(const std::optional<ArchiveMonitor::Request>& request);
  // Releases the database files that a base pins. Called when steps are suspended; a later one begins the base anew.
  void abandon_base();
  [[nodiscard]] bool is_drilling() const { return drill_.valid(); }

 private:
  // The node's branch in the store.
  struct Progress {
    raft::EntryId origin;
    raft::EntryId tip;
  };
  struct NewestBase {
    Object head;
    uint64_t size_bytes = 0;
    uint64_t later_bytes = 0;  // the weight of the pieces since
    std::vector<vfs::CheckpointRecord> missing{};
  };
  // A repair is a base whose pieces are written again, too.
  enum class Task : uint8_t { kDrill, kBase, kRepair };

  void refresh();
  void forget_store();
  void publish();
  void note_incident(const std::string& incident);

  [[nodiscard]] bool is_inspection_due() const;
  Result<std::optional<raft::EntryId>> find_own_end(const Listing& listing, std::string* objection);
  Status inspect();
  void adopt(const Listing& listing, const Branch& branch);
  Status read_newest_head();
  Status read_drill_report(const Listing& listing);
  Status follow();

  Status copy_log(bool is_requested);
  Status write_pieces(raft::Index end);
  void add_piece(const Object& piece);

  [[nodiscard]] std::chrono::milliseconds base_interval() const;
  [[nodiscard]] bool is_base_due() const;
  Result<bool> has_turn_for_base();
  Status advance_tasks(bool is_base_requested);
  Status begin_base();
  Status continue_base();
  void begin_drill();
  Status finish_drill();

  [[nodiscard]] LogCopier copier() const { return {source_, facts_, *objects_, is_cancelled_}; }
  [[nodiscard]] bool is_leader() const { return facts_.role == LogFacts::Role::kLeader; }
  [[nodiscard]] std::chrono::milliseconds age_of(UtcTime time) const {
    return time_between(source_.now(), time);
  }
  [[nodiscard]] std::chrono::milliseconds follower_delay() const;

  LogSource& source_;
  ArchiveMonitor& monitor_;
  const IsCancelled is_cancelled_;
  std::shared_ptr<ObjectStore> objects_;
  LogFacts facts_;
  WriterStatus status_;

  // What is known of the store.
  std::optional<Progress> progress_;
  std::optional<NewestBase> base_;           // set only with `progress_`
  std::optional<raft::EntryId> restorable_;  // the tip when the branch last had a base
  bool had_base_ = false;                    // the store has held some base of this cluster
  bool needs_inspection_ = true;
  UtcTime inspected_at_;
  raft::Index inspected_index_ = 0;
  uint64_t inspected_request_ = 0;
  raft::Term led_term_ = 0;
  size_t orphan_parts_ = 0;  // of no listed head, at the last inspection

  Retry piece_retry_;
  UtcTime piece_at_;
  uint64_t appended_at_piece_ = 0;

  Retry task_retry_;
  std::deque<Task> tasks_;
  std::optional<BaseWriter> base_writer_;
  UtcTime base_advanced_at_;
  UtcTime drill_at_;
  int interrupted_drills_ = 0;
  std::future<Result<Drill::Outcome>> drill_;  // last: its destructor waits
};

}  // namespace dqlite::extension::archive
