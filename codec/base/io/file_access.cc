#include "codec/base/io/file_access.h"

#include <endian.h>
#include <fcntl.h>
#include <linux/capability.h>
#include <linux/posix_acl.h>
#include <linux/posix_acl_xattr.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstdint>
#include <iterator>
#include <span>

#include "codec/base/io/acting_user.h"

namespace dqlite::base {
namespace {

constexpr const char* kAclAttribute = "system.posix_acl_access";
constexpr size_t kMostAclEntries = 128;

// The value of the attribute, as the kernel defines it.
struct Acl {
  posix_acl_xattr_header header{htole32(POSIX_ACL_XATTR_VERSION)};
  std::array<posix_acl_xattr_entry, kMostAclEntries> entries{};
};

// An O_PATH descriptor fails with EBADF in most calls, but works through this name.
std::string name_in_proc(int descriptor) {
  return "/proc/self/fd/" + std::to_string(descriptor);
}

// Runs `change`, which returns true on success, and which only the owner of a file may do. Root without CAP_FOWNER owns the
// file for that time, unless `mode` would then make it a set-ID program of root's.
template <typename Change>
bool change_as_owner(int descriptor, mode_t mode, const Change& change) {
  if (change()) return true;

  struct stat file {};
  if (errno != EPERM || ::fstat(descriptor, &file) != 0 || file.st_uid == 0 || !may_give_to(file.st_uid))
    return false;
  if (!S_ISDIR(file.st_mode) && (mode & (S_ISUID | S_ISGID)) != 0) return false;
  if (::fchownat(descriptor, "", 0, file.st_gid, AT_EMPTY_PATH) != 0) return false;

  const bool is_changed = change();
  return ::fchownat(descriptor, "", file.st_uid, file.st_gid, AT_EMPTY_PATH) == 0 && is_changed;
}

// `read_acl` behaves like getxattr. With an ACL, the group's bits of the mode limit all of its entries.
template <typename ReadAcl>
Writers writers_from(const struct stat& file, const ReadAcl& read_acl) {
  Writers writers{file.st_uid, file.st_gid, {file.st_uid}, {}, (file.st_mode & S_IWOTH) != 0};
  if ((file.st_mode & S_IWGRP) == 0) return writers;
  Acl acl;
  const ssize_t size = read_acl(acl);
  if (size < 0 && errno != ERANGE) writers.groups.insert(file.st_gid);
  if (size <= 0) return writers;
  const size_t count = (static_cast<size_t>(size) - sizeof(acl.header)) / sizeof(posix_acl_xattr_entry);
  for (const posix_acl_xattr_entry& entry : std::span(acl.entries).first(count)) {
    if ((le16toh(entry.e_perm) & ACL_WRITE) == 0) continue;
    const uint16_t tag = le16toh(entry.e_tag);
    if (tag == ACL_USER) writers.users.insert(le32toh(entry.e_id));
    if (tag == ACL_GROUP) writers.groups.insert(le32toh(entry.e_id));
    if (tag == ACL_GROUP_OBJ) writers.groups.insert(file.st_gid);
  }
  return writers;
}

// Replaces the ACL. `named` get the same permissions as the owner. The kernel removes an ACL that names nobody.
bool write_acl(int descriptor, mode_t mode, const Writers& named) {
  constexpr size_t kFixedEntries = 4;
  if (named.users.size() + named.groups.size() + kFixedEntries > kMostAclEntries) return false;
  Acl acl;
  size_t count = 0;
  const auto add = [&](uint16_t tag, mode_t bits, uint32_t id = UINT32_MAX) {
    acl.entries[count++] = {htole16(tag), htole16(static_cast<uint16_t>(bits & 7)), htole32(id)};
  };
  const mode_t all = mode >> 6;
  add(ACL_USER_OBJ, all);
  for (const uid_t user : named.users) add(ACL_USER, all, user);
  add(ACL_GROUP_OBJ, mode >> 3);
  for (const gid_t group : named.groups) add(ACL_GROUP, all, group);
  if (!named.users.empty() || !named.groups.empty()) add(ACL_MASK, all);
  add(ACL_OTHER, mode);
  const size_t size = sizeof(acl.header) + count * sizeof(posix_acl_xattr_entry);
  return change_as_owner(descriptor, mode, [&] {
    return ::fsetxattr(descriptor, kAclAttribute, &acl, size, 0) == 0 ||
           (errno == EBADF &&
            ::setxattr(name_in_proc(descriptor).c_str(), kAclAttribute, &acl, size, 0) == 0);
  });
}

// Returns the writers that the mode of `file` cannot express.
Writers beyond_mode(Writers writers, const struct stat& file) {
  if (writers.everyone) return {};
  writers.users.erase(0);
  writers.users.erase(file.st_uid);
  writers.groups.erase(file.st_gid);
  return writers;
}

}  // namespace

bool Writers::includes(const Writers& other) const {
  const auto is_included = [&](uid_t user) {
    return user == 0 || user == other.owner || users.contains(user);
  };
  return everyone || (!other.everyone && std::ranges::all_of(other.users, is_included) &&
                      std::ranges::includes(groups, other.groups));
}

std::optional<Writers> writers_of(const std::string& path) {
  struct stat file {};
  if (::stat(path.c_str(), &file) != 0) return std::nullopt;
  return writers_from(file,
                      [&](Acl& acl) { return ::getxattr(path.c_str(), kAclAttribute, &acl, sizeof(acl)); });
}

std::optional<Writers> writers_of(int descriptor) {
  struct stat file {};
  if (::fstat(descriptor, &file) != 0) return std::nullopt;
  return writers_from(file, [&](Acl& acl) {
    const ssize_t size = ::fgetxattr(descriptor, kAclAttribute, &acl, sizeof(acl));
    if (size >= 0 || errno != EBADF) return size;
    return ::getxattr(name_in_proc(descriptor).c_str(), kAclAttribute, &acl, sizeof(acl));
  });
}

Writers common_writers(const Writers& one, const Writers& other) {
  if (one.everyone != other.everyone) return one.everyone ? other : one;
  Writers both{one.owner, one.group, {}, {}, one.everyone};
  std::ranges::set_intersection(one.users, other.users, std::inserter(both.users, both.users.end()));
  std::ranges::set_intersection(one.groups, other.groups, std::inserter(both.groups, both.groups.end()));
  if (!both.users.contains(both.owner)) both.owner = both.users.empty() ? 0 : *both.users.begin();
  both.users.insert(both.owner);
  return both;
}

bool may_give_to(uid_t owner) {
  return ::geteuid() == 0 && (owner == 0 || has_capability(CAP_DAC_OVERRIDE));
}

void grant(int descriptor, const Writers& writers, mode_t others_mode) {
  struct stat file {};
  if (::fstat(descriptor, &file) != 0) return;
  if ((file.st_uid != writers.owner || file.st_gid != writers.group) && may_give_to(writers.owner) &&
      ::fchownat(descriptor, "", writers.owner, writers.group, AT_EMPTY_PATH) == 0) {
    file.st_uid = writers.owner;
    file.st_gid = writers.group;
  }
  const bool is_directory = S_ISDIR(file.st_mode);
  const mode_t all = is_directory ? 7 : 6;
  mode_t mode = others_mode | all << 6;
  if (writers.everyone || writers.groups.contains(file.st_gid)) mode |= all << 3;
  if (writers.everyone) mode |= all;
  const Writers named = beyond_mode(writers, file);
  const bool names_some = !named.users.empty() || !named.groups.empty();
  // If the group may write, entries that the file has inherited would take effect, so they are replaced.
  if ((names_some || (mode & S_IWGRP) != 0) && write_acl(descriptor, mode, named) && names_some)
    mode |= all << 3;
  if (is_directory && writers.is_shared()) mode |= S_ISGID;  // new files then need no ACL for the group
  if ((file.st_mode & kModeBits) != mode) (void)change_mode(descriptor, mode);
}

int change_mode(int descriptor, mode_t mode) {
  const bool is_changed = change_as_owner(descriptor, mode, [&] {
    return ::fchmod(descriptor, mode) == 0 ||
           (errno == EBADF && ::chmod(name_in_proc(descriptor).c_str(), mode) == 0);
  });
  return is_changed ? 0 : -1;
}

mode_t without_read_only_access(mode_t mode) {
  if ((mode & S_IWGRP) == 0) mode &= ~mode_t{S_IRGRP};
  if ((mode & S_IWOTH) == 0) mode &= ~mode_t{S_IROTH};
  return mode;
}

bool is_group_directory(mode_t mode) {
  return (mode & (S_ISGID | S_IWGRP | S_ISVTX)) == (S_ISGID | S_IWGRP);
}

}  // namespace dqlite::base
