// The pages of the databases that a restore builds: in files, behind one cache of bounded size. One thread.
#pragma once

#include <functional>
#include <list>
#include <map>
#include <memory>
#include <string>
#include <unordered_map>

#include "codec/base/threads/worker.h"
#include "codec/command.h"
#include "vfs/os/files.h"

namespace dqlite::extension::archive {

// Opens the file of a database, and creates it at the first call. Called again after other files were used, because
// only one is kept open.
using OpenImage = std::function<Result<std::shared_ptr<vfs::DataFile>>(const std::string& name)>;

class DatabaseImage;

// Holds the pages that were used last, and writes a changed one when it is evicted.
class ImageCache {
 public:
  // Without `open` there are no files. The images then keep only their checksums.
  ImageCache(OpenImage open, size_t limit_bytes) : open_(std::move(open)), limit_bytes_(limit_bytes) {}

 private:
  friend class DatabaseImage;

  struct Page {
    DatabaseImage* image = nullptr;
    uint32_t number = 0;
    SharedBytes bytes;
    uint64_t hash = 0;
    bool is_dirty = false;
  };

  Result<vfs::DataFile*> file_of(const std::string& name);
  Status write(Page& page);
  Status evict();

  const OpenImage open_;
  const size_t limit_bytes_;
  std::list<Page> pages_;  // the most recently used first
  size_t size_bytes_ = 0;
  std::string open_name_;
  std::shared_ptr<vfs::DataFile> open_file_;
};

// Told about each page before it is replaced or cut off. `previous` is all zeros for a page that did not exist.
using PageObserver = std::function<Status(uint32_t number, ByteView previous)>;

// One database. Page 1 is in canonical form (codec/page.h) until `finish`.
class DatabaseImage {
 public:
  // The cache must outlive the image.
  DatabaseImage(ImageCache& cache, std::string name, uint32_t page_size, uint64_t index);
  ~DatabaseImage();
  DatabaseImage(const DatabaseImage&) = delete;
  DatabaseImage& operator=(const DatabaseImage&) = delete;

  [[nodiscard]] const std::string& name() const { return name_; }
  [[nodiscard]] uint32_t page_size() const { return page_size_; }
  [[nodiscard]] uint32_t page_count() const { return page_count_; }
  [[nodiscard]] uint64_t size_bytes() const { return uint64_t{page_count_} * page_size_; }
  // The entry of its last transaction, and the rolling checksum after it.
  [[nodiscard]] uint64_t index() const { return index_; }
  [[nodiscard]] uint64_t checksum() const { return checksum_; }
  // Returns a page, from 1. One that was never written, or is beyond the end, is all zeros.
  Result<SharedBytes> page(uint32_t number);

  // Empties the file, which may be that of an earlier database of this name.
  Status clear();
  // Appends whole pages of a base.
  Status append(ByteView pages);
  // Applies the pages of a transaction or of a fragment. kCorrupt: they do not continue this state.
  Status apply_pages(const codec::DatabaseChange& change, const PageObserver& observer);
  // Ends the transaction of entry `index`. kCorrupt: the result is not the one that the entry names.
  Status commit(const codec::DatabaseChange& change, uint64_t index, const PageObserver& observer);
  // Like `apply_pages` and `commit`, but only takes over the checksum. For an image without a file.
  Status follow(const codec::DatabaseChange& change, uint64_t index);
  // Gives the state the index that it has in a cluster that starts from it.
  void set_index(uint64_t index) { index_ = index; }
  // Completes the file, reads it back, and compares it with the checksum. Then stamps page 1 as dqlite_backup() does. Does not sync.
  Status finish(const Cancel& is_cancelled);

 private:
  friend class ImageCache;
  using CachedPage = std::list<ImageCache::Page>::iterator;

  [[nodiscard]] Status check_continues(const codec::DatabaseChange& change) const;
  Result<CachedPage> load(uint32_t number);
  void forget(CachedPage page);
  Status cut(uint32_t page_count, const PageObserver& observer);
  Status verify_file(vfs::DataFile& file, const Cancel& is_cancelled) const;
  [[nodiscard]] uint64_t offset_of(uint32_t number) const { return uint64_t{number - 1} * page_size_; }

  ImageCache& cache_;
  const std::string name_;
  const uint32_t page_size_;
  uint32_t page_count_ = 0;
  uint64_t index_;
  uint64_t checksum_ = 0;
  std::unordered_map<uint32_t, CachedPage> cached_;
};

}  // namespace dqlite::extension::archive
