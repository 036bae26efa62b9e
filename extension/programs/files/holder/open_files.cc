#include "extension/programs/files/holder/open_files.h"

#include "codec/checksum.h"

namespace dqlite::launcher::files {
namespace {

// True if the file begins with the content of `last`, as far as the chunks from `first` on show.
bool has_chunks(const Descriptor& file, const Entry& last, size_t first) {
  size_t index = first;
  const Result<uint64_t> end = read_chunks(file, "", first * kChunkBytes, last.size, [&](ByteView data) {
    const bool is_same = index < last.chunks.size() && last.chunks[index++].checksum == codec::checksum(data);
    return is_same ? Status::ok() : Status(Code::kBusy, "the file has changed");
  });
  return end.is_ok() && *end == last.size;
}

}  // namespace

Result<bool> OpenFiles::is_read_at_each_change(const std::string& key, const Place& place,
                                               const LastContent& last_content) {
  FileInfo info{};
  const Result<Descriptor> opened = place.open_file(info);
  if (!opened.is_ok()) return false;

  File& file = files_[key];
  const File before = file;
  file.size = info.st_size;
  file.mtime_ns = mtime_ns_of(info);
  if (file.use != Use::kUnknown) return true;

  // An upload grows with each write, so it is compared only once.
  const bool has_not_grown = before.size == file.size && before.mtime_ns != file.mtime_ns;
  if (before.size >= 0 && !has_not_grown) return false;

  if (is_only_appended_(info)) {
    file.use = Use::kLog;
    return true;
  }

  // A shorter file is being written anew.
  DQLITE_TRY_VALUE(const Entry last, last_content());
  const bool is_shorter = static_cast<uint64_t>(info.st_size) < last.size && !has_not_grown;
  if (is_shorter || has_chunks(*opened, last, 0)) return false;

  file.use = Use::kInPlace;
  return true;
}

bool OpenFiles::is_read(const std::string& key) const {
  const auto file = files_.find(key);
  return file != files_.end() && file->second.use != Use::kUnknown;
}

// A writer that came and went has caused a close, and one that is still there is found now. A truncation changes the last chunks.
size_t OpenFiles::unchanged_chunks(const std::string& key, const Descriptor& file, const FileInfo& info,
                                   const Entry& last) {
  const auto known = files_.find(key);
  if (known == files_.end() || !std::exchange(known->second.is_read_as_log, false)) return 0;

  const size_t whole_chunks = last.size / kChunkBytes;
  return whole_chunks != 0 && is_only_appended_(info) && has_chunks(file, last, whole_chunks - 1)
             ? whole_chunks
             : 0;
}

void OpenFiles::note_read(const std::string& key) {
  if (const auto file = files_.find(key); file != files_.end())
    file->second.is_read_as_log = file->second.use == Use::kLog;
}

void OpenFiles::note_unread(const std::string& key) {
  if (const auto file = files_.find(key); file != files_.end()) file->second.is_read_as_log = false;
}

}  // namespace dqlite::launcher::files
