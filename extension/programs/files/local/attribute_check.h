// Finds stored ACLs and `user.` attributes that this machine's file systems cannot hold. One thread; calls block on the disk.
#pragma once

#include <map>
#include <string>

#include "extension/programs/files/store/store.h"
#include "extension/programs/files/tree/tree.h"

namespace dqlite::launcher::files {

// What the file systems of the selected directories can hold.
class MountSupports {
 public:
  explicit MountSupports(const Tree& tree);

  // True if all of them hold ACLs and `user.` attributes.
  [[nodiscard]] bool are_complete() const;
  [[nodiscard]] AttributeSupport at(const std::string& key) const;

 private:
  std::map<std::string, AttributeSupport> supports_;  // by prefix
};

// Returns the warning for one such file, or an empty text. Reads the store only if a file system lacks support.
Result<std::string> find_unsupported_attributes(const Tree& tree, Store& store);

}  // namespace dqlite::launcher::files
