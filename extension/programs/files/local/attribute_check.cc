#include "extension/programs/files/local/attribute_check.h"

#include <algorithm>
#include <map>

#include "extension/programs/files/tree/mounts.h"

namespace dqlite::launcher::files {

Result<std::string> find_unsupported_attributes(const Tree& tree, Store& store) {
  std::map<std::string, AttributeSupport> supports;  // by prefix
  for (const Mount& mount : mounts_of(tree)) {
    const std::string prefix = mount.is_selected_directory() ? mount.key : mount.key + "/";
    if (mount.is_network() && !mount.is_selected_directory())
      continue;  // it may hang, and waiters leave it alone

    if (const Result<Descriptor> directory = tree.open_directory(prefix); directory.is_ok())
      supports[prefix] = attribute_support_at(directory->get());
  }

  std::string warning;
  const auto is_complete = [](const auto& each) {
    return each.second.has_acls && each.second.has_user_attributes;
  };
  if (std::ranges::all_of(supports, is_complete)) return warning;

  DQLITE_TRY(store.list_with_attributes([&](const std::string& key, const std::optional<Entry>& entry) {
    if (!warning.empty() || !entry || !entry->extended) return;

    // The innermost mount is the last one in this order.
    const auto is_above = [path = key + "/"](const auto& each) { return path.starts_with(each.first); };
    const auto mount = std::find_if(supports.rbegin(), supports.rend(), is_above);
    if (mount != supports.rend() && !mount->second.holds(*entry->extended))
      warning = unsupported_attributes_text(tree.path_of(key), mount->second, *entry->extended);
  }));
  return warning;
}

}  // namespace dqlite::launcher::files
