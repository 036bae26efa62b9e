#include "vfs/replica/catalog.h"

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
  if (!file) return file.status();
  Bytes bytes(encode_last_drop({}).size());
  if (const Result<size_t> size = (*file)->read(0, bytes); !size) return size.status();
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
  return found == by_name_.end() ? nullptr : found->second;
}

SharedDatabase Catalog::find_id(uint64_t id) {
  MutexLock lock(mutex_);
  const auto found = by_id_.find(id);
  return found == by_id_.end() ? nullptr : found->second;
}

Catalog::Listing Catalog::list() {
  MutexLock lock(mutex_);
  Listing listing{{}, last_drop_};
  listing.databases.reserve(by_name_.size());
  for (const auto& [name, database] : by_name_) listing.databases.push_back(database);
  return listing;
}

void Catalog::add(const SharedDatabase& database) {
  const uint64_t id = database->id();
  MutexLock lock(mutex_);
  by_name_[database->name()] = database;
  if (id != 0) by_id_[id] = database;
}

void Catalog::remove(Database& database) {
  const uint64_t id = database.id();
  MutexLock lock(mutex_);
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
  const Result<std::shared_ptr<DataFile>> file = files_.open(unfinished, true);
  if (!file) return file.status();
  if (Status status = (*file)->write(0, encode_last_drop(drop)); !status) return status;
  if (Status status = (*file)->sync(); !status) return status;
  if (Status status = files_.rename(unfinished, path()); !status) return status;
  if (Status status = files_.sync_directory(node_directory_); !status) return status;
  MutexLock lock(mutex_);
  last_drop_ = drop;
  return Status::ok();
}

}  // namespace dqlite::vfs
