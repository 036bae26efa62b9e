// What the launchers with `--files` on this machine say about their files (codec/file_store.h). Any thread; calls block on the disk.
// dqlite-ctl links this directory too, so it must not depend on the node.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "codec/file_store.h"
#include "extension/node/advice/advice.h"

namespace dqlite::extension {

bool has_files_launcher(const std::string& directory, const std::string& lock);
// Returns the status of each lock that has a running launcher, in the order of their names.
std::vector<codec::FilesStatus> read_files_status(const std::string& directory);
// The result counts only while the lock has a launcher.
codec::FilesRisks read_files_risks(const std::string& directory, const std::string& lock);

// Returns a number that changes with each update that moves files aside, or 0 if their directory is missing.
uint64_t files_aside_stamp(const std::string& directory);
// Returns nothing if no launcher has counted those files since they last changed.
std::optional<codec::FilesAside> read_files_aside(const std::string& directory);
bool has_files_aside(const std::string& directory);
// Returns a text such as "2027-01-04 13:17:58".
std::string aside_time_text(int64_t unix_s);
// Returns a text such as "3 files, 12 KB, the newest moved at 2027-01-04 13:17:58 UTC".
std::string aside_text(const codec::FilesAside& summary);

uint64_t files_lag_ms(const codec::FilesStatus& status);
// Returns a text such as "lock default: 120 files, 3 MB, current" for each of them, or an empty text.
std::string files_summary(const std::string& directory);
std::vector<Advice> files_warnings(const std::string& directory);
// Returns the arguments of dqlite-ctl for an action of its subcommand `files`.
std::string files_command(const std::string& action, const std::string& lock);

}  // namespace dqlite::extension
