// The directory of a node: its paths, and whether they still lead to the directory that the node has locked. Any thread.
#pragma once

#include "codec/base/io/descriptor_table.h"
#include "codec/base/io/node_files.h"
#include "codec/base/io/node_names.h"
#include "vfs/replica/database_directory.h"

namespace dqlite::extension {

class NodeLocation {
 public:
  explicit NodeLocation(const std::string& directory)
      : paths_{directory, base::node_directory_in(directory)} {}
  // Called at the start, with the inode of the locked `dqlite-node`.
  void set_inode(uint64_t inode) { inode_ = inode; }

  [[nodiscard]] const vfs::NodePaths& paths() const { return paths_; }
  [[nodiscard]] const std::string& node_directory() const { return paths_.node_directory; }
  // False if the directory was removed. A directory of that name then belongs to another node [G33]. Also false if the
  // program has closed the descriptor of the directory's lock [G43].
  [[nodiscard]] bool is_original() const {
    return base::inode_at(node_directory()) == inode_ && base::descriptor_epoch() == descriptor_epoch_;
  }

 private:
  const vfs::NodePaths paths_;
  const uint32_t descriptor_epoch_ = base::known_descriptor_epoch();
  uint64_t inode_ = 0;
};

}  // namespace dqlite::extension
