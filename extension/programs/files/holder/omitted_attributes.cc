#include "extension/programs/files/holder/omitted_attributes.h"

#include <sys/stat.h>

#include <utility>

#include "extension/programs/files/local/attribute_check.h"

namespace dqlite::launcher::files {
namespace {

// Returns the bits of the owner, the group and the others, for each of them whose permissions differ.
mode_t differing_classes(mode_t mode, mode_t other) {
  mode_t classes = 0;
  for (const mode_t bits : {S_IRWXU, S_IRWXG, S_IRWXO}) {
    if (((mode ^ other) & bits) != 0) classes |= bits;
  }
  return classes;
}

}  // namespace

Status OmittedAttributes::load(Store& store) {
  const MountSupports supports(tree_);
  return store.list_with_attributes([&](const std::string& key, const std::optional<Entry>& entry) {
    if (!entry || !entry->extended) return;

    const AttributeSupport support = supports.at(key);
    ExtendedAttributes omitted = entry->extended->omitted_with(support);
    const std::optional<Identity> identity = omitted.empty() ? std::nullopt : identity_of_key(key);
    if (!identity) return;

    omissions_[*identity] = {std::move(omitted), !support.has_acls, entry->mode};
    identities_[key] = *identity;
  });
}

void OmittedAttributes::add_to(const std::string& key, Entry& entry) {
  if (omissions_.empty() || !entry.extended) return;

  ExtendedAttributes& local = *entry.extended;
  Omission* omission = find(key, local);
  if (omission == nullptr || (entry.mode & S_IFMT) != (omission->stored_mode & S_IFMT)) return;

  ExtendedAttributes& omitted = omission->attributes;
  if (!omitted.user.empty()) local.user = omitted.user;

  if (omission->has_whole_acls) {
    // The local file never had the ACL's mask, so only a change of the group's bits may replace that.
    const mode_t changed = differing_classes(entry.mode, omission->stored_mode);
    local.access_acl = omitted.access_acl;
    local.default_acl = omitted.default_acl;
    apply_mode(local.access_acl, (entry.mode & changed) | (omitted.mode_with_acl(entry.mode) & ~changed));
  } else {
    add_named_entries(local.access_acl, omitted.access_acl);
    add_named_entries(local.default_acl, omitted.default_acl);
  }
  entry.mode = local.mode_without_acl(entry.mode);
}

std::optional<OmittedAttributes::Identity> OmittedAttributes::identity_of_key(const std::string& key) const {
  const bool is_stored = tree_.is_tracked(key) || tree_.is_stored_empty(key);
  const std::optional<Tree::Found> found = is_stored ? tree_.find(key) : std::nullopt;
  if (!found) return std::nullopt;

  const Birth birth = found->place.birth();
  return Identity(found->info.st_dev, birth.inode, birth.time_ns, birth.time_ns == 0 ? key : "");
}

OmittedAttributes::Omission* OmittedAttributes::find(const std::string& key,
                                                     const ExtendedAttributes& local) {
  const std::optional<Identity> identity = identity_of_key(key);
  if (!identity) return nullptr;

  // A program that saves through a temporary file copies the ACL, or the new file inherits it.
  const auto former = identities_.find(key);
  if (former != identities_.end() && local.has_acl() && !omissions_.contains(*identity))
    omissions_[*identity] = omissions_.at(former->second);

  const auto found = omissions_.find(*identity);
  if (found == omissions_.end()) return nullptr;

  identities_[key] = *identity;
  return &found->second;
}

}  // namespace dqlite::launcher::files
