// Warns of a node that was created below the directory of another one, and has no address. Most likely its databases were
// meant to be replicated by the outer node, which lacks `subdirectories=1`.
//
// The inner node has the empty file `dqlite-node/nested`, and both warnings last as long as that file. The outer node finds
// the directory of the inner one that has started last in its file `dqlite-node/inner-node`. Best effort. Any thread; calls
// block on the disk.
#pragma once

#include <string>
#include <vector>

namespace dqlite::extension {

// Called when a node starts. `is_new`: this start has created `dqlite-node`.
void note_nested_node(const std::string& directory, bool is_new, bool has_address);
// Returns the warnings of a node, as the inner and as the outer one.
std::vector<std::string> nested_node_warnings(const std::string& directory);

}  // namespace dqlite::extension
