#include "extension/programs/files/holder/omitted_attributes.h"

#include "extension/programs/files/local/attribute_check.h"

namespace dqlite::launcher::files {

Status OmittedAttributes::load(Store& store) {
  const MountSupports supports(tree_);
  return store.list_with_attributes([&](const std::string& key, const std::optional<Entry>& entry) {
    if (!entry || !entry->extended) return;

    const AttributeSupport support = supports.at(key);
    ExtendedAttributes omitted = entry->extended->omitted_with(support);
    if (omitted.empty()) return;

    if (const std::optional<Identity> identity = identity_of_key(key))
      omissions_[*identity] = {std::move(omitted), !support.has_acls, entry->mode};
  });
}

void OmittedAttributes::add_to(Batch& batch) {
  if (omissions_.empty()) return;

  for (auto& [key, entry] : batch) {
    if (!entry || !entry->extended) continue;

    const std::optional<Identity> identity = identity_of_key(key);
    const auto found = identity ? omissions_.find(*identity) : omissions_.end();
    if (found != omissions_.end()) complete(*entry, *entry->extended, found->second);
  }
}

std::optional<OmittedAttributes::Identity> OmittedAttributes::identity_of_key(const std::string& key) const {
  const std::optional<Tree::Found> found = tree_.is_tracked(key) ? tree_.find(key) : std::nullopt;
  if (!found) return std::nullopt;

  const Birth birth = found->place.birth();
  return Identity(found->info.st_dev, birth.inode, birth.time_ns, birth.time_ns == 0 ? key : "");
}

void OmittedAttributes::complete(Entry& entry, ExtendedAttributes& local, Omission& omission) {
  // The key may have been given to another file since it was read.
  if ((entry.mode & S_IFMT) != (omission.stored_mode & S_IFMT)) return;

  ExtendedAttributes& omitted = omission.attributes;
  if (!omitted.user.empty()) local.user = omitted.user;

  if (!omission.has_whole_acls) {
    add_named_entries(local.access_acl, omitted.access_acl);
    add_named_entries(local.default_acl, omitted.default_acl);
  } else if (!local.has_acl()) {
    local.access_acl = omitted.access_acl;
    local.default_acl = omitted.default_acl;
    if (((entry.mode ^ omission.stored_mode) & 0777) != 0) apply_mode(local.access_acl, entry.mode);
  }
  entry.mode = local.mode_without_acl(entry.mode);
}

}  // namespace dqlite::launcher::files
