// Compares the directories of this machine with the newest stored state. It changes none of the user's files. One thread; calls block on
// the disk.
#pragma once

#include <functional>
#include <optional>
#include <set>
#include <string>

#include "extension/programs/files/local/run_record.h"
#include "extension/programs/files/store/store_limits.h"
#include "extension/programs/files/waiter/plan.h"

namespace dqlite::launcher::files {

enum class Comparison : uint8_t {
  kChanges,  // only what the store has changed since the last update, if that is enough
  kAll,
  kTakeover,  // like kAll, but the program is about to start
};

// What the file of --database is on this machine.
enum class NamedDatabase : uint8_t { kMissing, kPlainFile, kReplicated };

struct PlanSettings {
  uint64_t lineage = 0;  // codec::FilesDetails::lineage
  Limits limits{};
  // Called only for a mark of that file.
  std::function<Result<NamedDatabase>()> named_database = [] { return NamedDatabase::kMissing; };
  std::set<std::string> shared_prefixes{};  // of the directories that a waiter shares with another machine
  std::string command_options{};            // for `stale_copy_text`
  uint64_t boot = boot_identity();
  ProgramEnd program_end = ProgramEnd::kExited;
  ChosenFiles chosen{};  // from `confirm_choice`
  // Called by a complete comparison before it examines the files of a directory.
  Tree::VisitDirectory watch_directory{};
};

// One object makes one plan, within a read transaction of the store.
class Planner {
 public:
  Planner(Tree& tree, Store& store, AppliedState& applied, const PlanSettings& settings)
      : tree_(tree), store_(store), applied_(applied), record_(applied), settings_(settings) {}

  // Returns kRefused if the store has no content, or another selection. Also refuses a takeover with a stale copy.
  Result<Plan> make(Comparison comparison);

 private:
  using Item = Plan::Item;

  Result<Plan> make_without_edits();
  Status read_position();
  Status read_record();
  Status read_marker();
  Status read_own_marks();
  Status review_unstored_mounts();
  Status compare();
  void leave_shared_storage();
  Status examine_excluded_side_file(const std::string& key, Item& item);
  bool take_vacant_name(const Tree::Found& found, const Item& item);
  Status collect_changes();
  Status collect_all();
  void take_entry(const std::string& key, std::optional<Entry> entry, bool has_all_parents);
  Status walk_directories();
  Status examine(const std::string& key, Item& item);
  [[nodiscard]] bool may_have_other_attributes(const FileInfo& info, const Item& item) const;
  void read_local_digest(const Tree::Found& found, Item& item) const;
  bool is_half_patched(const std::string& temporary_key);
  Status examine_databases();
  void dispose_of_side_files(const std::string& key, const Item& main);
  Status skip_unreadable_directory(const std::string& key);

  Result<bool> may_have_torn_database();
  Result<bool> must_stay(const std::string& key);
  Status leave_local_files();
  void move_databases_whole();
  Status list_undone_changes();

  Tree& tree_;
  Store& store_;
  AppliedState& applied_;
  RunRecord record_;
  const PlanSettings settings_;

  Plan plan_;
  bool is_waiter_ = false;
  bool discards_marker_ = false;
  int64_t applied_version_ = 0;
  int64_t synced_ns_ = INT64_MIN;  // all earlier changes of the files are on the disk
  int64_t compared_ns_ = 0;        // as in AppliedState
  Store::Ancestry ancestry_ = Store::Ancestry::kUnrelated;
  std::optional<RunMarker> stop_;  // set if it applies
  HeldFiles held_;
};

}  // namespace dqlite::launcher::files
