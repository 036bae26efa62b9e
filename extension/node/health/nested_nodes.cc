#include "extension/node/health/nested_nodes.h"

#include <climits>

#include "codec/base/io/database_path.h"
#include "codec/base/io/node_files.h"
#include "codec/base/io/node_names.h"
#include "codec/base/log/log_queue.h"
#include "vfs/os/files.h"

namespace dqlite::extension {
namespace {

// Returns the nearest directory above `directory` that has a node, or an empty text.
std::string outer_directory_of(const std::string& directory) {
  return directory == "/" ? "" : base::split_at_nearest(directory, base::has_node).directory;
}

// Returns an empty text unless the node of `inner` is marked.
std::string nested_warning(const std::string& inner) {
  const std::string outer = base::inode_at(inner + base::kNestedMarker) != 0 ? outer_directory_of(inner) : "";
  if (outer.empty()) return "";
  return formatted(
      "the databases in {} form a separate cluster of one, and are not replicated by the node of {}; to "
      "replicate them, give that node subdirectories=1, stop their programs cleanly, and move {}/dqlite-node "
      "away; to keep them separate, delete {}{}",
      inner, outer, inner, inner, base::kNestedMarker);
}

}  // namespace

void note_nested_node(const std::string& directory, bool is_new, bool has_address) {
  // Such a directory is temporary, as for the trial of `dqlite-ctl setup`.
  if (directory.ends_with(".part")) return;

  vfs::Files& files = vfs::posix_files();
  const std::string marker = directory + base::kNestedMarker;
  if (has_address) (void)files.remove(marker);
  if (has_address || (!is_new && base::inode_at(marker) == 0)) return;
  const std::string outer = outer_directory_of(directory);
  if (outer.empty() || !files.open(marker, true)) return;
  // A new file, because the directory may belong to another user, who could have put a hard link there.
  (void)files.remove(outer + base::kInnerNodeNote);
  if (const auto note = files.create_new(outer + base::kInnerNodeNote))
    (void)(*note)->write(0, Bytes(directory.begin(), directory.end()));
  base::queue_log(nested_warning(directory));
}

std::vector<std::string> nested_node_warnings(const std::string& directory) {
  const Result<Bytes> note =
      base::read_whole_file(vfs::posix_files(), directory + base::kInnerNodeNote, PATH_MAX);
  const std::string inner = note ? std::string(note->begin(), note->end()) : "";
  return {nested_warning(directory), inner.starts_with(directory) ? nested_warning(inner) : ""};
}

}  // namespace dqlite::extension
