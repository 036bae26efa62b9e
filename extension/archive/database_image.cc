#include "extension/archive/database_image.h"

#include <algorithm>

#include "codec/checksum.h"
#include "codec/page.h"

namespace dqlite::extension::archive {
namespace {

constexpr size_t kCacheOverheadBytes = 192;  // for each page
constexpr size_t kVerifiedBytes = 1 << 20;   // at a time

uint64_t checksum_of_pages(uint32_t first, ByteView pages, uint32_t page_size) {
  uint64_t checksum = 0;
  for (size_t offset = 0; offset < pages.size(); offset += page_size)
    checksum ^= codec::page_hash(first++, pages.subspan(offset, page_size));
  return checksum;
}

}  // namespace

Result<vfs::DataFile*> ImageCache::file_of(const std::string& name) {
  if (open_file_ == nullptr || open_name_ != name) {
    open_file_.reset();
    DQLITE_TRY_VALUE(std::shared_ptr<vfs::DataFile> file, open_(name));
    open_name_ = name;
    open_file_ = std::move(file);
  }
  return open_file_.get();
}

Status ImageCache::write(Page& page) {
  if (!page.is_dirty) return Status::ok();
  const Result<vfs::DataFile*> file = file_of(page.image->name());
  Status written = file ? (*file)->write(page.image->offset_of(page.number), *page.bytes) : file.status();
  page.is_dirty = !written;
  return written;
}

Status ImageCache::evict() {
  while (size_bytes_ > limit_bytes_) {
    const auto oldest = std::prev(pages_.end());
    DQLITE_TRY(write(*oldest));
    oldest->image->forget(oldest);
  }
  return Status::ok();
}

DatabaseImage::DatabaseImage(ImageCache& cache, std::string name, uint32_t page_size, uint64_t index)
    : cache_(cache), name_(std::move(name)), page_size_(page_size), index_(index) {}

DatabaseImage::~DatabaseImage() {
  while (!cached_.empty()) forget(cached_.begin()->second);
}

void DatabaseImage::forget(CachedPage page) {
  cached_.erase(page->number);
  cache_.size_bytes_ -= page_size_ + kCacheOverheadBytes;
  cache_.pages_.erase(page);
}

// The result is valid until the next call, for any image.
Result<DatabaseImage::CachedPage> DatabaseImage::load(uint32_t number) {
  std::list<ImageCache::Page>& pages = cache_.pages_;
  if (const auto found = cached_.find(number); found != cached_.end()) {
    pages.splice(pages.begin(), pages, found->second);
    return found->second;
  }
  DQLITE_TRY(cache_.evict());
  Bytes bytes(page_size_);
  if (number <= page_count_) {
    DQLITE_TRY_VALUE(vfs::DataFile* const file, cache_.file_of(name_));
    DQLITE_TRY(file->read(offset_of(number), bytes));
  }
  const uint64_t hash = codec::page_hash(number, bytes);
  std::list<ImageCache::Page> added{{this, number, std::make_shared<const Bytes>(std::move(bytes)), hash}};
  cached_.emplace(number, added.begin());
  pages.splice(pages.begin(), added);
  cache_.size_bytes_ += page_size_ + kCacheOverheadBytes;
  return pages.begin();
}

Result<SharedBytes> DatabaseImage::page(uint32_t number) {
  if (number == 0) return Status(Code::kCorrupt, name_ + " refers to page 0");
  const Result<CachedPage> page = load(number);
  return page ? Result<SharedBytes>((*page)->bytes) : page.status();
}

Status DatabaseImage::clear() {
  while (!cached_.empty()) forget(cached_.begin()->second);
  page_count_ = 0;
  checksum_ = 0;
  if (!cache_.open_) return Status::ok();
  const Result<vfs::DataFile*> file = cache_.file_of(name_);
  return file ? (*file)->truncate(0) : file.status();
}

Status DatabaseImage::append(ByteView pages) {
  if (cache_.open_) {
    DQLITE_TRY_VALUE(vfs::DataFile* const file, cache_.file_of(name_));
    DQLITE_TRY(file->write(size_bytes(), pages));
    file->begin_write_back();
  }
  checksum_ ^= checksum_of_pages(page_count_ + 1, pages, page_size_);
  page_count_ += static_cast<uint32_t>(pages.size() / page_size_);
  return Status::ok();
}

Status DatabaseImage::check_continues(const codec::DatabaseChange& change) const {
  if (change.checksum_before == checksum_) return Status::ok();
  return {Code::kCorrupt,
          "it does not continue the state of " + name_ + " after entry " + std::to_string(index_)};
}

Status DatabaseImage::follow(const codec::DatabaseChange& change, uint64_t index) {
  DQLITE_TRY(check_continues(change));
  page_count_ = change.page_count;
  index_ = index;
  checksum_ = change.checksum_after;
  return Status::ok();
}

Status DatabaseImage::apply_pages(const codec::DatabaseChange& change, const PageObserver& observer) {
  DQLITE_TRY(check_continues(change));
  for (const codec::PageChange& changed : change.pages) {
    DQLITE_TRY_VALUE(const CachedPage loaded, load(changed.page_number));
    ImageCache::Page& page = *loaded;
    DQLITE_TRY_VALUE(Bytes bytes, codec::decode_page(changed.form, changed.bytes, *page.bytes, page_size_));
    DQLITE_TRY(observer ? observer(page.number, *page.bytes) : Status::ok());
    checksum_ ^= page.hash;
    page.hash = codec::page_hash(page.number, bytes);
    checksum_ ^= page.hash;
    page.bytes = std::make_shared<const Bytes>(std::move(bytes));
    page.is_dirty = true;
    page_count_ = std::max(page_count_, page.number);
  }
  return Status::ok();
}

Status DatabaseImage::commit(const codec::DatabaseChange& change, uint64_t index,
                             const PageObserver& observer) {
  DQLITE_TRY(change.page_count < page_count_ ? cut(change.page_count, observer) : Status::ok());
  page_count_ = change.page_count;
  index_ = index;
  if (checksum_ == change.checksum_after) return Status::ok();
  return {Code::kCorrupt, "the pages of " + name_ + " do not add up to its checksum"};
}

Status DatabaseImage::cut(uint32_t page_count, const PageObserver& observer) {
  for (; page_count_ > page_count; page_count_--) {
    DQLITE_TRY_VALUE(const CachedPage page, load(page_count_));
    DQLITE_TRY(observer ? observer(page_count_, *page->bytes) : Status::ok());
    checksum_ ^= page->hash;
    forget(page);
  }
  const Result<vfs::DataFile*> file = cache_.file_of(name_);
  return file ? (*file)->truncate(size_bytes()) : file.status();
}

Status DatabaseImage::finish(const Cancel& is_cancelled) {
  if (!cache_.open_) return Status::ok();
  for (const auto& [number, page] : cached_) DQLITE_TRY(cache_.write(*page));
  DQLITE_TRY_VALUE(const SharedBytes first, page(1));
  DQLITE_TRY_VALUE(vfs::DataFile* const file, cache_.file_of(name_));
  DQLITE_TRY(file->truncate(size_bytes()));
  DQLITE_TRY(verify_file(*file, is_cancelled));
  if (page_count_ == 0) return Status::ok();
  Bytes stamped = *first;
  codec::stamp_page1(stamped, codec::stamp_of(index_));
  return file->write(0, stamped);
}

Status DatabaseImage::verify_file(vfs::DataFile& file, const Cancel& is_cancelled) const {
  uint64_t checksum = 0;
  Bytes pages;
  for (uint64_t offset = 0; offset < size_bytes(); offset += pages.size()) {
    pages.assign(std::min<uint64_t>(kVerifiedBytes, size_bytes() - offset), 0);
    DQLITE_TRY(file.read(offset, pages));
    if (is_cancelled()) return interrupted();
    checksum ^= checksum_of_pages(static_cast<uint32_t>(offset / page_size_ + 1), pages, page_size_);
  }
  if (checksum == checksum_) return Status::ok();
  return {Code::kIo,
          "the restored file of " + name_ + " does not read back as it was written; check the disk"};
}

}  // namespace dqlite::extension::archive
