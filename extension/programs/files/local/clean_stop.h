// The marker of a run that has ended with all of its changes stored and synced. Any later difference between this machine's files and the
// store is then an edit, and not the result of a crash. One thread; calls block on the disk.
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

  static void fields(auto& m, auto& each) { each(m.position, m.run, m.schema_version, m.lineage); }
  bool operator==(const StoreHistory&) const = default;
};

class CleanStop {
 public:
  // Syncs the files. All changes before `time_ns` must be in the store.
  static Result<CleanStop> create(const Tree& tree, const StoreHistory& history, int64_t time_ns);

  // True if the store has not changed, and the selected directories and their mounts are the same ones.
  [[nodiscard]] bool applies_to(const Tree& tree, const StoreHistory& history) const;
  // Returns EditEvidence::has_changed.
  [[nodiscard]] bool has_changed(const Tree& tree, const std::string& key) const;

  static void fields(auto& m, auto& each) { each(m.history_, m.time_ns_, m.mounts_, m.directories_); }

 private:
  StoreHistory history_;
  int64_t time_ns_ = 0;
  std::vector<uint64_t> mounts_;       // a checksum of the key and the birth of each
  std::vector<uint64_t> directories_;  // likewise, and sorted
};

}  // namespace dqlite::launcher::files
