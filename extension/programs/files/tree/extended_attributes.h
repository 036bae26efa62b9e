// The POSIX ACLs and the `user.` attributes of a file or directory, in the form of the store. One thread; calls block on the disk.
#pragma once

#include <sys/types.h>

#include <compare>
#include <cstdint>
#include <string>
#include <vector>

#include "codec/base/status.h"

namespace dqlite::launcher::files {

struct AclEntry {
  uint16_t tag = 0;  // these two have the kernel's values
  uint16_t permissions = 0;
  std::string owner{};  // of a named user or group, as in owners.h

  static void fields(auto& m, auto& each) { each(m.tag, m.permissions, m.owner); }
  // NOLINTNEXTLINE(modernize-use-nullptr): the generated code compares with a literal 0.
  auto operator<=>(const AclEntry&) const = default;
};

using Acl = std::vector<AclEntry>;  // sorted; empty if there is none

// Changes an ACL as chmod() does.
void apply_mode(Acl& acl, mode_t mode);
// Adds entries of users and groups to an ACL. First erases those from `named` that the ACL has overruled: all if it was removed, and
// otherwise those for which it has an entry of its own.
void add_named_entries(Acl& acl, Acl& named);

struct AttributeSupport;

struct UserAttribute {
  std::string name;
  std::string value;

  static void fields(auto& m, auto& each) { each(m.name, m.value); }
  bool operator==(const UserAttribute&) const = default;
};

struct ExtendedAttributes {
  Acl access_acl{};
  Acl default_acl{};
  std::vector<UserAttribute> user{};  // sorted by name

  [[nodiscard]] bool has_acl() const { return !access_acl.empty() || !default_acl.empty(); }
  [[nodiscard]] bool empty() const { return !has_acl() && user.empty(); }
  // True if an ACL names a user or group that this machine does not know.
  [[nodiscard]] bool has_unknown_name() const;
  // Returns the part that a file on this machine lacks. If its file system has ACLs, these have only the entries with unknown names.
  [[nodiscard]] ExtendedAttributes omitted_with(const AttributeSupport& support) const;
  // False for any attribute in another namespace, which could grant privileges, and for a malformed ACL. `mode` has the type.
  [[nodiscard]] bool is_valid(mode_t mode) const;
  // With an ACL, the group's bits of a mode are its mask. The first function returns that mode. The second returns the widest mode that,
  // without the ACL, gives nobody more than the ACL does. Both keep the type and the special bits of `mode`.
  [[nodiscard]] mode_t mode_with_acl(mode_t mode) const;
  [[nodiscard]] mode_t mode_without_acl(mode_t mode) const;

  static void fields(auto& m, auto& each) { each(m.access_acl, m.default_acl, m.user); }
  bool operator==(const ExtendedAttributes&) const = default;
};

// What a file system can hold.
struct AttributeSupport {
  bool has_acls = true;
  bool has_user_attributes = true;

  [[nodiscard]] bool holds(const ExtendedAttributes& attributes) const {
    return (has_acls || !attributes.has_acl()) && (has_user_attributes || attributes.user.empty());
  }
};

// These take an open file or directory. `path` is for messages.
AttributeSupport attribute_support_at(int file);
// Takes one system call if the file has none.
Result<ExtendedAttributes> read_extended_attributes(int file, const std::string& path);
// These two include the mode, and take the one without the ACL. They leave out what the file system cannot hold, and the users and groups
// that this machine does not know. No step of the second gives anyone more access than before or afterwards. An ACL with an ID that
// this user namespace does not map stays as it is, apart from the mode.
Result<bool> has_extended_attributes(int file, const std::string& path, const ExtendedAttributes& wanted,
                                     mode_t mode);
Status set_extended_attributes(int file, const std::string& path, const ExtendedAttributes& wanted,
                               mode_t mode);

// Returns the warning for a file whose attributes are left out.
std::string unsupported_attributes_text(const std::string& path, const AttributeSupport& support,
                                        const ExtendedAttributes& wanted);

}  // namespace dqlite::launcher::files
