#include "extension/launcher/files/mirror.h"

#include <unistd.h>

#include <array>
#include <ctime>

#include "codec/base/node_files.h"
#include "codec/checksum.h"
#include "codec/fields.h"
#include "extension/launcher/files/placement.h"

namespace dqlite::launcher::files {
namespace {

// With more to write, a machine is behind, and another one should get the lock.
constexpr uint64_t kLongWorkBytes = 32 << 20;
constexpr uint64_t kBytesForEachCreation = 128 << 10;  // take as long as a sync

// Unlike a signature, this survives the deletion of another hard link.
uint64_t identity_of(const FileInfo& file) {
  return codec::checksum(write_fields(uint64_t{file.st_ino}, int64_t{file.st_size}, mtime_ns_of(file)));
}

LocalVersion::Type type_of(const FileInfo& file) {
  if (S_ISDIR(file.st_mode)) return LocalVersion::Type::kDirectory;
  return S_ISREG(file.st_mode) || S_ISLNK(file.st_mode) ? LocalVersion::Type::kFileOrLink
                                                        : LocalVersion::Type::kSpecial;
}

// Returns a new directory that is named after the time. Only its owner may enter it.
Result<Directory> create_aside_directory(const std::string& parent) {
  if (::mkdir(parent.c_str(), S_IRWXU) != 0 && errno != EEXIST) return failed_to("create", parent);
  if (const auto above = base::open_directory(parent_prefix(parent))) ::fsync(above->descriptor());

  std::array<char, 32> time{};
  const time_t now = ::time(nullptr);
  std::strftime(time.data(), time.size(), "%Y%m%dT%H%M%SZ", ::gmtime(&now));

  std::string path = parent + "/" + time.data() + "-XXXXXX";
  if (::mkdtemp(path.data()) == nullptr) return failed_to("create a directory in", parent);
  if (const auto above = base::open_directory(parent)) ::fsync(above->descriptor());
  return Directory::open(path);
}

// What is left in the directory is excluded, or a database.
Status clear_directory(const Place& place, bool is_name_needed) {
  DQLITE_TRY(remove_if_empty(place));
  DQLITE_TRY_VALUE(const std::optional<FileInfo> left, place.info());
  if (!left || !is_name_needed) return Status::ok();
  return {Code::kRefused,
          "cannot replace the directory " + place.path +
              " with the stored file or link: it has files that are not replicated; move it away"};
}

}  // namespace

std::optional<uint64_t> read_digest(const Place& place, const FileInfo& info) {
  Entry entry{info.st_mode};
  if (entry.is_link()) {
    const Result<std::string> target = place.read_link();
    if (!target.is_ok()) return std::nullopt;
    entry.target = *target;
  }
  if (!entry.is_file()) return entry.digest();

  FileInfo opened{};
  const Result<Descriptor> file = place.open_file(opened);
  if (!file.is_ok() || ::fsync(file->get()) != 0) return std::nullopt;

  const Result<uint64_t> size =
      read_chunks(*file, place.path, 0, static_cast<uint64_t>(opened.st_size), [&entry](ByteView chunk) {
        entry.chunks.push_back({0, codec::checksum(chunk)});
        return Status::ok();
      });
  if (!size.is_ok()) return std::nullopt;

  entry.size = *size;
  return entry.digest();
}

// The intended versions are recorded between the two passes, so that a file is known whenever a crash may leave it.
Status Mirror::update(Comparison comparison, const std::function<void()>& before_long_work) {
  DQLITE_TRY(tree_.check_in_place());
  return store_.database().read([&] {
    DQLITE_TRY_VALUE(const Comparison needed, read_position(comparison));
    DQLITE_TRY(needed == Comparison::kAll ? collect_all() : collect_changes());
    DQLITE_TRY(tree_.refresh_databases());
    std::erase_if(items_, [this](const auto& each) { return !tree_.is_tracked(each.first); });

    uint64_t work_bytes = 0;
    for (auto& [key, item] : items_) {
      DQLITE_TRY(examine(key, item));
      if (item.needs_creation()) work_bytes += item.stored->size + kBytesForEachCreation;
    }
    if (work_bytes > kLongWorkBytes && before_long_work) before_long_work();

    DQLITE_TRY(clear_places());
    DQLITE_TRY(record(false));
    for (auto& [key, item] : items_) DQLITE_TRY(fill(key, item));
    DQLITE_TRY(sync_directories());
    return record(true);
  });
}

// --- what there is ---

Result<Comparison> Mirror::read_position(Comparison comparison) {
  DQLITE_TRY_VALUE(const std::optional<Head> head, store_.head());
  if (!head || head->selection != tree_.selection().text())
    return Status(Code::kRefused, "the stored files have just been replaced");
  report_.head = *head;

  DQLITE_TRY_VALUE(const Position position, applied_.position());
  DQLITE_TRY_VALUE(const Store::Ancestry ancestry, store_.ancestry_of(position, *head));
  applied_version_ = position.version;
  if (ancestry == Store::Ancestry::kRecent) return comparison;
  if (ancestry == Store::Ancestry::kOld) return Comparison::kAll;

  // Version 0 is in no batch, so the comparison is repeated after a crash.
  DQLITE_TRY(applied_.database().write([&] {
    DQLITE_TRY(applied_.forget_files());
    return applied_.set_position({head->position.store_id});
  }));
  return Comparison::kAll;
}

// If `has_all_parents`, the entries come in the order of their keys, and none is left out.
void Mirror::take_entry(const std::string& key, std::optional<Entry> entry, bool has_all_parents) {
  bool is_valid = tree_.selection().contains(key) && (!entry || entry->is_valid());
  if (is_valid && has_all_parents && parent_prefix(key) != tree_.selection().root_of(key)->prefix) {
    const auto parent = items_.find(key.substr(0, key.rfind('/')));
    is_valid = parent != items_.end() && parent->second.stored && parent->second.stored->is_directory();
  }

  if (!is_valid && entry) report_.invalid_key = key;
  if (is_valid) items_[key].stored = std::move(entry);
}

Status Mirror::collect_changes() {
  return store_.changes_since(applied_version_, [this](const std::string& key, std::optional<Entry> entry) {
    take_entry(key, std::move(entry), false);
  });
}

Status Mirror::collect_all() {
  const auto add = [this](const std::string& key) { items_.try_emplace(key); };
  const auto delete_temporary = [this](const std::string& key) {
    if (const Result<Place> place = tree_.locate(key); place.is_ok()) (void)delete_file(*place);
  };

  DQLITE_TRY(applied_.check_mounts(tree_));
  DQLITE_TRY(store_.list("", [this](const std::string& key, std::optional<Entry> entry) {
    take_entry(key, std::move(entry), true);
  }));
  DQLITE_TRY(applied_.for_each_key(add));
  for (const Root& root : tree_.selection().roots())
    DQLITE_TRY(tree_.walk(root.prefix, {.key = add, .temporary = delete_temporary}));
  return Status::ok();
}

Status Mirror::examine(const std::string& key, Item& item) {
  DQLITE_TRY_VALUE(item.applied, applied_.find(key));
  const Result<Place> place = tree_.locate(key);
  if (place.status().code() == Code::kNotFound) return Status::ok();
  DQLITE_TRY(place);
  DQLITE_TRY_VALUE(const std::optional<FileInfo> info, place->info());
  if (!info) return Status::ok();

  item.signature = signature_of(*info);
  item.needs_attributes = item.stored && !has_attributes(*info, *item.stored);
  const bool is_unchanged = item.applied && item.applied->signature == item.signature;
  const LocalVersion local{type_of(*info), is_unchanged ? item.applied->digest : read_digest(*place, *info),
                           item.needs_attributes && !S_ISDIR(info->st_mode) && info->st_nlink > 1};

  item.local_digest = local.digest.value_or(0);
  item.local_identity = identity_of(*info);
  item.disposal = dispose_of(local, item.stored ? std::optional(item.stored->digest()) : std::nullopt,
                             item.applied ? std::optional(item.applied->digest) : std::nullopt);
  return Status::ok();
}

// True for a database that the node has just got, or may still have to import.
Result<bool> Mirror::is_protected(const std::string& key, const Item& item) {
  DQLITE_TRY(tree_.refresh_databases());
  if (!tree_.is_tracked(key)) return true;

  const std::optional<std::string> database = tree_.plain_database_of(key);
  if (item.stored || !database) return false;

  // A stale journal must not stay beside a stored database.
  DQLITE_TRY_VALUE(const std::optional<Entry> stored, store_.find(*database));
  DQLITE_TRY_VALUE(const std::optional<AppliedVersion> applied, applied_.find(*database));
  return !stored && !applied;
}

// --- the first pass removes ---

Status Mirror::clear_places() {
  std::multiset<uint64_t> wanted_files;
  for (const auto& [key, item] : items_) {
    if (item.needs_creation() && item.stored->is_file()) wanted_files.insert(item.stored->digest());
  }

  for (auto each = items_.rbegin(); each != items_.rend(); ++each) {
    const auto& [key, item] = *each;
    if (item.disposal != Disposal::kNone && item.disposal != Disposal::kKeep)
      DQLITE_TRY(clear(key, item, wanted_files));
  }
  return Status::ok();
}

Status Mirror::clear(const std::string& key, const Item& item, std::multiset<uint64_t>& wanted_files) {
  DQLITE_TRY_VALUE(const Place place, tree_.locate(key));
  DQLITE_TRY_VALUE(const std::optional<FileInfo> info, place.info());
  changed_directories_.insert(parent_prefix(key));
  if (!info) return Status::ok();
  if (item.disposal == Disposal::kRemoveIfEmpty) return clear_directory(place, item.needs_creation());

  if (item.disposal == Disposal::kMoveAside || identity_of(*info) != item.local_identity) {
    DQLITE_TRY_VALUE(const bool must_stay, is_protected(key, item));
    return must_stay ? Status::ok() : move_aside(key, place);
  }

  // The file was renamed on the holder, so it waits in the selected directory, whose subdirectories may all be removed.
  const auto wanted = wanted_files.find(item.local_digest);
  if (wanted == wanted_files.end() || info->st_nlink > 1) return delete_file(place);

  const std::string prefix = tree_.selection().root_of(key)->prefix;
  DQLITE_TRY_VALUE(const Place top, tree_.locate(prefix + place.name));
  DQLITE_TRY_VALUE(const Place temporary, temporary_beside(top));
  if (!rename_place(place, temporary).is_ok()) return delete_file(place);

  wanted_files.erase(wanted);
  reusable_.emplace(item.local_digest, prefix + temporary.name);
  return Status::ok();
}

Status Mirror::move_aside(const std::string& key, const Place& place) {
  if (!aside_) {
    DQLITE_TRY_VALUE(aside_, create_aside_directory(aside_parent_));
    report_.aside_directory = aside_->path();
  }

  DQLITE_TRY_VALUE(const Place target, aside_->locate(relative_path_of(key), S_IRWXU));
  DQLITE_TRY(move_place(place, target));
  report_.aside_count++;
  return Status::ok();
}

// --- the second pass creates ---

Status Mirror::fill(const std::string& key, Item& item) {
  if (!item.needs_creation() && !item.needs_attributes) return Status::ok();

  DQLITE_TRY_VALUE(const Place place, tree_.locate(key));
  DQLITE_TRY(item.needs_creation() ? create(place, *item.stored) : set_attributes(place, *item.stored));
  changed_directories_.insert(parent_prefix(key));

  DQLITE_TRY_VALUE(const std::optional<FileInfo> info, place.info());
  item.signature = info ? signature_of(*info) : 0;
  return Status::ok();
}

Status Mirror::create(const Place& place, const Entry& entry) {
  const auto reusable = reusable_.find(entry.digest());
  if (reusable == reusable_.end()) return create_entry(place, entry, store_);

  DQLITE_TRY_VALUE(const Place source, tree_.locate(reusable->second));
  reusable_.erase(reusable);
  if (adopt_file(source, place, entry).is_ok()) return Status::ok();

  // The place may be on another file system.
  DQLITE_TRY(delete_file(source));
  return create_entry(place, entry, store_);
}

Status Mirror::sync_directories() {
  for (const std::string& prefix : changed_directories_) {
    const Result<Descriptor> directory = tree_.open_directory(prefix);
    if (directory.is_ok() && ::fsync(directory->get()) != 0) return failed_to("sync", tree_.path_of(prefix));
  }
  return Status::ok();
}

Status Mirror::record(bool is_complete) {
  return applied_.database().write([&] {
    for (auto& [key, item] : items_) {
      std::optional<AppliedVersion> version;
      const bool has_signature =
          item.stored && !item.stored->is_directory() && (is_complete || !item.needs_creation());
      if (item.stored) version = {item.stored->digest(), has_signature ? item.signature : 0};
      if (std::exchange(item.applied, version) != version) DQLITE_TRY(applied_.set(key, version));
    }
    return is_complete ? applied_.set_position(report_.head.position) : Status::ok();
  });
}

}  // namespace dqlite::launcher::files
