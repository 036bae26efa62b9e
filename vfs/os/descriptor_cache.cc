#include "vfs/os/descriptor_cache.h"

#include <fcntl.h>
#include <sys/resource.h>

#include <algorithm>
#include <atomic>
#include <cerrno>
#include <new>

#include "codec/base/fork.h"
#include "codec/base/io/descriptor_table.h"
#include "codec/base/io/node_files.h"
#include "vfs/os/files.h"
#include "vfs/os/virtual_file.h"

namespace dqlite::vfs {
namespace {

// Never destroyed: the locks must hold until the process ends.
std::atomic<DescriptorCache*> process_cache{nullptr};

size_t descriptor_budget() {
  constexpr rlim_t kMost = 1024;
  if (!base::can_open(1)) return 0;
  rlimit limit{};
  return ::getrlimit(RLIMIT_NOFILE, &limit) == 0 ? std::min(limit.rlim_cur / 4, kMost) : kMost;
}

}  // namespace

DescriptorCache& DescriptorCache::of_process() {
  DescriptorCache* found = process_cache;
  if (found != nullptr) return *found;
  auto made = std::make_unique<DescriptorCache>();
  return process_cache.compare_exchange_strong(found, made.get()) ? *made.release() : *found;
}

void DescriptorCache::abandon_after_fork() {
  process_cache = nullptr;
}

bool DescriptorCache::is_the_parents() const {
  return process_cache.load(std::memory_order_relaxed) != this;
}

Result<std::shared_ptr<DataFile>> DescriptorCache::open(const std::string& path,
                                                        const std::function<int()>& open_path) {
  struct stat info {};
  std::shared_ptr<VirtualFile> known =
      ::stat(path.c_str(), &info) == 0 ? find(key_of(info_from(info))) : nullptr;
  if (known != nullptr && known->has_lost_descriptor()) {
    // Its owners belong to a node that has stopped, and its locks have ended with the descriptor.
    forget(key_of(info_from(info)), false);
    known = nullptr;
  }
  if (known == nullptr) {
    make_room();
    InodeKey key;
    DQLITE_TRY_VALUE(std::unique_ptr<PosixFile> descriptor, open_descriptor(path, open_path, key));
    const auto opened = std::make_shared<VirtualFile>(*this, key, path);
    opened->attach(std::move(descriptor));
    const MutexLock lock(mutex_);
    std::weak_ptr<VirtualFile>& listed = files_[key];
    known = listed.lock();  // another thread may have been faster
    if (known == nullptr) {
      listed = opened;
      return std::shared_ptr<DataFile>(opened);
    }
  }
  known->found_at(path);
  return std::shared_ptr<DataFile>(std::move(known));
}

void DescriptorCache::note_name(const std::string& path) {
  struct stat info {};
  if (::stat(path.c_str(), &info) != 0) return;
  if (const std::shared_ptr<VirtualFile> known = find(key_of(info_from(info)))) known->moved_to(path);
}

std::shared_ptr<VirtualFile> DescriptorCache::find(const InodeKey& key) {
  const MutexLock lock(mutex_);
  const auto found = files_.find(key);
  return found == files_.end() ? nullptr : found->second.lock();
}

Result<std::unique_ptr<PosixFile>> DescriptorCache::open_descriptor(const std::string& path,
                                                                    const std::function<int()>& open_path,
                                                                    InodeKey& key) {
  struct stat info {};
  if (::stat(path.c_str(), &info) == 0) {
    key = key_of(info_from(info));
    const MutexLock lock(mutex_);
    if (const auto found = unclosed_.find(key);
        found != unclosed_.end() && found->second->descriptor() >= 0) {
      found->second->moved_to(path);
      return std::move(unclosed_.extract(found).mapped());
    }
  }
  const base::NoFork no_fork;  // a child with this descriptor would keep its locks alive
  const int descriptor = raise_if_unlocked(open_path());
  if (descriptor < 0) return failed_open(path, errno);
  auto file = std::make_unique<PosixFile>(path, descriptor, true);
  const Result<FileInfo> opened = file->info();
  key = opened ? key_of(*opened) : InodeKey();
  if (opened) return file;
  discard(key, std::move(file));
  return opened.status();
}

Result<std::unique_ptr<PosixFile>> DescriptorCache::reopen(const std::string& path, const InodeKey& key) {
  struct stat info {};
  if (::stat(path.c_str(), &info) == 0 && key_of(info_from(info)) == key) {
    InodeKey found;
    Result<std::unique_ptr<PosixFile>> file = open_descriptor(
        path, [&] { return base::open_database_file(path); }, found);
    if (!file || found == key) return file;
    discard(found, std::move(*file));
  }
  return Status(Code::kNotFound, "cannot reopen " + path + ": it was deleted, moved or replaced");
}

// SHARED comes first, so that a failure does not disturb the readers that cause it.
bool DescriptorCache::exclude_other_locks(int descriptor) {
  const auto set = [&](uint64_t begin, uint64_t end, short type) {
    struct flock range {};
    range.l_type = type;
    range.l_start = static_cast<off_t>(begin);
    range.l_len = static_cast<off_t>(end - begin);
    return ::fcntl(descriptor, F_OFD_SETLK, &range) == 0;
  };
  if (!set(kSharedFirst, kGuestByte, F_WRLCK)) return false;
  if (set(0, kReservedByte, F_WRLCK)) return true;
  set(kSharedFirst, kGuestByte, F_UNLCK);
  return false;
}

int DescriptorCache::raise_if_unlocked(int descriptor) {
  if (!base::is_low_descriptor(descriptor) || !exclude_other_locks(base::writable_descriptor(descriptor)))
    return descriptor;

  const int raised = base::raise_descriptor(descriptor);
  struct flock all {};
  all.l_type = F_UNLCK;
  if (raised >= 0) ::fcntl(raised, F_OFD_SETLK, &all);
  return raised;
}

void DescriptorCache::discard(const InodeKey& key, std::unique_ptr<PosixFile> file) noexcept {
  try {
    const base::NoFork no_fork;  // a child with this descriptor would keep all readers out
    const bool is_excluded = exclude_other_locks(file->checked_descriptor());
    if (is_excluded || file->descriptor() < 0) return file.reset();
    (void)file->lock(0, 0, LockKind::kNone);  // all bytes
    const MutexLock lock(mutex_);
    unclosed_.emplace(key, nullptr)->second = std::move(file);
  } catch (const std::bad_alloc&) {
    [[maybe_unused]] const PosixFile* const open_for_ever = file.release();
  }
}

void DescriptorCache::retry_closes() {
  std::multimap<InodeKey, std::unique_ptr<PosixFile>> waiting;
  {
    const MutexLock lock(mutex_);
    waiting.swap(unclosed_);
  }
  for (auto& [key, file] : waiting) discard(key, std::move(file));
}

size_t DescriptorCache::closable_count() {
  const MutexLock lock(mutex_);
  return files_.size() > kFewFiles ? open_.size() : 0;
}

std::shared_ptr<VirtualFile> DescriptorCache::next_open() {
  const MutexLock lock(mutex_);
  if (open_.empty()) return nullptr;
  open_.splice(open_.end(), open_, open_.begin());
  return open_.back().lock();
}

// The CLOCK algorithm: a file that was used since it was last examined gets a second chance.
void DescriptorCache::make_room() {
  constexpr int kMostFailures = 4;  // bounds the cost of an open if no file can be closed
  const size_t count = closable_count();
  if (count == 0) return;
  const size_t budget = descriptor_budget();
  const Deadline now = Clock::now();
  int failures = 0;
  for (size_t step = 0; step < 2 * count && failures < kMostFailures && closable_count() > budget; step++) {
    const std::shared_ptr<VirtualFile> file = next_open();
    if (file != nullptr && !file->was_used(now) && !file->try_close()) failures++;
  }
}

void DescriptorCache::close_idle(Deadline now) {
  for (size_t left = closable_count(); left > 0; left--) {
    const std::shared_ptr<VirtualFile> file = next_open();
    if (file != nullptr && !file->was_used(now) && now >= file->idle_since() + kIdleTime)
      (void)file->try_close();
  }
  retry_closes();
}

DescriptorCache::OpenFiles::iterator DescriptorCache::note_opened(const std::shared_ptr<VirtualFile>& file) {
  const MutexLock lock(mutex_);
  return open_.insert(open_.end(), file);
}

void DescriptorCache::note_closed(OpenFiles::iterator position) {
  const MutexLock lock(mutex_);
  open_.erase(position);
}

void DescriptorCache::forget(const InodeKey& key, bool only_if_expired) {
  const MutexLock lock(mutex_);
  const auto found = files_.find(key);
  if (found != files_.end() && (!only_if_expired || found->second.expired())) files_.erase(found);
}

}  // namespace dqlite::vfs
