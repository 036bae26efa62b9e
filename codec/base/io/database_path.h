// Finds the node to which the path of a database belongs, and the name of the database on that node.
//
// The nearest `dqlite-node` at or above the file decides. One in a higher directory counts only if it has a marker file for
// `subdirectories=1`, so that a node in a home directory captures nothing. extension/programs/preload/kept_variables.c follows the
// same rule. Any thread; calls block on the disk.
#pragma once

#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <string>

#include "codec/base/io/node_names.h"

namespace dqlite::base {

struct Path {
  std::string directory;
  std::string name;  // relative to the directory
};

// Splits a path at its last slash. Without one, the directory is ".".
inline Path split_path(const std::string& path) {
  const size_t slash = path.rfind('/');
  if (slash == std::string::npos) return {".", path};
  return {slash == 0 ? "/" : path.substr(0, slash), path.substr(slash + 1)};
}

inline bool has_node(const std::string& directory) {
  struct stat found {};
  return ::stat(node_directory_in(directory).c_str(), &found) == 0;
}

// True if the databases below `directory` belong to its node. Anybody can create a node in a directory like /tmp, so
// that of another user does not count there.
inline bool includes_subdirectories(const std::string& directory) {
  struct stat parent {
  }, node{};
  const auto exists = [&](const char* marker) { return ::stat((directory + marker).c_str(), &node) == 0; };
  if (std::ranges::none_of(kSubdirectoryMarkers, exists) || ::stat(directory.c_str(), &parent) != 0)
    return false;
  if ((parent.st_mode & S_IWOTH) == 0 || (parent.st_mode & S_ISVTX) == 0) return true;
  return ::lstat(node_directory_in(directory).c_str(), &node) == 0 &&
         (node.st_uid == ::geteuid() || node.st_uid == parent.st_uid);
}

// Splits an absolute path at the nearest directory for which `holds` is true. The directory is empty if there is none.
template <typename Predicate>
Path split_at_nearest(const std::string& path, const Predicate& holds) {
  for (size_t slash = path.size(); slash != 0 && (slash = path.rfind('/', slash - 1)) != std::string::npos;) {
    const std::string directory = slash == 0 ? "/" : path.substr(0, slash);
    if (holds(directory)) return {directory, path.substr(slash + 1)};
  }
  return {};
}

// Takes an absolute path without links. A file that belongs to no node is in its own directory, where an open creates one.
inline Path locate_database(const std::string& path) {
  const Path nearest = split_at_nearest(path, has_node);
  const bool is_below = nearest.name.contains('/');
  return is_below && includes_subdirectories(nearest.directory) ? nearest : split_path(path);
}

}  // namespace dqlite::base
