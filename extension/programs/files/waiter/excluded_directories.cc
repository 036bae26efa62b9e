#include "extension/programs/files/waiter/excluded_directories.h"

#include "extension/programs/files/local/placement.h"
#include "extension/programs/files/tree/mounts.h"

namespace dqlite::launcher::files {
namespace {

// The directory gets its name last, because nothing would correct its owner and mode after a crash.
Status create_if_missing(const Tree& tree, const std::string& key, const Entry& entry, Store& store) {
  const Result<Place> place = tree.locate(key);
  if (place.status().code() == Code::kNotFound) return Status::ok();  // an edit has deleted its parent
  DQLITE_TRY(place);

  DQLITE_TRY_VALUE(const std::optional<FileInfo> existing, place->info());
  if (existing) return Status::ok();

  // The name is constant, so that the next takeover removes what a crash has left.
  const std::string temporary_key = parent_prefix(key) + std::string(kTemporaryPrefix) + "directory";
  DQLITE_TRY_VALUE(Place temporary, tree.locate(temporary_key));
  temporary.path = place->path;
  DQLITE_TRY(remove_if_empty(temporary));
  DQLITE_TRY(create_entry(temporary, entry, store));
  return rename_place(temporary, *place);
}

}  // namespace

Status create_excluded_directories(const Tree& tree, Store& store) {
  if (!tree.selection().has_exclusions()) return Status::ok();

  std::map<std::string, Entry> stored;
  DQLITE_TRY(store.list_directories([&](const std::string& key, const std::optional<Entry>& entry) {
    if (entry && tree.is_stored_empty(key)) stored.emplace(key, *entry);
  }));
  if (stored.empty()) return Status::ok();

  for (const std::string& key : remote_mount_keys(tree)) stored.erase(key);
  for (const auto& [key, entry] : stored) {
    const Status created = create_if_missing(tree, key, entry, store);
    if (grants_write(entry)) DQLITE_TRY(created);
  }
  return Status::ok();
}

}  // namespace dqlite::launcher::files
