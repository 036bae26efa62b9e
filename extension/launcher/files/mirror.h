// Brings the directories of this machine to the newest stored state. No program may use them meanwhile, because they pass through
// states that they never had. A crash at any step is safe. One thread; calls block on the disk.
#pragma once

#include <functional>
#include <map>
#include <optional>
#include <set>
#include <string>

#include "extension/launcher/files/applied_state.h"
#include "extension/launcher/files/store.h"
#include "extension/launcher/files/tree.h"

namespace dqlite::launcher::files {

enum class Comparison : uint8_t {
  kChanges,  // only what the store has changed since the last update
  kAll,
};

struct MirrorReport {
  Head head;
  size_t aside_count = 0;
  std::string aside_directory{};
  std::string invalid_key{};  // of one entry that was ignored
};

// One object makes one update.
class Mirror {
 public:
  // Unknown files are moved to a new directory in `aside_directory`.
  Mirror(Tree& tree, Store& store, AppliedState& applied, std::string aside_directory)
      : tree_(tree), store_(store), applied_(applied), aside_parent_(std::move(aside_directory)) {}

  // Calls `before_long_work` if much must be written. Returns kRefused if the store has no content, or another selection.
  Status update(Comparison comparison, const std::function<void()>& before_long_work = {});
  // Also tells what a failed update has moved aside.
  [[nodiscard]] const MirrorReport& report() const { return report_; }

 private:
  struct Item {
    std::optional<Entry> stored{};
    std::optional<AppliedVersion> applied{};
    Disposal disposal = Disposal::kNone;
    uint64_t local_digest = 0;
    uint64_t local_identity = 0;
    bool needs_attributes = false;
    uint64_t signature = 0;  // when the file has the stored version

    [[nodiscard]] bool needs_creation() const { return stored && disposal != Disposal::kKeep; }
  };
  using Items = std::map<std::string, Item>;

  Result<Comparison> read_position(Comparison comparison);
  Status collect_changes();
  Status collect_all();
  void take_entry(const std::string& key, std::optional<Entry> entry, bool has_all_parents);
  Status examine(const std::string& key, Item& item);
  Result<bool> is_protected(const std::string& key, const Item& item);

  Status clear_places();
  Status clear(const std::string& key, const Item& item, std::multiset<uint64_t>& wanted_files);
  Status move_aside(const std::string& key, const Place& place);
  Status fill(const std::string& key, Item& item);
  Status create(const Place& place, const Entry& entry);
  Status sync_directories();
  Status record(bool is_complete);

  Tree& tree_;
  Store& store_;
  AppliedState& applied_;
  const std::string aside_parent_;

  MirrorReport report_;
  int64_t applied_version_ = 0;
  Items items_;
  std::multimap<uint64_t, std::string>
      reusable_;  // by digest: the keys of temporary files, which were to be deleted
  std::set<std::string> changed_directories_;
  std::optional<Directory> aside_;
};

// Returns the digest of what is at `place`, and syncs a file. Returns nothing if it cannot be read.
std::optional<uint64_t> read_digest(const Place& place, const FileInfo& info);

}  // namespace dqlite::launcher::files
