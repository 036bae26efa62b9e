#include "extension/programs/files/local/attribute_check.h"

#include <algorithm>

#include "extension/programs/files/tree/mounts.h"

namespace dqlite::launcher::files {

MountSupports::MountSupports(const Tree& tree) {
  for (const Mount& mount : mounts_of(tree)) {
    const std::string prefix = mount.prefix();
    if (mount.is_network() && !mount.is_selected_directory())
      continue;  // it may hang, and waiters leave it alone

    if (const Result<Descriptor> directory = tree.open_directory(prefix); directory.is_ok())
      supports_[prefix] = attribute_support_at(directory->get());
  }
}

bool MountSupports::are_complete() const {
  return std::ranges::all_of(
      supports_, [](const auto& each) { return each.second.has_acls && each.second.has_user_attributes; });
}

AttributeSupport MountSupports::at(const std::string& key) const {
  // The innermost mount is the last one in this order.
  const auto is_above = [path = key + "/"](const auto& each) { return path.starts_with(each.first); };
  const auto mount = std::find_if(supports_.rbegin(), supports_.rend(), is_above);
  return mount != supports_.rend() ? mount->second : AttributeSupport();
}

Result<std::string> find_unsupported_attributes(const Tree& tree, Store& store) {
  const MountSupports supports(tree);
  std::string warning;
  if (supports.are_complete()) return warning;

  DQLITE_TRY(store.list_with_attributes([&](const std::string& key, const std::optional<Entry>& entry) {
    if (!warning.empty() || !entry || !entry->extended) return;

    const AttributeSupport support = supports.at(key);
    if (!support.holds(*entry->extended))
      warning = unsupported_attributes_text(tree.path_of(key), support, *entry->extended);
  }));
  return warning;
}

}  // namespace dqlite::launcher::files
