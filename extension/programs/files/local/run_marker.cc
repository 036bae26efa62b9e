#include "extension/programs/files/local/run_marker.h"

#include <algorithm>

#include "codec/base/io/small_file.h"
#include "codec/checksum.h"
#include "codec/fields.h"
#include "extension/programs/files/tree/mounts.h"

namespace dqlite::launcher::files {
namespace {

uint64_t directory_checksum(const std::string& key, const Birth& birth) {
  return codec::checksum(write_fields(key, birth));
}

Result<std::vector<uint64_t>> mount_checksums(const Tree& tree) {
  std::vector<uint64_t> checksums;
  for (const Mount& mount : mounts_of(tree)) {
    const std::optional<Tree::Found> found =
        mount.is_selected_directory() ? std::nullopt : tree.find(mount.key);
    const Root& root = *tree.selection().root_of(mount.key);
    const Birth birth = found ? found->place.birth() : birth_of(tree.directory_of(root).descriptor());
    if (birth.time_ns == 0)
      return Status(Code::kUnsupported,
                    "the file system of " + tree.path_of(mount.key) + " has no birth times");
    checksums.push_back(directory_checksum(mount.key, birth));
  }

  // Such a mount may be replaced, because none of its files counts. What it has hidden must not count either.
  for (const auto& [key, mount] : tree.unstored_mounts()) checksums.push_back(directory_checksum(key, {}));
  return checksums;
}

}  // namespace

Result<StoreHistory> StoreHistory::of(Store& store, const Head& head, uint64_t lineage) {
  DQLITE_TRY_VALUE(const int64_t schema_version, store.database().number("PRAGMA schema_version"));
  return StoreHistory{head.position, head.run, schema_version, lineage};
}

Result<StoreHistory> StoreHistory::of_run(Store& store, const Head& head, uint64_t lineage) {
  DQLITE_TRY_VALUE(StoreHistory history, of(store, head, lineage));
  DQLITE_TRY_VALUE(const int64_t tables, store.database().number("SELECT count(*) FROM sqlite_schema"));
  history.schema_version -= tables;
  return history;
}

uint64_t boot_identity() {
  const std::string id = base::read_note("/proc/sys/kernel/random/boot_id");
  return id.empty() ? 0 : codec::checksum(write_fields(id)) | 1;
}

Result<RunMarker> RunMarker::of_start(const Tree& tree, const StoreHistory& history,
                                      const std::function<Status(const TakeDirectory&)>& list_directories) {
  RunMarker marker;
  marker.history_ = history;
  DQLITE_TRY_VALUE(marker.mounts_, mount_checksums(tree));

  DQLITE_TRY(list_directories([&marker](const std::string& prefix, const Birth& birth) {
    marker.directories_.push_back(directory_checksum(prefix, birth));
  }));
  std::ranges::sort(marker.directories_);
  return marker;
}

Result<RunMarker> RunMarker::of_clean_stop(const Tree& tree, const StoreHistory& history, int64_t time_ns) {
  const auto walk = [&tree](const TakeDirectory& take) {
    const auto visit = [&take](const std::string& prefix, const Descriptor& directory) {
      take(prefix, birth_of(directory.get()));
      return Status::ok();
    };
    for (const Root& root : tree.selection().roots())
      DQLITE_TRY(tree.walk(root.prefix, {.directory = visit}));
    return Status::ok();
  };
  DQLITE_TRY_VALUE(RunMarker marker, of_start(tree, history, walk));
  marker.is_clean_ = true;
  marker.time_ns_ = time_ns;

  DQLITE_TRY(sync_file_systems(tree));
  return marker;
}

// The run may not have learned that its last publication was committed.
void RunMarker::advance(const Position& published, int64_t time_ns, const Position& stored) {
  const bool is_next = stored.store_id == published.store_id && stored.version == published.version + 1;
  history_.position = is_next ? stored : published;
  time_ns_ = time_ns;
}

bool RunMarker::applies_to(const Tree& tree, const StoreHistory& history) const {
  const Result<std::vector<uint64_t>> mounts = mount_checksums(tree);
  return history == history_ && mounts.is_ok() && *mounts == mounts_;
}

bool RunMarker::has_changed(const Tree& tree, const std::string& key) const {
  bool is_nearest = true;
  for (std::string each = key; !each.empty(); each = tree.selection().parent_of(each)) {
    const std::optional<Tree::Found> found = tree.find(each);
    if (!found) continue;

    // Moving a directory does not change the times of its files.
    const bool counts = is_nearest || !std::ranges::binary_search(
                                          directories_, directory_checksum(each + "/", found->place.birth()));
    if (counts && ctime_ns_of(found->info) >= time_ns_) return true;
    is_nearest = false;
  }

  FileInfo root{};
  const Directory& directory = tree.directory_of(*tree.selection().root_of(key));
  return is_nearest && ::fstat(directory.descriptor(), &root) == 0 && ctime_ns_of(root) >= time_ns_;
}

}  // namespace dqlite::launcher::files
