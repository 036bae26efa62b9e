#include "extension/programs/files/tree/extended_attributes.h"

#include <linux/limits.h>
#include <linux/posix_acl.h>
#include <linux/posix_acl_xattr.h>
#include <sys/stat.h>
#include <sys/xattr.h>

#include <algorithm>
#include <cerrno>
#include <functional>
#include <map>
#include <optional>
#include <tuple>

#include "codec/base/io/file_error.h"
#include "codec/base/text/lists.h"
#include "codec/bytes.h"
#include "extension/programs/files/tree/file_calls.h"
#include "extension/programs/files/tree/owners.h"

namespace dqlite::launcher::files {
namespace {

constexpr const char* kAccessAclName = "system.posix_acl_access";
constexpr const char* kDefaultAclName = "system.posix_acl_default";
constexpr std::string_view kUserNamespace = "user.";
constexpr mode_t kAllAccess = 7;

// The values as the kernel has them, by name.
using RawAttributes = std::map<std::string, std::string>;

bool is_named(const AclEntry& entry) {
  return entry.tag == ACL_USER || entry.tag == ACL_GROUP;
}

OwnerKind kind_of(const AclEntry& entry) {
  return entry.tag == ACL_USER ? OwnerKind::kUser : OwnerKind::kGroup;
}

bool is_unknown_entry(const AclEntry& entry) {
  return is_named(entry) && owner_id(kind_of(entry), entry.owner) == kUnknownOwner;
}

bool has_mask(const Acl& acl) {
  return std::ranges::contains(acl, ACL_MASK, &AclEntry::tag);
}

// Returns the permissions that all entries with this tag have within `mask`.
mode_t common_access(const Acl& acl, uint16_t tag, mode_t mask = kAllAccess) {
  mode_t access = kAllAccess;
  for (const AclEntry& entry : acl) {
    if (entry.tag == tag) access &= entry.permissions & mask;
  }
  return access;
}

bool is_valid_acl(const Acl& acl) {
  const auto count = [&acl](uint16_t tag) { return std::ranges::count(acl, tag, &AclEntry::tag); };
  const auto has_known_bits = [](const AclEntry& entry) { return entry.permissions <= kAllAccess; };
  const ptrdiff_t named = std::ranges::count_if(acl, is_named);
  const ptrdiff_t masks = count(ACL_MASK);
  return acl.empty() || (count(ACL_USER_OBJ) == 1 && count(ACL_GROUP_OBJ) == 1 && count(ACL_OTHER) == 1 &&
                         (masks == 1 || masks + named == 0) && std::ssize(acl) == 3 + masks + named &&
                         std::ranges::all_of(acl, has_known_bits));
}

Acl decode_acl(const std::string& value) {
  const Bytes bytes(value.begin(), value.end());
  codec::Reader reader(bytes);
  reader.u32();  // the version

  Acl acl;
  while (!reader.failed() && reader.remaining() >= sizeof(posix_acl_xattr_entry)) {
    AclEntry& entry = acl.emplace_back(AclEntry{reader.u16(), reader.u16()});
    const uint32_t id = reader.u32();
    if (is_named(entry)) entry.owner = owner_text(kind_of(entry), id);
  }
  std::ranges::sort(acl);
  return acl;
}

std::string encode_acl(const Acl& acl) {
  std::vector<std::tuple<uint16_t, uint32_t, uint16_t>> entries;
  for (const AclEntry& entry : acl) {
    const uint32_t id = is_named(entry) ? owner_id(kind_of(entry), entry.owner) : kUnknownOwner;
    if (!is_named(entry) || id != kUnknownOwner) entries.emplace_back(entry.tag, id, entry.permissions);
  }
  std::ranges::sort(entries);

  Bytes bytes;
  codec::Writer writer(bytes);
  writer.u32(POSIX_ACL_XATTR_VERSION);
  for (const auto& [tag, id, permissions] : entries) {
    writer.u16(tag);
    writer.u16(permissions);
    writer.u32(id);
  }
  return {bytes.begin(), bytes.end()};
}

// The kernel takes this for a mode, and removes the file's ACL in the same step.
std::string acl_of_mode(mode_t mode) {
  Acl acl{{ACL_USER_OBJ}, {ACL_GROUP_OBJ}, {ACL_OTHER}};
  apply_mode(acl, mode);
  return encode_acl(acl);
}

// `get` behaves like getxattr(). Returns nothing after a failure, with errno.
std::optional<std::string> read_sized(const std::function<ssize_t(char*, size_t)>& get) {
  for (std::string value(256, '\0');; value.resize(value.size() * 16)) {
    const ssize_t size = get(value.data(), value.size());
    if (size >= 0) return value.substr(0, static_cast<size_t>(size));
    if (errno != ERANGE || value.size() >= XATTR_SIZE_MAX) return std::nullopt;
  }
}

Result<RawAttributes> read_raw(int file, const std::string& path) {
  RawAttributes raw;
  const std::optional<std::string> names =
      read_sized([file](char* buffer, size_t size) { return ::flistxattr(file, buffer, size); });
  if (!names && (errno == ENOTSUP || errno == ENOSYS)) return raw;
  if (!names) return failed_to("read the attributes of", path);

  for (const std::string& name : base::parts_of(*names, std::string_view("\0", 1))) {
    if (name != kAccessAclName && name != kDefaultAclName && !name.starts_with(kUserNamespace)) continue;

    const std::optional<std::string> value =
        read_sized([&](char* buffer, size_t size) { return ::fgetxattr(file, name.c_str(), buffer, size); });
    if (!value && errno != ENODATA && errno != ENOTSUP) return failed_to("read the attributes of", path);
    if (value) raw[name] = *value;
  }
  return raw;
}

// What a file is to have on this machine.
struct LocalAttributes {
  RawAttributes raw;
  mode_t mode;
};

LocalAttributes local_form_of(int file, const ExtendedAttributes& wanted, mode_t mode) {
  LocalAttributes local{{}, mode};
  if (wanted.empty()) return local;

  const AttributeSupport support = attribute_support_at(file);
  if (support.has_acls) {
    local.mode = wanted.mode_with_acl(mode);
    if (!wanted.access_acl.empty()) local.raw[kAccessAclName] = encode_acl(wanted.access_acl);
    if (!wanted.default_acl.empty()) local.raw[kDefaultAclName] = encode_acl(wanted.default_acl);
  }
  if (support.has_user_attributes) {
    for (const UserAttribute& each : wanted.user) local.raw[each.name] = each.value;
  }
  return local;
}

// A user namespace shows each ID that it does not map as this one, and the kernel refuses to set it.
bool has_unmapped_id(const std::string& raw_acl) {
  return std::ranges::contains(decode_acl(raw_acl), std::to_string(kUnknownOwner), &AclEntry::owner);
}

// Such an ACL could only be rewritten without that entry. The mode still sets its mask.
void keep_unmapped_acls(const RawAttributes& present, LocalAttributes& local) {
  for (const char* name : {kAccessAclName, kDefaultAclName}) {
    const auto acl = present.find(name);
    if (acl != present.end() && has_unmapped_id(acl->second)) local.raw[name] = acl->second;
  }
}

Result<mode_t> mode_of_open_file(int file, const std::string& path) {
  struct stat info {};
  if (::fstat(file, &info) != 0) return failed_to("examine", path);
  return static_cast<mode_t>(info.st_mode & 07777);
}

// A null `value` removes the attribute.
Status change_attribute(int file, const std::string& path, const std::string& name,
                        const std::string* value) {
  begin_step();
  const auto change = [&] {
    return value != nullptr ? ::fsetxattr(file, name.c_str(), value->data(), value->size(), 0) == 0
                            : ::fremovexattr(file, name.c_str()) == 0 || errno == ENODATA;
  };
  if (change()) return Status::ok();

  // Even the owner needs write permission for a `user.` attribute. The caller sets the mode afterwards.
  const int error = errno;
  DQLITE_TRY_VALUE(const mode_t mode, mode_of_open_file(file, path));
  if (error == EACCES && ::fchmod(file, mode | S_IWUSR) == 0 && change()) return Status::ok();

  const std::string action = "set the attribute " + name + " of";
  errno = error;
  if (error != ENOSPC && error != E2BIG && error != ERANGE) return failed_to(action.c_str(), path);
  return base::file_failure(
      action.c_str(), path, error,
      "free some space or, if this file system takes no attributes of that size, remove some on the active machine");
}

}  // namespace

void apply_mode(Acl& acl, mode_t mode) {
  const auto bits = [mode](int shift) { return static_cast<uint16_t>((mode >> shift) & kAllAccess); };
  const uint16_t group_tag = has_mask(acl) ? ACL_MASK : ACL_GROUP_OBJ;
  for (AclEntry& entry : acl) {
    if (entry.tag == ACL_USER_OBJ) entry.permissions = bits(6);
    if (entry.tag == group_tag) entry.permissions = bits(3);
    if (entry.tag == ACL_OTHER) entry.permissions = bits(0);
  }
}

void add_named_entries(Acl& acl, Acl& named) {
  if (!has_mask(acl)) named.clear();

  const auto name_of = [](const AclEntry& entry) {
    return std::pair(entry.tag, entry.owner.substr(0, entry.owner.find(':')));
  };
  std::erase_if(named,
                [&](const AclEntry& entry) { return std::ranges::contains(acl, name_of(entry), name_of); });
  acl.insert(acl.end(), named.begin(), named.end());
  std::ranges::sort(acl);
}

bool ExtendedAttributes::has_unknown_name() const {
  return std::ranges::any_of(access_acl, is_unknown_entry) ||
         std::ranges::any_of(default_acl, is_unknown_entry);
}

ExtendedAttributes ExtendedAttributes::omitted_with(const AttributeSupport& support) const {
  ExtendedAttributes omitted = *this;
  if (support.has_user_attributes) omitted.user.clear();
  if (!support.has_acls) return omitted;

  std::erase_if(omitted.access_acl, std::not_fn(is_unknown_entry));
  std::erase_if(omitted.default_acl, std::not_fn(is_unknown_entry));
  return omitted;
}

bool ExtendedAttributes::is_valid(mode_t mode) const {
  const auto is_user_attribute = [](const UserAttribute& each) {
    return each.name.starts_with(kUserNamespace) && each.name.size() > kUserNamespace.size() &&
           each.name.size() <= XATTR_NAME_MAX && !each.name.contains('\0') &&
           each.value.size() <= XATTR_SIZE_MAX;
  };
  return (empty() || !S_ISLNK(mode)) && (default_acl.empty() || S_ISDIR(mode)) && is_valid_acl(access_acl) &&
         is_valid_acl(default_acl) && std::ranges::all_of(user, is_user_attribute);
}

mode_t ExtendedAttributes::mode_with_acl(mode_t mode) const {
  if (access_acl.empty()) return mode;

  const mode_t group = common_access(access_acl, has_mask(access_acl) ? ACL_MASK : ACL_GROUP_OBJ);
  return (mode & ~mode_t{0777}) | common_access(access_acl, ACL_USER_OBJ) << 6 | group << 3 |
         common_access(access_acl, ACL_OTHER);
}

// An entry may give its user or group less than the owning group or all others have, to whom they belong without the ACL.
mode_t ExtendedAttributes::mode_without_acl(mode_t mode) const {
  if (access_acl.empty()) return mode;

  const mode_t mask = common_access(access_acl, ACL_MASK);
  const mode_t of_users = common_access(access_acl, ACL_USER, mask);
  const mode_t group = common_access(access_acl, ACL_GROUP_OBJ, mask) & of_users;
  const mode_t others =
      common_access(access_acl, ACL_OTHER) & of_users & common_access(access_acl, ACL_GROUP, mask);
  return (mode & ~mode_t{0777}) | common_access(access_acl, ACL_USER_OBJ) << 6 | group << 3 | others;
}

AttributeSupport attribute_support_at(int file) {
  const auto is_supported = [file](const char* name) {
    return ::fgetxattr(file, name, nullptr, 0) >= 0 || (errno != ENOTSUP && errno != ENOSYS);
  };
  return {is_supported(kAccessAclName), is_supported("user.dqlite")};
}

Result<ExtendedAttributes> read_extended_attributes(int file, const std::string& path) {
  DQLITE_TRY_VALUE(const RawAttributes raw, read_raw(file, path));
  ExtendedAttributes attributes;
  for (const auto& [name, value] : raw) {
    if (name == kAccessAclName) {
      attributes.access_acl = decode_acl(value);
    } else if (name == kDefaultAclName) {
      attributes.default_acl = decode_acl(value);
    } else {
      attributes.user.push_back({name, value});
    }
  }
  return attributes;
}

Result<bool> has_extended_attributes(int file, const std::string& path, const ExtendedAttributes& wanted,
                                     mode_t mode) {
  DQLITE_TRY_VALUE(const RawAttributes present, read_raw(file, path));
  DQLITE_TRY_VALUE(const mode_t present_mode, mode_of_open_file(file, path));
  LocalAttributes local = local_form_of(file, wanted, mode);
  keep_unmapped_acls(present, local);
  return present == local.raw && present_mode == local.mode;
}

Status set_extended_attributes(int file, const std::string& path, const ExtendedAttributes& wanted,
                               mode_t mode) {
  DQLITE_TRY_VALUE(RawAttributes present, read_raw(file, path));
  LocalAttributes local = local_form_of(file, wanted, mode);
  keep_unmapped_acls(present, local);
  // If the ACL were simply removed, its mask would become the permissions of the owning group.
  if (present.contains(kAccessAclName)) local.raw.try_emplace(kAccessAclName, acl_of_mode(mode));

  for (const auto& [name, value] : present) {
    if (!local.raw.contains(name)) DQLITE_TRY(change_attribute(file, path, name, nullptr));
  }
  for (const auto& [name, value] : local.raw) {
    const auto found = present.find(name);
    if (found == present.end() || found->second != value)
      DQLITE_TRY(change_attribute(file, path, name, &value));
  }

  DQLITE_TRY_VALUE(const mode_t present_mode, mode_of_open_file(file, path));
  if (present_mode == local.mode || ::fchmod(file, local.mode) == 0) return Status::ok();
  return failed_to("change the mode of", path);
}

std::string unsupported_attributes_text(const std::string& path, const AttributeSupport& support,
                                        const ExtendedAttributes& wanted) {
  if (!support.has_acls && wanted.has_acl())
    return "cannot set the ACL of " + path +
           ": its file system has no ACLs, so the users and groups that the ACL names get no access through it; use a file system with "
           "ACLs, or run the program on a machine that has them, and remove the ACL there with setfacl -b";
  return "cannot set the extended attributes of " + path +
         ": its file system has none, so the file lacks them; use a file system with user. attributes, or run the program on a machine "
         "that has them, and remove them there with setfattr -x";
}

}  // namespace dqlite::launcher::files
