// The node's branch in the store: what is known of it, and the operations that extend it. archive_writer.h decides
// when they are called.
//
// A member *inspects* the store: it lists it, and continues after the newest object that ends in its own log. If there is
// none, it continues after its origin. If that line has no base, a base is due. The archive has a *gap* if the line no longer reaches back to the
// last base that the member has known.
//
// One thread. The operations block on the store, and publish their progress to the monitor.
#pragma once

#include <memory>
#include <optional>

#include "codec/base/threads/worker.h"
#include "extension/archive/archive_monitor.h"
#include "extension/archive/base_writer.h"
#include "extension/archive/drill.h"
#include "extension/archive/link_writer.h"
#include "extension/archive/log_source.h"
#include "extension/archive/store/object_store.h"
#include "vfs/replica/snapshot_header.h"

namespace dqlite::extension::archive {

class BranchWriter {
 public:
  struct Base {
    raft::ClusterId cluster;  // the node's, or an ancestor
    Object head;
    raft::Index idle_up_to = 0;  // a change after this entry of the node's log is not in the base
    uint64_t size_bytes = 0;
    LaterPieces later{};
    std::vector<vfs::CheckpointRecord> missing{};
  };
  struct Inspection {
    bool is_outdated = true;
    UtcTime time{};
    raft::Index applied = 0;
    raft::Term led_term = 0;  // 0: this member was a follower
    size_t orphan_parts = 0;  // of no listed head
    size_t pieces = 0;        // of the line
  };

  // The references must outlive the writer. `is_cancelled` is called on the thread of a drill, too.
  BranchWriter(LogSource& source, ArchiveMonitor& monitor, Cancel is_cancelled)
      : source_(source), monitor_(monitor), is_cancelled_(std::move(is_cancelled)) {}

  void use(std::shared_ptr<ObjectStore> objects);
  // Reads the facts from the node again.
  void refresh();
  // `failure` is that of the last attempt to use the store.
  void publish(const Status& failure);

  [[nodiscard]] const LogFacts& facts() const { return facts_; }
  [[nodiscard]] bool is_leader() const { return facts_.role == LogFacts::Role::kLeader; }
  [[nodiscard]] std::chrono::milliseconds age_of(UtcTime time) const {
    return time_between(source_.now(), time);
  }
  [[nodiscard]] const WriterStatus& status() const { return status_; }
  // The newest base of the line.
  [[nodiscard]] const std::optional<Base>& base() const { return base_; }
  // A cluster that began with a chosen state needs its own base, because a running parent may be deleting that state.
  [[nodiscard]] bool lacks_base() const;
  [[nodiscard]] const LinkWriter& links() const { return links_; }
  [[nodiscard]] const Inspection& inspection() const { return inspection_; }
  // True if the store is known to lack applied entries that can continue a base.
  [[nodiscard]] bool is_behind() const {
    return base_ && progress_ && progress_->tip.index < facts_.applied && !inspection_.is_outdated;
  }
  // True if `every` has passed since this member's last piece, or the next one is full.
  [[nodiscard]] bool is_piece_due() const;
  [[nodiscard]] bool is_base_due() const;
  [[nodiscard]] bool is_writing_base() const { return base_writer_.has_value(); }

  void require_inspection() { inspection_.is_outdated = true; }
  Status inspect();
  // Lists only the pieces after the tip, and moves the tip to the last piece that ends in the Raft log.
  Status follow();
  // The origin comes first. If the Raft log no longer has the entries, the branch is abandoned, and a base is due.
  Status write_pieces(raft::Index end);

  // These two need a base. A choice makes the branch an end, and with `abandons` the only one.
  Status choose(bool abandons, UtcTime time);
  Status do_duty();

  // Writes nothing yet. A repair also writes again the pieces that the base needs.
  Status begin_base(bool is_repair);
  // Writes one part, or at last the pieces and the head. Returns true if the base is complete.
  Result<bool> continue_base();
  // Releases the database files that a base pins, and removes its parts.
  void abandon_base();

  // Returns a drill of the present tip, which counts as the newest drill from now on unless it `follows_start`.
  Drill prepare_drill(bool is_last_attempt, bool follows_start);
  void note_drill(const Drill::Outcome& outcome);
  // A deletion verifies nothing, so the problem of the last drill stays.
  void note_deletion(const Drill::Outcome& outcome);

 private:
  struct Progress {
    raft::EntryId start;
    raft::EntryId tip;
  };
  struct Restorable {
    Base base;
    raft::Index tip = 0;
  };

  void forget_store();
  void publish();
  void note_incident(const std::string& incident);
  Result<std::optional<raft::EntryId>> find_own_end(const Listing& listing, std::string* objection);
  void adopt(const Lineage& lineage, const Line& line);
  Status read_newest_head();
  Status read_drill_report(const Listing& listing);
  void add_piece(const Object& piece);
  [[nodiscard]] std::chrono::milliseconds base_interval() const;
  [[nodiscard]] bool is_base_outweighed() const;

  LogSource& source_;
  ArchiveMonitor& monitor_;
  const Cancel is_cancelled_;
  std::shared_ptr<ObjectStore> objects_;
  LogFacts facts_;
  WriterStatus status_;
  LinkWriter links_{source_, facts_, is_cancelled_};

  Inspection inspection_;
  std::optional<Progress> progress_;
  std::optional<Base> base_;              // set only with `progress_`
  std::optional<Restorable> restorable_;  // when the branch last had a base
  bool had_base_ = false;                 // the store has held some base of this cluster
  bool has_stored_ = false;               // the store has had a base, or has accepted a part of one
  UtcTime drill_at_;

  UtcTime piece_at_;
  uint64_t appended_at_piece_ = 0;
  std::optional<BaseWriter> base_writer_;
};

}  // namespace dqlite::extension::archive
