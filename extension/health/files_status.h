// What the launchers with `--files` on this machine say about their files (codec/file_store.h). Any thread; calls block on the disk.
#pragma once

#include <string>
#include <vector>

#include "codec/file_store.h"

namespace dqlite::extension {

// Returns the status of each lock that has a running launcher, in the order of their names.
std::vector<codec::FilesStatus> read_files_status(const std::string& directory);
bool has_files_aside(const std::string& directory);

uint64_t files_lag_ms(const codec::FilesStatus& status);
// Returns a text such as "lock default: 120 files, 3 MB, current" for each of them, or an empty text.
std::string files_summary(const std::string& directory);
std::vector<std::string> files_warnings(const std::string& directory);

}  // namespace dqlite::extension
