#include "extension/programs/files/tree/entry.h"

#include <algorithm>

#include "codec/checksum.h"
#include "codec/page.h"

namespace dqlite::launcher::files {

uint64_t page_checksum(uint64_t number, ByteView page) {
  return std::max<uint64_t>(codec::checksum(page, number), 1);
}

bool Entry::is_valid() const {
  if (extended && !extended->is_valid(mode)) return false;
  if (pages)
    return codec::is_page_size(pages->page_size) && size != 0 && size % pages->page_size == 0 &&
           page_count() <= UINT32_MAX;
  if (is_file()) return chunks.size() == size / kChunkBytes + (size % kChunkBytes == 0 ? 0 : 1);
  if (is_link()) return !target.empty() && !target.contains('\0');
  return is_directory();
}

uint64_t Entry::digest() const {
  if (pages) return pages->sum;

  // A comparison computes this for each file, so the buffer must not grow in steps.
  Bytes bytes;
  bytes.reserve(2 * sizeof(uint32_t) + target.size() + (1 + chunks.size()) * sizeof(uint64_t));
  codec::Writer writer(bytes);
  writer.u32(mode & S_IFMT);
  writer.u64(size);
  writer.text(target);
  for (const ChunkRef& chunk : chunks) writer.u64(chunk.checksum);
  return codec::checksum(bytes);
}

}  // namespace dqlite::launcher::files
