// The files to which the launchers of this machine write their standard output and error, as after `>>log` or StandardOutput=append:.
//
// A launcher keeps such a file open, and its programs inherit it, so they would write to a deleted file if another machine's version
// replaced it. The paths may differ between machines, so they are no part of the Selection. Each launcher lists its own in a file of
// `dqlite-node/outputs`, which stays until its next start. Any thread; calls block on the disk.
#pragma once

#include <string>
#include <vector>

namespace dqlite::launcher::files {

// Lists the outputs of this process. `launcher` is a file name that stays the same across its starts. After a failure, the files are
// replicated like any other.
void record_output_files(const std::string& node_directory, const std::string& launcher);
// Returns paths without links.
std::vector<std::string> output_files(const std::string& node_directory);

}  // namespace dqlite::launcher::files
