#include "extension/programs/run/files/entry.h"

#include "codec/checksum.h"
#include "codec/fields.h"

namespace dqlite::launcher::files {

bool Entry::is_valid() const {
  if (is_file()) return chunks.size() == size / kChunkBytes + (size % kChunkBytes == 0 ? 0 : 1);
  if (is_link()) return !target.empty() && target.find('\0') == std::string::npos;
  return is_directory();
}

uint64_t Entry::digest() const {
  Bytes bytes = write_fields(uint32_t{mode & S_IFMT}, size, target);
  for (const ChunkRef& chunk : chunks) codec::Writer(bytes).u64(chunk.checksum);
  return codec::checksum(bytes);
}

}  // namespace dqlite::launcher::files
