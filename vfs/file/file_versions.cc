#include "vfs/file/file_versions.h"

#include <algorithm>

namespace dqlite::vfs {

FileVersions::FileVersions(std::unique_ptr<DatabaseFile> file)
    : file_(std::move(file)), current_(std::make_shared<FileVersion>(kept_total_)) {
  current_->record_ = file_->record();
}

PinnedVersion FileVersions::current() const {
  MutexLock lock(mutex_);
  return current_;
}

std::optional<FileVersion::KeptPage> FileVersions::find_kept(const FileVersion& version,
                                                             uint32_t page_number) const {
  for (const FileVersion* v = &version; v != nullptr; v = v->next_.get()) {
    auto found = v->kept_.find(page_number);
    if (found != v->kept_.end()) return found->second;
  }
  return std::nullopt;
}

bool FileVersions::is_lost(const FileVersion& version) const {
  for (const FileVersion* v = &version; v != nullptr; v = v->next_.get()) {
    if (v->lost_) return true;
  }
  return false;
}

bool FileVersions::spills(const FileVersion& version) const {
  MutexLock lock(mutex_);
  for (const FileVersion* v = &version; v != nullptr; v = v->next_.get()) {
    if (v->spills_) return true;
  }
  return false;
}

Status FileVersions::read(const FileVersion& version, uint32_t page_number, std::span<uint8_t> out,
                          Cache cache) {
  Status status = cache == Cache::kUse ? file_->read_cached(page_number, out) : file_->read(page_number, out);
  // Reads the page first and the flag second: whoever overwrites the page sets the flag first.
  std::atomic_thread_fence(std::memory_order_acquire);
  if (!version.is_replaced_.load(std::memory_order_relaxed)) return status;
  // A page is kept before it is overwritten, so a page that is not kept after the read was read untouched.
  mutex_.lock();
  const std::optional<FileVersion::KeptPage> kept = find_kept(version, page_number);
  const bool is_gone = !kept && is_lost(version);
  mutex_.unlock();
  if (kept) {
    DQLITE_TRY(kept->image.read(out));
    return kept->fault != nullptr ? *kept->fault : Status::ok();
  }
  return is_gone ? version_lost() : status;
}

Status FileVersions::version_lost() const {
  return {Code::kBusy,
          "read snapshot lost: this node's copy of " + file_->path() +
              " was replaced by a newer one during the transaction; roll back and retry the read"};
}

Status FileVersions::read_hashes(const FileVersion& version, uint32_t first_page, std::span<uint64_t> out) {
  file_->expected_hashes(first_page, out);
  std::atomic_thread_fence(std::memory_order_acquire);  // as in `read`
  if (!version.is_replaced_.load(std::memory_order_relaxed)) return Status::ok();

  MutexLock lock(mutex_);
  if (is_lost(version)) return version_lost();
  for (size_t i = 0; i < out.size(); i++) {
    const std::optional<FileVersion::KeptPage> kept =
        find_kept(version, static_cast<uint32_t>(first_page + i));
    if (!kept) continue;
    if (kept->fault != nullptr) return *kept->fault;
    out[i] = kept->image.hash();
  }
  return Status::ok();
}

SharedPage FileVersions::cached_page(const FileVersion& version, uint32_t page_number) {
  SharedPage page = file_->cached_page(page_number);
  std::atomic_thread_fence(std::memory_order_acquire);  // as in `read`
  return version.is_replaced_.load(std::memory_order_relaxed) ? nullptr : page;
}

bool FileVersions::read_ahead(ReadAhead& ahead, const FileVersion& version, uint32_t page_number,
                              std::span<uint8_t> out) {
  if (!file_->read_ahead(ahead, page_number, out)) return false;
  std::atomic_thread_fence(std::memory_order_acquire);  // as in `read`
  return !version.is_replaced_.load(std::memory_order_relaxed) || were_untouched(version, page_number, 1);
}

bool FileVersions::try_read_run(const FileVersion& version, uint32_t first_page, std::span<uint8_t> out) {
  if (!file_->read_run(first_page, out)) return false;
  std::atomic_thread_fence(std::memory_order_acquire);  // as in `read`
  return !version.is_replaced_.load(std::memory_order_relaxed) ||
         were_untouched(version, first_page, out.size() / version.record().page_size);
}

Status FileVersions::read_run(const FileVersion& version, uint32_t first_page, std::span<uint8_t> out) {
  if (try_read_run(version, first_page, out)) return Status::ok();

  const size_t page_size = version.record().page_size;
  for (; !out.empty(); out = out.subspan(page_size)) {
    DQLITE_TRY(read(version, first_page++, out.first(page_size)));
  }
  return Status::ok();
}

bool FileVersions::were_untouched(const FileVersion& version, uint32_t first_page, size_t count) const {
  MutexLock lock(mutex_);
  bool is_kept = false;
  for (size_t i = 0; i < count && !is_kept; i++) {
    is_kept = find_kept(version, static_cast<uint32_t>(first_page + i)).has_value();
  }
  return !is_kept && !is_lost(version);
}

// A long reader sees thousands of checkpoints, and each spill file takes a descriptor. A file is continued only up to a
// share of the database's size, because its space is freed with its last page.
FrameList FileVersions::old_page_list() {
  constexpr uint64_t kSpillFilesPerDatabase = 16;
  FrameList list = file_->page_list(memory_limit() - std::min(memory_limit(), kept_bytes()));

  const CheckpointRecord& present = file_->record();
  const std::shared_ptr<const SpillFile> last = last_spill_.lock();
  if (last != nullptr && last->page_size() == present.page_size &&
      last->end() < pages_bytes(present) / kSpillFilesPerDatabase)
    list.spill_into(last->continuation());
  return list;
}

Status FileVersions::keep_old_pages(const CheckpointRecord& next, const std::vector<PageImage>& pages,
                                    bool is_present_pinned) {
  std::shared_ptr<const FileVersion> before;
  {
    MutexLock lock(mutex_);
    merge_unpinned();
    if (!is_present_pinned && !older_.empty()) before = older_.back().lock();
  }
  FrameList list = old_page_list();
  const CheckpointRecord& present = file_->record();
  std::unordered_map<uint32_t, FileVersion::KeptPage> old_pages;
  uint64_t in_memory = 0;
  const auto keep = [&](uint32_t number) -> Status {
    if (number > present.page_count) return Status::ok();  // a new page has no old content
    // Only this thread changes what a version has kept, so this needs no mutex.
    if (before != nullptr && before->kept_.contains(number)) return Status::ok();
    Bytes page(present.page_size);
    const Status read = file_->read(number, page);
    DQLITE_TRY(list.append(number, std::move(page)));
    const PageImage& image = list.frames().back();
    if (!image.is_spilled()) in_memory += image.size();
    old_pages[number] = {image, read ? nullptr : std::make_shared<const Status>(read)};
    return Status::ok();
  };
  Status kept;
  for (auto page = pages.begin(); kept && page != pages.end(); ++page) kept = keep(page->number);
  for (uint32_t last = present.page_count; kept && last > next.page_count; last--) kept = keep(last);
  if (!kept.is_ok() && list.spill_file() != nullptr) list.spill_file()->abandon();
  const bool has_spilled = !list.empty() && list.frames().back().is_spilled();
  MutexLock lock(mutex_);
  current_->spills_ = !kept || has_spilled;
  if (!kept) return kept;
  if (has_spilled) last_spill_ = list.spill_file();
  current_->forget_kept();
  kept_total_->fetch_add(in_memory);
  current_->kept_in_memory_ = in_memory;
  current_->kept_ = std::move(old_pages);
  return Status::ok();
}

Result<CheckpointCost> FileVersions::advance(const CheckpointRecord& next,
                                             const std::vector<PageImage>& pages, bool older_pinned,
                                             Deadline deadline, bool is_present_pinned) {
  prepare_next(next);
  if (older_pinned) DQLITE_TRY(keep_old_pages(next, pages, is_present_pinned));
  // Set only when the copy begins: before, the checkpoint may have to wait for other programs, or fail.
  const auto before_copy = [this] { current()->is_replaced_ = true; };
  Result<CheckpointCost> cost = file_->checkpoint(next, pages, deadline, before_copy);
  MutexLock lock(mutex_);
  // Kept pages stay if the file may have changed: they are right in any case.
  if (!cost && is_untouched()) current_->forget_kept();
  return cost;
}

Status FileVersions::replace(const Change& change) {
  Status changed = change([this] {
    MutexLock lock(mutex_);
    current_->is_replaced_ = true;
    current_->lost_ = true;
  });
  MutexLock lock(mutex_);
  if (!changed && is_untouched()) current_->lost_ = false;
  return changed;
}

// Frees the chain in a loop: recursion could overflow a small stack. Each shared_ptr finds out by itself
// whether it is the last one, since its use count would not see what other threads did before they
// released theirs.
FileVersion::~FileVersion() {
  forget_kept();
  // Where a destructor that the loop below causes leaves its successor.
  thread_local std::shared_ptr<FileVersion>* successor = nullptr;
  if (successor != nullptr) {
    *successor = std::move(next_);
    return;
  }
  std::shared_ptr<FileVersion> left;
  successor = &left;
  for (std::shared_ptr<FileVersion> next = std::move(next_); next != nullptr; next = std::move(left)) {
    left.reset();
    next.reset();
  }
  successor = nullptr;
}

void FileVersion::absorb(FileVersion& next) {
  kept_.reserve(kept_.size() + next.kept_.size());
  uint64_t taken = 0;
  for (const auto& [number, page] : next.kept_) {
    if (!page.image.is_spilled() && !kept_.contains(number)) taken += page.image.size();
  }
  kept_.merge(next.kept_);  // a page that both have stays here: it is the older one
  kept_in_memory_ += taken;
  next.kept_in_memory_ -= taken;
  spills_ |= next.spills_;
  lost_ |= next.lost_;
  next_ = std::move(next.next_);
}

void FileVersions::merge_unpinned() {
  for (const std::weak_ptr<FileVersion>& older : older_) {
    const std::shared_ptr<FileVersion> version = older.lock();
    // The next version, if only the chain refers to it, can be pinned by nobody without the mutex.
    while (version != nullptr && version->next_ != nullptr && version->next_.use_count() == 1) {
      const std::shared_ptr<FileVersion> next = version->next_;
      version->absorb(*next);
    }
  }
  std::erase_if(older_, [](const std::weak_ptr<FileVersion>& version) { return version.expired(); });
}

void FileVersions::prepare_next(const CheckpointRecord& next) {
  auto version = std::make_shared<FileVersion>(kept_total_);
  version->record_ = next;  // so that the name needs no memory later
  MutexLock lock(mutex_);
  older_.reserve(older_.size() + 1);
  prepared_ = std::move(version);
}

void FileVersions::record_changed() {
  MutexLock lock(mutex_);
  // A version never changes once it can be pinned: readers use its record without a lock.
  std::shared_ptr<FileVersion> version = std::move(prepared_);
  if (version == nullptr) version = std::make_shared<FileVersion>(kept_total_);
  version->record_ = file_->record();
  older_.push_back(current_);
  current_->is_replaced_ = true;
  current_->next_ = version;
  current_ = std::move(version);
}

}  // namespace dqlite::vfs
