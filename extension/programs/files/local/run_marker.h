// The marker of this machine's last run: the stored state that its files had, and when. A later change of those files is then the program's
// or an administrator's, and not the result of a restored disk. A run writes one at its start, and another after a clean stop, when all of
// its changes are stored and synced. One thread; calls block on the disk.
#pragma once

#include <string>
#include <vector>

#include "extension/programs/files/store/store.h"
#include "extension/programs/files/tree/tree.h"

namespace dqlite::launcher::files {

// Changes with any later run, restore or forced recovery.
struct StoreHistory {
  Position position;
  RunId run;
  int64_t schema_version = 0;  // rises with a restore, even of the same position
  uint64_t lineage = 0;        // codec::FilesDetails::lineage

  static Result<StoreHistory> of(Store& store, const Head& head, uint64_t lineage);
  // For the marker of a start. Leaves out the tables that a run creates when it first needs them, each of which raises the version by one.
  static Result<StoreHistory> of_run(Store& store, const Head& head, uint64_t lineage);

  static void fields(auto& m, auto& each) { each(m.position, m.run, m.schema_version, m.lineage); }
  bool operator==(const StoreHistory&) const = default;
};

// Returns a number that changes with each boot of the kernel, or 0 if that is unknown.
uint64_t boot_identity();

class RunMarker {
 public:
  using TakeDirectory = std::function<void(const std::string& prefix, const Birth&)>;

  // Syncs nothing, so this marker is void after a reboot. `list_directories` passes the prefix and the birth of each directory.
  static Result<RunMarker> of_start(const Tree& tree, const StoreHistory& history,
                                    const std::function<Status(const TakeDirectory&)>& list_directories);
  // Syncs the files. All changes before `time_ns` must be in the store.
  static Result<RunMarker> of_clean_stop(const Tree& tree, const StoreHistory& history, int64_t time_ns);

  [[nodiscard]] bool is_clean() const { return is_clean_; }
  // Moves the marker of a start to the last publication of its run, which has stored all changes before `time_ns`.
  void advance(const Position& published, int64_t time_ns, const Position& stored);

  // True if the store has not changed, and the selected directories and their mounts are the same ones.
  [[nodiscard]] bool applies_to(const Tree& tree, const StoreHistory& history) const;
  // Returns EditEvidence::has_changed.
  [[nodiscard]] bool has_changed(const Tree& tree, const std::string& key) const;

  static void fields(auto& m, auto& each) {
    each(m.history_, m.time_ns_, m.mounts_, m.directories_);
    each.appended(m.is_clean_, true);  // version 0.30.0 takes a longer marker for none
  }

 private:
  bool is_clean_ = false;
  StoreHistory history_;
  int64_t time_ns_ = 0;
  std::vector<uint64_t> mounts_;       // a checksum of the key and the birth of each
  std::vector<uint64_t> directories_;  // likewise, and sorted
};

}  // namespace dqlite::launcher::files
