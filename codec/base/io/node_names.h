// The names of a node's own directory, and of those files in it that several sources use. Pure.
//
// extension/node/README.md lists all files, and raft/log/node_files.h names the checked ones. The preloaded library
// is C, and repeats the first three names.
#pragma once

#include <array>
#include <string>
#include <string_view>

namespace dqlite::base {

// Each constant is a part of the stored format: existing nodes would not be found under another name.
inline constexpr const char* kNodeDirectoryName = "dqlite-node";

// These follow the directory of the databases.
// Empty files, of which one is enough. After the loss of a single marker, an open would create a second node.
inline constexpr std::array<const char*, 2> kSubdirectoryMarkers = {"/dqlite-node/subdirectories",
                                                                    "/dqlite-node/subdirectories.copy"};
inline constexpr const char* kFilesStateDirectory = "/dqlite-node/files";
inline constexpr const char* kFilesAsideDirectory = "/dqlite-node/files-aside";
inline constexpr const char* kFilesAsideSummary = "/dqlite-node/files/aside";
// Its subdirectories are named after the time of the deletion, and have the files under their former paths.
inline constexpr const char* kFilesDeletedDirectory = "/dqlite-node/files-deleted";
// If a unit has changed since its setup, this file has a warning, which the node shows as its own.
inline constexpr const char* kSetupWarningFile = "/dqlite-node/setup-warning";
inline constexpr const char* kNestedMarker = "/dqlite-node/nested";
inline constexpr const char* kInnerNodeNote = "/dqlite-node/inner-node";
inline constexpr const char* kPendingImportFile = "/dqlite-node/import-pending";
inline constexpr const char* kUncheckedCommitNote = "/dqlite-node/unchecked-commit";
// The directory of the scratch node of `dqlite-ctl setup`. A node imports nothing from a directory with this ending. A running launcher, also
// one of the previous release, neither stores nor touches a name with this beginning.
inline constexpr const char* kTrialDirectory = "/dqlite-node.trial.part";

// These are in the node's own directory.
inline constexpr const char* kIdentityFile = "identity";
inline constexpr const char* kParametersFile = "parameters";
inline constexpr const char* kDroppedDirectory = "dropped";
inline constexpr const char* kLockFile = "lock";
inline constexpr const char* kGenerationFile = "life";
inline constexpr const char* kGuestSocketFile = "door";
inline constexpr const char* kRestoringFile = "restoring";
inline constexpr const char* kSegmentPrefix = "log-";
inline constexpr const char* kDatabasePrefix = "db-";
inline constexpr const char* kSpillPrefix = "spill-";

// These follow the name of a lock, in kFilesStateDirectory.
inline constexpr const char* kLauncherLockEnding = ".lock";
inline constexpr const char* kStatusEnding = ".status";
inline constexpr const char* kRisksEnding = ".risks";
inline constexpr const char* kWatchesEnding = ".watches";
inline constexpr const char* kChosenEnding = ".chosen";
inline constexpr const char* kAppliedStateEnding = ".state";
inline constexpr const char* kBarrierSocketEnding = ".socket";
inline constexpr const char* kConvertingEnding = ".converting";

// These follow the name of a database, and the last two are followed by a number.
inline constexpr const char* kCandidateSuffix = ".dqlite-adopting";  // the file awaits its adoption
inline constexpr const char* kAsideSuffix = ".aside-";
inline constexpr const char* kChangedSuffix = ".changed-";

// Returns the own directory of the node whose databases are in `directory`.
inline std::string node_directory_in(const std::string& directory) {
  return directory + "/" + kNodeDirectoryName;
}

inline std::string node_file_in(const std::string& directory, std::string_view name) {
  return node_directory_in(directory).append("/").append(name);
}

// Returns the position of the slash before a node's own directory in `path`, or npos if the path does not lead to or
// through one.
inline size_t find_node_directory(const std::string& path) {
  return (path + "/").find(node_file_in("", ""));
}

// True if `path` is a node's own directory, or below one.
inline bool is_in_node_directory(const std::string& path) {
  return find_node_directory(path) != std::string::npos;
}

// Returns "app.db" for "app.db.aside-1" and "app.db.changed-1", and an empty text for any other name.
inline std::string name_before_move(const std::string& name) {
  const std::string stem = name.substr(0, name.find_last_not_of("0123456789") + 1);
  if (stem == name || !(stem.ends_with(kAsideSuffix) || stem.ends_with(kChangedSuffix))) return "";
  return stem.substr(0, stem.rfind('.'));
}

// The copy of a dropped database has at most this much of its name. With more, the name of the copy's journal could
// exceed 255 bytes.
inline constexpr size_t kLongestCopyStem = 215;

}  // namespace dqlite::base
