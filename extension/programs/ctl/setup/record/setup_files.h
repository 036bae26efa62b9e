// Reads and writes the files of the setups on this machine. Calls block on the disk.
#pragma once

#include <sys/types.h>

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "extension/programs/ctl/setup/record/unit_texts.h"

namespace dqlite::ctl {

struct SetupFile {
  std::string path;
  std::string content;
  std::optional<uid_t> reader{};  // of a secret; unset if everybody may read the file
};

using InstalledFiles = std::map<std::string, SetupFile>;  // by their paths

// Returns the files that exist. The `reader` of each is its owner.
InstalledFiles installed_files(const std::vector<std::string>& paths);
// Creates or replaces the file atomically and durably, and creates its directory.
Status install_file(const SetupFile& file);
// Also removes the file's directory if that is empty afterwards, and not the system's. A missing file is no error.
Status uninstall_file(const std::string& path);
// Makes the creation, renaming or removal of `path` durable.
Status sync_directory_of(const std::string& path);

// Returns the setups in the order of their node units.
std::vector<Setup> installed_setups();
// Returns the setup that has this unit as its service, or as a further unit.
std::optional<Setup> installed_setup(const std::string& unit);
// Returns the setup whose node or database is in this directory, which has no symbolic links.
std::optional<Setup> setup_of_directory(const std::string& directory);

}  // namespace dqlite::ctl
