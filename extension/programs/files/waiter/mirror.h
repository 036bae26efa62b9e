// Brings the directories of this machine to the newest stored state. No program may use them meanwhile, because they pass through
// states that they never had. A crash at any step is safe. One thread; calls block on the disk.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>

#include "extension/programs/files/waiter/deleted_files.h"
#include "extension/programs/files/waiter/patch.h"
#include "extension/programs/files/waiter/planner.h"

namespace dqlite::launcher::files {

struct MirrorSettings {
  std::string aside_directory;  // unknown files are moved to a new directory in it
  std::string deleted_directory;
  PlanSettings plan{};
  std::shared_ptr<ChunkLists> chunk_lists = std::make_shared<ChunkLists>();  // should outlast the update
};

struct MirrorReport {
  std::vector<std::string> moved_aside{};  // their keys
  std::string aside_directory{};
  std::string why_not_kept{};  // of one deleted file
};

// One object makes one update.
class Mirror {
 public:
  Mirror(Tree& tree, Store& store, AppliedState& applied, MirrorSettings settings)
      : tree_(tree), store_(store), applied_(applied), settings_(std::move(settings)) {}

  // Calls `announce` before any file is changed. Returns the plan that was carried out, without its items. Returns kRefused if the store
  // has no content, or another selection.
  Result<Plan> update(Comparison comparison, const std::function<void(const Plan&)>& announce);
  // Also tells what a failed update has moved aside.
  [[nodiscard]] const MirrorReport& report() const { return report_; }

 private:
  using Item = Plan::Item;

  Status carry_out();
  Status keep_stored_versions();
  [[nodiscard]] bool must_keep(const std::string& key) const;
  Status clear_places();
  Status maybe_begin_patch(const std::string& key, const Item& item);
  Status maybe_begin_replacement(const std::string& key, const Item& item);
  Result<Place> place_aside(const std::string& key);
  Status clear(const std::string& key, const Item& item, std::multiset<uint64_t>& wanted_files);
  Status move_aside(const std::string& key, const Item& item, const Place& place);
  Status discard(const std::string& key, const Item& item, const Tree::Found& found);
  Status fill_places();
  [[nodiscard]] bool can_be_staged(const std::string& key, const Item& item) const;
  Status fill_in_groups();
  Status name_staged_files();
  Status fill(const std::string& key, Item& item);
  Status correct_attributes(const Place& place, const Item& item);
  Status create(const std::string& key, const Place& place, const Item& item);
  Status put_back(const std::string& key, const std::string& source);
  Status create_parents(const std::string& key);
  Status sync_directories();
  Status record(bool is_complete);

  Tree& tree_;
  Store& store_;
  AppliedState& applied_;
  const MirrorSettings settings_;
  const DeletedFiles deleted_{settings_.deleted_directory};
  const int64_t began_ns_ = file_clock_ns();

  Plan plan_;
  bool follows_unfinished_update_ = false;
  MirrorReport report_;
  std::multimap<uint64_t, std::string>
      reusable_;                   // by digest: the keys of temporary files, which were to be deleted
  std::set<std::string> patched_;  // the keys of the files that this update has renamed for a patch
  // The keys of those files, and of the databases that it has deleted before their side files.
  std::set<std::string> displaced_;
  // By key: the temporary names of the files that are written, and wait for one sync of all.
  std::map<std::string, std::string> staged_;
  std::set<std::string> changed_directories_;
  std::optional<Directory> aside_;
};

// True if so much must be written that another machine should get the lock.
bool is_long_work(const Plan& plan);

}  // namespace dqlite::launcher::files
