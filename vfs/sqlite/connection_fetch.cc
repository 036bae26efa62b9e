// Pages that SQLite reads in place, in the cache of the process (vfs/file/page_cache.h).
//
// SQLite drops its own cache at each commit of another connection. Beside writers a reader would copy a leaf
// into that cache for nearly every row, and never use it again. So a leaf is fetched when it is first used
// after such a commit, and copied only when it is used once more.
#include <algorithm>
#include <bit>

#include "vfs/sqlite/connection.h"

namespace dqlite::vfs {
namespace {

// True for a leaf of a table or an index (fileformat2.html, section 1.6). `page` is not page 1.
bool is_leaf(ByteView page) {
  constexpr uint8_t kIndexLeaf = 10;
  constexpr uint8_t kTableLeaf = 13;
  return page[0] == kIndexLeaf || page[0] == kTableLeaf;
}

}  // namespace

// SQLite calls xFetch only if `mmap_size` is not 0 (pager.c, pagerFixMaplimit); the size itself has no effect.
// The empty statement clears the error of a SQLite without this PRAGMA, which would fail the open.
void Connection::allow_fetch(sqlite3* new_handle) {
  if (sqlite3_exec(new_handle, "PRAGMA main.mmap_size = 1", nullptr, nullptr, nullptr) != SQLITE_OK)
    sqlite3_exec(new_handle, "", nullptr, nullptr, nullptr);
}

// SQLite asks only for pages that have no frame in its wal-index (pager.c, getPageMMap).
const void* Connection::fetch(sqlite3_int64 offset, int amount) {
  const bool reads_as_shown = read_held_ && !shown_.is_lost && deferred_.by_number_until == 0;
  if (!reads_as_shown || write_.phase != WritePhase::kNone) return nullptr;
  const auto page_number =
      static_cast<uint32_t>(offset >> std::countr_zero(static_cast<unsigned>(amount))) + 1;
  if (page_number > shown_.view.file_page_count || shown_.cached_pages.has(page_number)) return nullptr;
  SharedPage page = access_.state->cached_page(shown_.view, page_number);
  if (page == nullptr || page->size() != static_cast<size_t>(amount) || !is_leaf(*page)) return nullptr;
  shown_.cached_pages.add(page_number);
  return fetched_.emplace_back(std::move(page))->data();
}

// `page` is null when SQLite drops its cache.
void Connection::unfetch(const void* page) {
  const auto found = std::find_if(fetched_.begin(), fetched_.end(),
                                  [page](const SharedPage& each) { return each->data() == page; });
  if (found != fetched_.end()) fetched_.erase(found);
}

}  // namespace dqlite::vfs
