// Decides when a member writes pieces and bases. Members exchange no message about this, and keep no file.
//
// A member *inspects* the store: it lists it, and continues after the newest object that ends in its own log. If there is
// none, or its branch has no base, a base is due. Every member inspects at its start and after a failure; a leader also
// when its term begins, and after each hour with writes.
//
// The leader writes a piece each `every`, or when one is full, and each base that is due. A follower stands in for a leader
// that does not: it writes what is still missing after a delay that depends on its rank. Two writers do no harm.
//
// One thread. All timers use LogSource::now.
#pragma once

#include <optional>

#include "extension/archive/archive_monitor.h"
#include "extension/archive/log_copier.h"

namespace dqlite::extension::archive {

class ArchiveWriter {
 public:
  // The arguments must outlive the writer. `is_cancelled` is called on other threads, too.
  ArchiveWriter(LogSource& source, ObjectStore& objects, ArchiveMonitor& monitor, IsCancelled is_cancelled);

  // Does what is due, and answers the monitor's requests. Called at least once a second.
  void step();

 private:
  // The node's branch in the store.
  struct Progress {
    raft::EntryId origin;
    raft::EntryId tip;
  };
  struct NewestBase {
    raft::Index last = 0;
    UtcTime time;
    uint64_t size_bytes = 0;
    uint64_t later_bytes = 0;  // the weight of the pieces since
  };

  Status work(bool is_requested);
  void refresh();
  void publish();
  void note_incident(const std::string& incident);

  [[nodiscard]] bool is_inspection_due() const;
  Result<std::optional<raft::EntryId>> find_own_end(const Listing& listing, std::string* objection);
  Status inspect();
  void adopt(const Listing& listing, const Branch& branch);
  Status read_drill_report(const Listing& listing);
  Status follow();

  Status keep_up();
  Status write_pieces();
  void add_piece(const Object& piece);

  [[nodiscard]] bool is_base_due() const;
  Result<bool> has_turn_for_base();
  Status write_base();
  Status run_drill();

  [[nodiscard]] bool is_leader() const { return facts_.role == LogFacts::Role::kLeader; }
  [[nodiscard]] std::chrono::milliseconds age_of(UtcTime time) const {
    return time_between(source_.now(), time);
  }
  [[nodiscard]] std::chrono::milliseconds follower_delay() const;

  LogSource& source_;
  ObjectStore& objects_;
  ArchiveMonitor& monitor_;
  const IsCancelled is_cancelled_;
  LogFacts facts_;
  const LogCopier copier_{source_, facts_, objects_, is_cancelled_};
  WriterStatus status_;

  std::optional<Progress> progress_;
  std::optional<NewestBase> base_;           // set only with `progress_`
  std::optional<raft::EntryId> restorable_;  // the tip when the branch last had a base
  bool had_base_ = false;                    // the store has held some base of this cluster
  bool needs_inspection_ = true;
  UtcTime inspected_at_;
  raft::Index inspected_index_ = 0;
  raft::Term led_term_ = 0;
  size_t orphan_parts_ = 0;  // of no listed head, at the last inspection
  UtcTime piece_at_;
  uint64_t appended_at_piece_ = 0;
  enum class DrillState : uint8_t { kIdle, kDue, kDone } drill_ = DrillState::kIdle;  // until the next base
  UtcTime drill_at_;
  bool drill_has_failed_ = false;  // since the last base
  UtcTime failed_at_;
  std::chrono::seconds backoff_{0};
};

}  // namespace dqlite::extension::archive
