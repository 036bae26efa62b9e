// Remembers the stored attributes that this machine could not give its files: the ACL entries of unknown users and groups, and all that
// a file system cannot hold. Otherwise the next change of such a file would remove them on all machines, and the removal of an entry that
// denies access would grant it. Part of the Recorder. One thread; calls block on the disk.
#pragma once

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

  // Called while the directories have the stored state.
  Status load(Store& store);
  // Adds the omitted attributes to the entries of those files, also after a rename. A second call changes nothing.
  void add_to(Batch& batch);

 private:
  // The device, the inode and the birth time. Without a birth time, the key keeps a reused inode from passing for the former file.
  using Identity = std::tuple<dev_t, uint64_t, int64_t, std::string>;
  struct Omission {
    ExtendedAttributes attributes;
    bool has_whole_acls = false;  // otherwise the ACLs have only the entries with unknown names
    uint32_t stored_mode = 0;
  };

  [[nodiscard]] std::optional<Identity> identity_of_key(const std::string& key) const;
  // `local` is the attributes of `entry`.
  static void complete(Entry& entry, ExtendedAttributes& local, Omission& omission);

  const Tree& tree_;
  std::map<Identity, Omission> omissions_;
};

}  // namespace dqlite::launcher::files
