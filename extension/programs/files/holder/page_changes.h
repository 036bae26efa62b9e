// The unpublished changes of one database that is stored page by page. Up to a few megabytes wait in memory, and then overwrite the
// chunks of their pages. Larger changes wait in a PageSpool. They are then written ahead to new chunks, which stay invisible until they
// are published. One thread.
//
// Any call may be repeated after a failure, also if its outcome is unknown.
#pragma once

#include <functional>
#include <map>
#include <vector>

#include "extension/programs/files/holder/page_spool.h"
#include "extension/programs/files/store/store.h"
#include "extension/programs/files/tree/sqlite_files.h"

namespace dqlite::launcher::files {

class PageChanges {
 public:
  using NewId = std::function<int64_t()>;

  // `pages` has the ID of a new file if `stored_count` is 0.
  PageChanges(Store& store, const Pages& pages, uint64_t stored_count, const std::string& spool_path)
      : store_(store),
        pages_(pages),
        stored_count_(stored_count),
        checksums_(stored_count),
        spool_(spool_path) {}

  // True if the page has been stored or set with that content.
  Result<bool> has(uint32_t number, ByteView page);
  // Ignores a page that has not changed.
  Status set(uint32_t number, ByteView page);
  // Returns the content for an entry. All pages up to that size must have been set or stored.
  Result<Pages> resize(const DatabaseSize& size);

  [[nodiscard]] size_t bytes_in_memory() const { return bytes_in_memory_; }
  [[nodiscard]] size_t pages_in_memory() const { return in_memory_.size(); }
  // No chunk that was written ahead has a lower ID.
  [[nodiscard]] int64_t first_chunk_ahead() const { return first_chunk_ahead_; }

  // Moves the pages in memory to the spool.
  Status spool();
  // Moves pages back until so many bytes are in memory. Returns false if the spool is empty.
  Result<bool> unspool(size_t bytes);

  // Must be called within a write transaction. `first_id` begins as many unused IDs as there are pages in memory.
  Status write_ahead(int64_t first_id);
  // Called when that transaction has been committed.
  void note_written_ahead(int64_t first_id);
  // Must be called within a write transaction, and be followed by `note_published` when that has been committed.
  Status publish(int64_t version, const NewId& new_id);
  void note_published();

 private:
  Result<uint64_t> checksum_of(uint32_t number);
  void drop(uint32_t number);
  Result<int64_t> stored_chunk_of(uint32_t number);
  Status link(uint32_t number, int64_t chunk);

  Store& store_;
  Pages pages_;
  uint64_t stored_count_;  // the rows of later pages do not count
  // With the changes; 0 if it has not been loaded, or there is no such page.
  std::vector<uint64_t> checksums_;
  // A changed page is in memory, in the spool, or written ahead.
  std::map<uint32_t, Bytes> in_memory_;
  PageSpool spool_;
  std::vector<int64_t> ahead_;  // by number: the ID of its chunk, or 0
  size_t bytes_in_memory_ = 0;
  int64_t first_chunk_ahead_ = INT64_MAX;
};

// Deletes the stored pages of a file after the first `count`, and leaves their chunks as garbage. Must be called within a write transaction.
Status truncate_pages(Store& store, int64_t file, uint64_t count);

}  // namespace dqlite::launcher::files
