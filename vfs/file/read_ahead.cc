#include "vfs/file/read_ahead.h"

#include <algorithm>
#include <new>

#include "codec/checksum.h"
#include "vfs/file/page_cache.h"

namespace dqlite::vfs {

// A scan may skip single pages, such as those of an index that grew together with the table.
bool ReadAhead::note_read(uint32_t page_number) {
  const bool is_in_order = page_number > last_page_ && page_number - last_page_ <= 2;
  pages_in_order_ = is_in_order ? pages_in_order_ + 1 : 0;
  last_page_ = page_number;
  return pages_in_order_ > kPagesBeforeRuns;
}

bool ReadAhead::read(DataFile& file, uint64_t cache_number, uint32_t page_number, uint64_t hash,
                     std::span<uint8_t> out) {
  if (out.size() >= kRunBytes) return false;
  PageCache& cache = PageCache::shared();
  if (cache.read(cache_number, page_number, hash, out)) return true;

  const uint64_t offset = uint64_t{page_number - 1} * out.size();
  if (!holds(offset, out.size())) read_run(file, offset);
  if (!holds(offset, out.size())) return false;

  std::copy_n(&run_[offset - run_offset_], out.size(), out.begin());
  if (codec::page_hash(page_number, out) != hash) return false;
  cache.missed(cache_number, page_number, hash, out);
  return true;
}

bool ReadAhead::holds(uint64_t offset, size_t size) const {
  return offset >= run_offset_ && offset + size <= run_offset_ + run_.size();
}

// An error is not reported, because it may concern a page that nobody needs.
void ReadAhead::read_run(DataFile& file, uint64_t offset) {
  try {
    run_.resize(kRunBytes);
  } catch (const std::bad_alloc&) {
    return;
  }

  run_offset_ = offset;
  const Result<size_t> got = file.read(offset, run_);
  run_.resize(got ? *got : 0);
}

}  // namespace dqlite::vfs
