// Remembers the stored attributes that this machine could not give its files: the ACL entries of unknown users and groups, and all that
// a file system cannot hold. Otherwise the next change of such a file would remove them on all machines, and the removal of an entry that
// denies access would grant it. Part of the ContentReader. One thread; calls block on the disk.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <tuple>

#include "extension/programs/files/store/store.h"
#include "extension/programs/files/tree/tree.h"

namespace dqlite::launcher::files {

class OmittedAttributes {
 public:
  explicit OmittedAttributes(const Tree& tree) : tree_(tree) {}

  // Called before the program starts.
  Status load(Store& store);
  // Called once for each entry that was read from a file. Follows a renamed file if its file system has birth times.
  void add_to(const std::string& key, Entry& entry);

 private:
  // The device, the inode and the birth time. Without a birth time, the key keeps a reused inode from passing for the former file.
  using Identity = std::tuple<dev_t, uint64_t, int64_t, std::string>;
  struct Omission {
    ExtendedAttributes attributes;
    // True if the file system has no ACLs. Otherwise those of `attributes` have only the entries with unknown names.
    bool has_whole_acls = false;
    uint32_t stored_mode = 0;
  };

  [[nodiscard]] std::optional<Identity> identity_of_key(const std::string& key) const;
  Omission* find(const std::string& key, const ExtendedAttributes& local);

  const Tree& tree_;
  std::map<Identity, Omission> omissions_;
  std::map<std::string, Identity> identities_;  // by key, of the last file there that had an omission
};

}  // namespace dqlite::launcher::files
