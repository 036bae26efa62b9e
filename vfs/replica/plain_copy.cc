#include "vfs/replica/plain_copy.h"

#include "codec/checksum.h"
#include "codec/page.h"
#include "vfs/file/database_file.h"
#include "vfs/file/file_header.h"
#include "vfs/file/file_lock.h"
#include "vfs/replica/stray_files.h"

namespace dqlite::vfs {

std::optional<PlainCopy> PlainCopy::find(Files& files, const std::string& path, uint32_t page_size) {
  const std::string found = is_occupied(files, path) ? path : candidate_path(path);
  if (!is_occupied(files, found) || is_link(files, found)) return std::nullopt;

  const Result<std::shared_ptr<DataFile>> file = files.open_database(found, false);
  if (!file.is_ok()) return std::nullopt;

  const Result<FileHeader> header = read_file_header(**file);
  if (!header.is_ok() || header->page_size != page_size) return std::nullopt;

  const bool is_shared = has_other_names(found) || (*file)->is_open_elsewhere();
  return PlainCopy(*file, !is_shared && !is_occupied(files, found + "-wal"));
}

bool PlainCopy::read(uint32_t page_number, std::span<uint8_t> out) {
  const Result<size_t> size = file_->read(uint64_t{page_number - 1} * out.size(), out);
  if (!size.is_ok() || *size != out.size()) return false;

  if (page_number == 1) codec::make_canonical_page1(out);
  return true;
}

std::optional<std::vector<uint64_t>> PlainCopy::hashes_if_identical(const CheckpointRecord& state,
                                                                    const Cancel& is_cancelled) {
  const Result<uint64_t> size = file_->size();
  if (!is_movable_ || !size.is_ok() || *size != pages_bytes(state)) return std::nullopt;

  std::vector<uint64_t> hashes(state.page_count);
  uint64_t checksum = 0;
  Bytes page(state.page_size);
  for (uint32_t i = 0; i < state.page_count; i++) {
    if (i + 1 == lock_byte_page(state.page_size)) continue;
    if (is_cancelled() || !read(i + 1, page)) return std::nullopt;

    hashes[i] = codec::page_hash(i + 1, page);
    checksum ^= hashes[i];
  }

  if (checksum != state.checksum) return std::nullopt;
  return hashes;
}

}  // namespace dqlite::vfs
