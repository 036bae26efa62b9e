// What the launcher of a service leaves in its node's directory: the options that a tool needs, and a checksum of its command.
//
// The file `dqlite-node/service-LOCK` has both, and outlasts the launcher. Each running launcher locks the byte of
// `dqlite-node/launchers-LOCK` whose offset is that checksum, so a crash leaves nothing to clean up. One thread; calls block on the disk.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "extension/programs/common/descriptor.h"

namespace dqlite::launcher {

struct LauncherRecord {
  uint64_t command = 0;                // see command_checksum
  bool has_input = false;              // true if its standard input was a terminal or a pipe
  std::vector<std::string> options{};  // words such as "--files=/srv/uploads", with absolute paths
  uid_t author = 0;                    // set by reading; the options must not be used with more privileges
  bool is_shared = false;              // set by reading; true if users besides `author` may have changed it
};

// The words themselves are not stored, because they may contain secrets.
uint64_t command_checksum(const std::vector<std::string>& command);

// `directory` is the node's. Returns nothing for a missing or malformed record.
std::optional<LauncherRecord> read_launcher_record(const std::string& directory, const std::string& lock);
// Best effort, because the service does not need it.
void write_launcher_record(const std::string& directory, const std::string& lock,
                           const LauncherRecord& record);
// Returns the locks that have records, in the order of their names.
std::vector<std::string> recorded_locks(const std::string& directory);

// The launcher counts as running until the result is closed. It is not open if the node's directory does not exist yet.
Descriptor announce_launcher(const std::string& directory, const std::string& lock, uint64_t command);
bool has_running_launcher(const std::string& directory, const std::string& lock);
// True if a launcher with another command runs beside the one that has got `announcement`.
bool has_other_command(const Descriptor& announcement, uint64_t command);

}  // namespace dqlite::launcher
