#include "extension/programs/files/holder/uploads.h"

#include "codec/checksum.h"

namespace dqlite::launcher::files {
namespace {

constexpr uint64_t kAheadBytesAtOnce = 2 << 20;

}  // namespace

void Uploads::begin(const std::string& key, ino_t inode) {
  FileStates::Upload& growing = states_.upload_of(key);
  if (growing.inode != inode) growing = {inode};
}

void Uploads::end(const std::string& key) {
  const FileStates::File& file = states_.at(key);
  if (file.state == FileState::kUploading) ended_[file.upload.inode] = file.upload.chunks;
}

std::optional<Entry> Uploads::content_of(const std::string& key, ino_t inode) const {
  Entry entry;
  if (const FileStates::Upload& growing = states_.at(key).upload; growing.inode == inode)
    entry.chunks = growing.chunks;
  if (const auto ended = ended_.find(inode); ended != ended_.end() && entry.chunks.empty())
    entry.chunks = ended->second;

  entry.size = entry.chunks.size() * kChunkBytes;
  return entry.chunks.empty() ? std::nullopt : std::optional(std::move(entry));
}

Result<bool> Uploads::write_some() {
  for (const std::string& key : states_.keys_in({FileState::kUploading})) {
    Result<bool> has_written = write_ahead(key, states_.upload_of(key));
    if (has_written.status().code() != Code::kNotFound && (!has_written.is_ok() || *has_written))
      return has_written;
  }
  return false;
}

// Returns false if the file has not grown enough.
Result<bool> Uploads::write_ahead(const std::string& key, FileStates::Upload& growing) {
  FileInfo info{};
  DQLITE_TRY_VALUE(const Place place, tree_.locate(key));
  DQLITE_TRY_VALUE(const Descriptor file, place.open_file(info));
  const uint64_t offset = growing.chunks.size() * kChunkBytes;
  const uint64_t end = offset + kAheadBytesAtOnce;
  const auto size = static_cast<uint64_t>(info.st_size);
  if (end > size || size > writer_.limits().file_bytes) return false;

  DQLITE_TRY(read_chunks(file, place.path, offset, end, [&](ByteView data) {
    DQLITE_TRY_VALUE(const ChunkRef chunk, writer_.add_chunk(data, codec::checksum(data)));
    growing.chunks.push_back(chunk);
    return Status::ok();
  }));
  DQLITE_TRY(writer_.write_chunks());
  return true;
}

void Uploads::note_published() {
  ended_.clear();
  for (const std::string& key : states_.keys_in({FileState::kUploading})) {
    for (const ChunkRef& chunk : states_.at(key).upload.chunks) writer_.keep_chunk(chunk);
  }
}

}  // namespace dqlite::launcher::files
