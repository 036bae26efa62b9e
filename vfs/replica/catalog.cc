#include "vfs/replica/catalog.h"

#include <algorithm>
#include <new>
#include <string_view>

#include "codec/checksum.h"

namespace dqlite::vfs {
namespace {

constexpr std::string_view kLastDropMagic = "dqliteD1";

Bytes encode_last_drop(LogPoint drop) {
  Bytes bytes(kLastDropMagic.begin(), kLastDropMagic.end());
  codec::Writer writer(bytes);
  writer.u64(drop.index);
  writer.u64(drop.term);
  writer.u64(codec::checksum(bytes));
  return bytes;
}

}  // namespace

Status Catalog::load() {
  const Result<std::shared_ptr<DataFile>> file = files_.open(path(), false);
  if (file.status().code() == Code::kNotFound) return Status::ok();
  DQLITE_TRY(file);
  Bytes bytes(encode_last_drop({}).size());
  DQLITE_TRY((*file)->read(0, bytes));
  codec::Reader reader(ByteView(bytes).subspan(kLastDropMagic.size()));
  const LogPoint drop{reader.u64(), reader.u64()};
  if (bytes != encode_last_drop(drop)) {
    return {Code::kCorrupt,
            path() +
                " is corrupt; remove this member with dqlite_remove() on another node, and join "
                "again with an empty directory"};
  }
  MutexLock lock(mutex_);
  last_drop_ = drop;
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

Catalog::Listing Catalog::list() {
  MutexLock lock(mutex_);
  Listing listing{{}, last_drop_};
  listing.databases.reserve(by_name_.size());
  for (const auto& [name, database] : by_name_) listing.databases.push_back(database);
  return listing;
}

size_t Catalog::size() {
  MutexLock lock(mutex_);
  return by_name_.size();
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
  const uint64_t id = database->id();
  MutexLock lock(mutex_);
  SharedDatabase& named = by_name_[database->name()];
  recent_.erase(named.get());
  named = database;
  note_recent(database);
  if (id != 0) by_id_[id] = database;
}

void Catalog::remove(Database& database) {
  const uint64_t id = database.id();
  MutexLock lock(mutex_);
  if (const auto named = by_name_.find(database.name()); named != by_name_.end())
    recent_.erase(named->second.get());
  by_name_.erase(database.name());
  by_id_.erase(id);
}

LogPoint Catalog::last_drop() {
  MutexLock lock(mutex_);
  return last_drop_;
}

bool Catalog::was_dropped(uint64_t id) {
  MutexLock lock(mutex_);
  return id < last_drop_.index && !by_id_.contains(id);
}

Status Catalog::store_last_drop(LogPoint drop) {
  if (drop.index <= last_drop().index) return Status::ok();
  const std::string unfinished = path() + ".new";
  DQLITE_TRY_VALUE(const std::shared_ptr<DataFile> file, files_.open(unfinished, true));
  DQLITE_TRY(file->write(0, encode_last_drop(drop)));
  DQLITE_TRY(file->sync());
  DQLITE_TRY(files_.rename(unfinished, path()));
  DQLITE_TRY(files_.sync_directory(node_directory_));
  MutexLock lock(mutex_);
  last_drop_ = drop;
  return Status::ok();
}

}  // namespace dqlite::vfs
