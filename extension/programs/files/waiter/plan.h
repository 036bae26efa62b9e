// What it takes to bring the directories of this machine to a stored state. Planner makes it, and Mirror carries it out. Pure.
#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "extension/programs/files/local/applied_state.h"
#include "extension/programs/files/local/files_order.h"
#include "extension/programs/files/local/unprotected.h"
#include "extension/programs/files/store/marks.h"

namespace dqlite::launcher::files {

struct Plan {
  struct Item {
    std::optional<Entry> stored{};
    std::optional<AppliedVersion> applied{};
    bool is_new_in_store =
        false;  // true if the stored version may have changed since this machine's last update

    // True if the walk of a complete comparison has found the applied version, so that the file needs no further look.
    bool is_as_applied = false;
    LocalVersion local{};
    uint64_t local_identity = 0;
    uint64_t local_size = 0;
    uint64_t signature = 0;
    std::optional<Cause> unstorable{};
    bool is_older = false;        // true if its modification time is before the stored one
    bool has_other_mode = false;  // true only if this user can set the mode

    Disposal disposal = Disposal::kNone;
    bool needs_attributes = false;
    // True for a side file of a database that has a known version with or without it.
    bool is_redundant = false;
    // True for a side file of an excluded database, which version 0.30.0 has stored.
    bool is_excluded = false;
    // True if the file is missing because it has the temporary name of a patch.
    bool is_half_patched = false;
    // Of a stored database: the pages that have changed since this machine's last update, if the store knows them.
    std::optional<std::set<uint32_t>> changed_pages{};

    [[nodiscard]] bool exists() const { return local.type != LocalVersion::Type::kMissing; }
    [[nodiscard]] bool is_directory() const { return local.type == LocalVersion::Type::kDirectory; }
    [[nodiscard]] bool is_file_or_link() const { return local.type == LocalVersion::Type::kFileOrLink; }
    [[nodiscard]] bool needs_removal() const {
      return disposal != Disposal::kNone && disposal != Disposal::kKeep;
    }
    [[nodiscard]] bool needs_creation() const { return stored && disposal != Disposal::kKeep; }
    [[nodiscard]] bool differs() const { return needs_removal() || needs_creation() || needs_attributes; }
  };

  // True if this machine must not run the program.
  [[nodiscard]] bool has_stale_copy() const { return !marks.empty() && !is_marked_machine; }

  Head head;
  bool is_complete = false;           // true if all files were compared
  bool is_last_holder = false;        // true if no other machine has run the program since this one
  bool has_stale_record = false;      // true if the RunRecord is of an earlier run than the last
  bool may_have_lost_writes = false;  // as in RunRecord
  StoredMarks marks;
  bool is_marked_machine = false;  // true if there are marks, and this machine has the changes of all of them

  std::map<std::string, Item> items;  // by key
  // The keys whose local state replaces the stored one at this machine's next run. Only those of `put_back` have items.
  std::set<std::string> kept;
  std::vector<std::string> edited;  // those of `kept` that were changed since its last publication
  // The stored files that such edits have deleted or replaced with older ones, and all that an order replaces.
  std::map<std::string, Entry> deleted_files;
  std::map<std::string, std::string> put_back;  // by key: the ChosenFile::source that takes its place
  std::string emptied_directory;  // its prefix, if no edit counts because most of its files were deleted

  // Of a takeover: what its walk has not found as applied, and all links. Any other key is as applied until it has an event.
  Changes unverified;

  std::vector<std::string> undone;  // the keys whose deletion, or whose change of mode, is not stored
  UnprotectedList unprotected;
  std::string invalid_key;  // of one entry that was ignored
};

}  // namespace dqlite::launcher::files
