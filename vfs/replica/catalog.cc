#include "vfs/replica/catalog.h"

#include <algorithm>
#include <new>
#include <utility>

#include "codec/base/io/node_names.h"
#include "codec/base/log/log_queue.h"
#include "codec/checksum.h"
#include "codec/fields.h"
#include "vfs/file/checkpoint_record.h"
#include "vfs/file/move_aside.h"

namespace dqlite::vfs {
namespace {

constexpr const char* kCatalogName = "/catalog";
constexpr const char* kLastDropName = "/last-drop";
constexpr uint64_t kLargestCatalogBytes = 1 << 28;
constexpr Magic kCatalogMagic{"dqliteC1"};
constexpr Magic kLastDropMagic{"dqliteD1"};

Bytes encode_last_drop(LogPoint drop) {
  return write_fields(kLastDropMagic, drop, codec::checksum(write_fields(kLastDropMagic, drop)));
}

void encode_catalog_change(const CatalogChange& change, Bytes& out) {
  const Bytes body = write_fields(change);
  FieldWriter{out}(body, codec::checksum(body));
}

using ChangeKind = CatalogChange::Kind;

// Each takes 8 bytes in every snapshot. A member that has missed more drops moves the older databases aside.
constexpr size_t kMostRememberedDrops = 1 << 16;
// The file is rewritten when it has this many changes more than twice the necessary number.
constexpr size_t kSpareChanges = 64;

}  // namespace

Result<Bytes> CatalogFile::read_file(const char* name) {
  Result<Bytes> content = base::read_whole_file(files_, node_directory_ + name, kLargestCatalogBytes);
  if (content || content.status().code() == Code::kFull) return content;
  if (content.status().code() != Code::kNotFound) base::queue_log(content.status().message());
  return Bytes();
}

// Unlike base::replace_file, this moves aside what cannot be replaced, such as a directory.
Status CatalogFile::replace_file(const char* name, ByteView bytes) {
  const std::string path = node_directory_ + name;
  DQLITE_TRY(base::write_whole_file(files_, path + ".new", bytes));
  Status renamed = files_.rename(path + ".new", path);
  if (renamed.code() == Code::kRefused && free_name(files_, path))
    renamed = files_.rename(path + ".new", path);
  return renamed ? files_.sync_directory(node_directory_) : renamed;
}

Result<std::vector<CatalogChange>> CatalogFile::read() {
  DQLITE_TRY_VALUE(const Bytes bytes, read_file(kCatalogName));
  std::vector<CatalogChange> changes;
  FieldReader frames(bytes);
  frames(kCatalogMagic);
  if (!frames.is_valid()) return changes;
  while (!frames.finished()) {
    const ByteView body = frames.blob();
    if (frames.u64() != codec::checksum(body) || frames.failed()) return changes;
    FieldReader{body}(changes.emplace_back());
  }
  change_count_ = changes.size();
  size_bytes_ = bytes.size();
  return changes;
}

Result<LogPoint> CatalogFile::read_last_drop() {
  DQLITE_TRY_VALUE(const Bytes bytes, read_file(kLastDropName));
  LogPoint drop;
  FieldReader{bytes}(kLastDropMagic, drop);
  return bytes == encode_last_drop(drop) ? drop : LogPoint();
}

Status CatalogFile::append(const CatalogChange& change) {
  const size_t count = std::exchange(change_count_, 0);
  DQLITE_TRY_VALUE(const std::shared_ptr<DataFile> file, files_.open(node_directory_ + kCatalogName, false));
  DQLITE_TRY_VALUE(const FileInfo info, file->info());
  if (count == 0 || info.size_bytes != size_bytes_) return Status::unexplained(Code::kCorrupt);
  Bytes bytes;
  encode_catalog_change(change, bytes);
  DQLITE_TRY(file->write(size_bytes_, bytes));
  DQLITE_TRY(file->sync());
  change_count_ = count + 1;
  size_bytes_ += bytes.size();
  return Status::ok();
}

Status CatalogFile::rewrite(const std::vector<CatalogChange>& changes) {
  change_count_ = 0;
  Bytes bytes = write_fields(kCatalogMagic);
  for (const CatalogChange& change : changes) encode_catalog_change(change, bytes);
  DQLITE_TRY(replace_file(kCatalogName, bytes));
  change_count_ = changes.size();
  size_bytes_ = bytes.size();
  return Status::ok();
}

Status CatalogFile::write_last_drop(LogPoint drop) {
  return replace_file(kLastDropName, encode_last_drop(drop));
}

Result<std::vector<CheckpointRecord>> Catalog::load() {
  DQLITE_TRY_VALUE(const std::vector<CatalogChange> changes, file_.read());
  DQLITE_TRY_VALUE(const LogPoint stored_drop, file_.read_last_drop());
  DQLITE_TRY_VALUE(const std::vector<uint64_t> with_files, RecordStore::list_traces(files_, node_directory_));
  const LogPoint listed_drop = changes.empty() ? LogPoint() : changes.back().last_drop;
  if (stored_drop.index < listed_drop.index) (void)file_.write_last_drop(listed_drop);
  MutexLock lock(mutex_);
  for (const CatalogChange& each : changes) apply(each);
  // The list has missed a drop after a crash, after an older version has run, or if its file is damaged.
  const bool has_missed_drop = stored_drop.index > listed_drop.index;
  last_drop_ = has_missed_drop ? stored_drop : listed_drop;
  saved_drop_ = listed_drop.index;
  std::vector<CheckpointRecord> expected;
  for (const auto& [id, listed] : std::map(listed_)) {
    if (has_missed_drop && id < stored_drop.index && !std::ranges::binary_search(with_files, id)) {
      change({ChangeKind::kForgotten, id});
    } else {
      expected.push_back(stub_record(id, listed.name, listed.page_size));
    }
  }
  for (const uint64_t id : with_files) {
    if (!listed_.contains(id)) expected.push_back(stub_record(id, "", 0));
  }
  std::ranges::sort(expected, {}, &CheckpointRecord::database);
  return expected;
}

bool Catalog::apply(const CatalogChange& change) {
  const uint64_t id = change.database;
  unnamed_.erase(id);
  if (change.kind == ChangeKind::kListed || change.kind == ChangeKind::kOutdated) {
    const CatalogChange before = std::exchange(listed_[id], change);
    return before.kind != change.kind || before.page_size != change.page_size;
  }
  const bool was_listed = listed_.erase(id) != 0;
  if (change.kind != ChangeKind::kDrop || !dropped_.insert(id).second) return was_listed;
  drop_order_.push_back(id);
  if (drop_order_.size() > kMostRememberedDrops) {
    dropped_.erase(drop_order_.front());
    drop_order_.pop_front();
  }
  return true;
}

void Catalog::change(CatalogChange change) {
  if (apply(change)) unsaved_.push_back(std::move(change));
}

// Only the last change has the newest drop, so that a truncated file is known to be out of date.
std::vector<CatalogChange> Catalog::all_changes() {
  std::vector<CatalogChange> changes;
  MutexLock lock(mutex_);
  changes.reserve(drop_order_.size() + listed_.size() + 1);
  for (const uint64_t id : drop_order_) changes.push_back({ChangeKind::kDrop, id});
  for (const auto& [id, listed] : listed_)
    changes.push_back({listed.kind, id, listed.name, listed.page_size});
  changes.push_back({.last_drop = last_drop_});
  return changes;
}

Status Catalog::save() {
  MutexLock lock(mutex_);
  const size_t needed = listed_.size() + dropped_.size();
  const bool is_saved = unsaved_.empty() && saved_drop_ == last_drop_.index;
  if (is_saved && (needed == 0 || file_.change_count() != 0)) return Status::ok();
  const bool may_append = unsaved_.size() <= 1 && file_.change_count() < 2 * needed + kSpareChanges;
  CatalogChange newest = unsaved_.empty() ? CatalogChange() : unsaved_.back();
  newest.last_drop = last_drop_;
  {
    const MutexUnlock unlock(mutex_);
    if (!may_append || !file_.append(newest)) DQLITE_TRY(file_.rewrite(all_changes()));
  }
  unsaved_.clear();
  saved_drop_ = newest.last_drop.index;
  return Status::ok();
}

SharedDatabase Catalog::find_name(const std::string& name) {
  MutexLock lock(mutex_);
  const auto found = by_name_.find(name);
  return found == by_name_.end() ? nullptr : note_recent(found->second);
}

SharedDatabase Catalog::find_id(uint64_t id) {
  MutexLock lock(mutex_);
  const auto found = by_id_.find(id);
  return found == by_id_.end() ? nullptr : note_recent(found->second);
}

Catalog::Listing Catalog::listing() {
  Listing all{{}, last_drop_};
  all.databases.reserve(by_name_.size());
  for (const auto& [name, database] : by_name_) all.databases.push_back(database);
  return all;
}

Catalog::Listing Catalog::list() {
  MutexLock lock(mutex_);
  return listing();
}

Catalog::Listing Catalog::list_with_drops() {
  MutexLock lock(mutex_);
  Listing all = listing();
  all.dropped.assign(drop_order_.begin(), drop_order_.end());
  return all;
}

std::vector<SharedDatabase> Catalog::changed_after(uint64_t index) {
  std::vector<SharedDatabase> changed;
  MutexLock lock(mutex_);
  for (const auto& [name, database] : by_name_) {
    if (database->last_index() > index) changed.push_back(database);
  }
  return changed;
}

size_t Catalog::size() {
  MutexLock lock(mutex_);
  return by_name_.size();
}

std::vector<SharedDatabase> Catalog::colliding_with(const std::string& name) {
  std::vector<std::string> suffixes{"", base::kCandidateSuffix};
  suffixes.insert(suffixes.end(), kSideFiles.begin(), kSideFiles.end());

  std::vector<SharedDatabase> found;
  MutexLock lock(mutex_);
  for (const std::string& suffix : suffixes) {
    const std::string end = suffix + "/";
    for (auto next = by_name_.lower_bound(name + end);
         next != by_name_.end() && next->first.starts_with(name + end); ++next)
      found.push_back(next->second);
    for (size_t at = name.find(end); at != name.npos; at = name.find(end, at + 1)) {
      if (const auto above = by_name_.find(name.substr(0, at)); above != by_name_.end())
        found.push_back(above->second);
    }
  }
  return found;
}

std::vector<SharedDatabase> Catalog::list_after(const std::string& name, size_t count) {
  std::vector<SharedDatabase> databases;
  MutexLock lock(mutex_);
  for (auto next = by_name_.upper_bound(name); databases.size() < std::min(count, by_name_.size()); ++next) {
    if (next == by_name_.end()) next = by_name_.begin();
    databases.push_back(note_recent(next->second));
  }
  return databases;
}

const SharedDatabase& Catalog::note_recent(const SharedDatabase& database) {
  try {
    recent_.insert(database.get());
  } catch (const std::bad_alloc&) {
    // A lookup must not fail. The periodic checks reach the database later, through `list_after`.
  }
  return database;
}

std::vector<SharedDatabase> Catalog::recent() {
  std::vector<SharedDatabase> databases;
  MutexLock lock(mutex_);
  databases.reserve(recent_.size());
  for (Database* database : recent_) databases.push_back(database->shared_from_this());
  return databases;
}

void Catalog::forget_unused() {
  constexpr long kOwnReferences = 2;  // by name and by ID
  MutexLock lock(mutex_);
  std::erase_if(recent_,
                [](Database* database) { return database->weak_from_this().use_count() <= kOwnReferences; });
}

void Catalog::add(const SharedDatabase& database) {
  const DatabaseView view = database->committed();
  const uint64_t id = view.database;
  MutexLock lock(mutex_);
  SharedDatabase& named = by_name_[database->name()];
  recent_.erase(named.get());
  named = database;
  note_recent(database);
  if (id == 0) return;
  by_id_[id] = database;
  if (!listed_.contains(id)) change({ChangeKind::kListed, id, database->name(), view.page_size});
}

void Catalog::remove(Database& database, bool is_dropped) {
  const uint64_t id = database.id();
  MutexLock lock(mutex_);
  if (const auto named = by_name_.find(database.name()); named != by_name_.end())
    recent_.erase(named->second.get());
  by_name_.erase(database.name());
  by_id_.erase(id);
  if (id != 0) change({is_dropped ? ChangeKind::kDrop : ChangeKind::kForgotten, id});
}

void Catalog::note_drop(uint64_t id) {
  MutexLock lock(mutex_);
  change({ChangeKind::kDrop, id});
}

bool Catalog::is_outdated(uint64_t id) {
  MutexLock lock(mutex_);
  const auto found = listed_.find(id);
  return found != listed_.end() && found->second.kind == ChangeKind::kOutdated;
}

void Catalog::set_outdated(Database& database, bool is_outdated) {
  const DatabaseView view = database.committed();
  MutexLock lock(mutex_);
  change({is_outdated ? ChangeKind::kOutdated : ChangeKind::kListed, view.database, database.name(),
          view.page_size});
}

std::vector<uint64_t> Catalog::unnamed() {
  std::vector<uint64_t> ids;
  MutexLock lock(mutex_);
  ids.reserve(unnamed_.size());
  for (const auto& [id, skipped] : unnamed_) ids.push_back(id);
  return ids;
}

std::optional<uint64_t> Catalog::skipped_of_unnamed(uint64_t id) {
  MutexLock lock(mutex_);
  const auto found = unnamed_.find(id);
  return found == unnamed_.end() ? std::nullopt : std::optional(found->second);
}

bool Catalog::note_unnamed(uint64_t id, uint64_t skipped_entry) {
  MutexLock lock(mutex_);
  return unnamed_.insert_or_assign(id, skipped_entry).second;
}

void Catalog::forget_unnamed(uint64_t id) {
  MutexLock lock(mutex_);
  unnamed_.erase(id);
}

Status Catalog::check_complete() {
  MutexLock lock(mutex_);
  if (unnamed_.empty()) return Status::ok();
  const std::string id = std::to_string(unnamed_.begin()->first);
  return {Code::kCorrupt,
          formatted("this node has lost the name and the checkpoint record of the database with ID {}, and "
                    "is asking the other members for it; if there are none, restore {}/{}{}.* and restart, "
                    "or move those files away to let the next open import the database file as it is",
                    id, node_directory_, base::kDatabasePrefix, id)};
}

bool Catalog::has_drop_of(uint64_t id) {
  MutexLock lock(mutex_);
  return dropped_.contains(id);
}

LogPoint Catalog::last_drop() {
  MutexLock lock(mutex_);
  return last_drop_;
}

bool Catalog::was_dropped(uint64_t id) {
  MutexLock lock(mutex_);
  return id < last_drop_.index && !listed_.contains(id) && !unnamed_.contains(id);
}

Status Catalog::store_last_drop(LogPoint drop) {
  if (drop.index <= last_drop().index) return Status::ok();
  DQLITE_TRY(file_.write_last_drop(drop));
  MutexLock lock(mutex_);
  last_drop_ = drop;
  return Status::ok();
}

}  // namespace dqlite::vfs
