// Finds what `dqlite-ctl files choose PATH...` publishes, and checks that again before the launcher does so. Changes none of the user's files.
// One thread; calls block on the disk.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "extension/programs/files/local/files_order.h"
#include "extension/programs/files/local/run_record.h"
#include "extension/programs/files/local/unprotected.h"

namespace dqlite::launcher::files {

struct ChoiceSettings {
  std::string aside_directory;
  // Each key stands for all below it too. For a selected directory, it is the prefix without the slash.
  std::vector<std::string> keys{};
  // Relative to `aside_directory`. An empty one stands for all of that directory, in which the newest version of each file counts.
  std::vector<std::string> aside_paths{};
  bool takes_deletions = false;
  bool is_forced = false;
  uint64_t boot = boot_identity();
  ProgramEnd program_end = ProgramEnd::kExited;
  Limits limits{};
};

struct Choice {
  enum class Change : uint8_t { kDeleted, kReplaced, kAdded, kAttributes };

  ChosenFiles files{};
  // By key, without the files that only accompany a change, such as the unchanged ones of a database.
  std::map<std::string, Change> changes{};
  std::vector<std::string> conflicts{};  // the keys that need --force, whether or not it was given
  std::vector<std::string> ignored_deletions{};
  std::vector<std::string> left_out{};  // the paths that cannot be stored, or are only a part of a database

  bool operator==(const Choice&) const = default;
};

// Without a `store`, each stored file is taken to have the version that this machine had last.
Result<Choice> find_choice(const Tree& tree, Store* store, AppliedState& applied,
                           const ChoiceSettings& settings);

// Returns the files that a takeover must publish now. Returns kRefused if one of them has a conflict, has been undone, or cannot be stored,
// because a part of an order would mix two versions.
Result<ChosenFiles> confirm_choice(const Tree& tree, Store& store, const std::vector<ChosenFile>& ordered,
                                   const ChoiceSettings& settings);

// Returns why the keys need --force.
std::string conflict_text(const Tree& tree, const std::vector<std::string>& keys);

}  // namespace dqlite::launcher::files
