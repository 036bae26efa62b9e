#include "vfs/replica/catalog_file.h"

#include <algorithm>
#include <utility>

#include "codec/base/log_queue.h"
#include "codec/checksum.h"
#include "codec/fields.h"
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

}  // namespace dqlite::vfs
