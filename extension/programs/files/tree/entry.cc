#include "extension/programs/files/tree/entry.h"

#include <algorithm>

#include "codec/checksum.h"
#include "codec/fields.h"
#include "codec/page.h"

namespace dqlite::launcher::files {

uint64_t page_checksum(uint64_t number, ByteView page) {
  return std::max<uint64_t>(codec::checksum(page, number), 1);
}

bool Entry::is_valid() const {
  if (pages)
    return codec::is_page_size(pages->page_size) && size != 0 && size % pages->page_size == 0 &&
           page_count() <= UINT32_MAX;
  if (is_file()) return chunks.size() == size / kChunkBytes + (size % kChunkBytes == 0 ? 0 : 1);
  if (is_link()) return !target.empty() && target.find('\0') == std::string::npos;
  return is_directory();
}

uint64_t Entry::digest() const {
  if (pages) return pages->sum;

  Bytes bytes = write_fields(uint32_t{mode & S_IFMT}, size, target);
  for (const ChunkRef& chunk : chunks) codec::Writer(bytes).u64(chunk.checksum);
  return codec::checksum(bytes);
}

}  // namespace dqlite::launcher::files
