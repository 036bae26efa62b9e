#include "vfs/os/virtual_file.h"

#include <fcntl.h>
#include <sys/mman.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <cerrno>
#include <climits>
#include <mutex>
#include <new>
#include <utility>

#include "codec/base/fork.h"
#include "codec/base/io/descriptor_table.h"
#include "codec/base/io/node_files.h"
#include "codec/base/io/small_file.h"
#include "codec/base/system/proc_files.h"
#include "vfs/os/posix_file.h"

namespace dqlite::vfs {
namespace {

std::atomic<size_t> pin_count{0};
std::atomic<size_t> known_pin_limit{0};

// Leaves the other half to the application, whose allocations fail when no mapping is left.
size_t pin_limit() {
  if (known_pin_limit != 0) return known_pin_limit;

  constexpr size_t kDefaultMappings = 65530;  // the kernel's default
  const std::string setting = base::read_note("/proc/sys/vm/max_map_count");
  return known_pin_limit = base::number_after(setting, "").value_or(kDefaultMappings) / 2;
}

// Returns how many bytes could be copied. Lets the kernel read `from`: where this process would get SIGBUS, the
// kernel returns EFAULT.
size_t copy_through(const std::array<int, 2>& pipe, const uint8_t* from, std::span<uint8_t> out) {
  size_t done = 0;
  while (done < out.size()) {
    const size_t within_page = PIPE_BUF - reinterpret_cast<uintptr_t>(from + done) % PIPE_BUF;
    const ssize_t size =
        ::write(base::writable_descriptor(pipe[1]), from + done, std::min(within_page, out.size() - done));
    if (size <= 0 ||
        ::read(base::readable_descriptor(pipe[0]), &out[done], static_cast<size_t>(size)) != size)
      break;
    done += static_cast<size_t>(size);
  }
  return done;
}

Status inherited_file() {
  return refused_in_child("the database file");
}

}  // namespace

std::unique_ptr<FilePin> FilePin::of(int descriptor) {
  if (pin_count >= pin_limit()) return nullptr;
  auto pin = std::make_unique<FilePin>();
  const base::NoFork no_fork;
  void* const address = ::mmap(nullptr, pin->size_, PROT_READ, MAP_SHARED, descriptor, 0);
  if (address == MAP_FAILED) return nullptr;
  pin->address_ = address;
  pin_count++;
  if (::madvise(address, pin->size_, MADV_DONTFORK) != 0) pin.reset();
  return pin;
}

FilePin::~FilePin() {
  if (address_ == nullptr) return;
  ::munmap(address_, size_);
  pin_count--;
}

bool FilePin::resize(size_t size) {
  void* const moved = ::mremap(address_, size_, size, MREMAP_MAYMOVE);
  if (moved == MAP_FAILED) return false;
  address_ = moved;
  size_ = size;
  return true;
}

Result<size_t> FilePin::read(uint64_t offset, std::span<uint8_t> out, const std::string& path) {
  if (out.empty()) return size_t{0};
  const auto no_resources = [&](const char* call) {
    return Status(Code::kFull, failed_call(call, path, errno).message());
  };
  if (!resize(offset + out.size())) return no_resources("mremap");
  std::array<int, 2> pipe{};
  if (base::open_with_reserve([&] { return base::open_pipe(O_NONBLOCK, pipe.data()); }) != 0)
    return no_resources("a pipe for the read");
  const size_t done = copy_through(pipe, static_cast<const uint8_t*>(address_) + offset, out);
  for (const int end : pipe) base::close_file(end);
  (void)resize(1);
  return done;
}

// Keeps the descriptor open during one call.
class VirtualFile::Use {
 public:
  enum Mode : uint8_t { kReopen, kIfOpen };  // kIfOpen does not count as use

  explicit Use(VirtualFile& file, Mode mode = kReopen) : file_(file) {
    if (mode == kReopen && !file.is_used_.load(std::memory_order_relaxed)) file.is_used_ = true;
    is_open_ = (file.users_.fetch_add(1, std::memory_order_acquire) & kClosed) == 0;
    if (is_open_) return;
    file.users_--;
    if (file.cache_.is_the_parents()) {
      failure_ = inherited_file();
    } else if (mode == kReopen) {
      const MutexLock lock(file.mutex_);
      failure_ = file.ensure_open();
      is_open_ = failure_.is_ok();
      if (is_open_) file.users_++;
    }
  }
  ~Use() {
    if (is_open_) file_.users_.fetch_sub(1, std::memory_order_release);
  }
  Use(const Use&) = delete;
  Use& operator=(const Use&) = delete;

  explicit operator bool() const { return is_open_; }
  PosixFile* operator->() const { return file_.file_.get(); }
  [[nodiscard]] const Status& failure() const { return failure_; }

 private:
  VirtualFile& file_;
  bool is_open_ = false;
  Status failure_;
};

VirtualFile::~VirtualFile() {
  if (cache_.is_the_parents()) {
    for (const Pinned& pinned : pins_) pinned.pin->abandon();
    return;
  }
  cache_.forget(key_, true);
  if (position_) cache_.note_closed(*position_);
  cache_.retry_closes();
  if (file_ != nullptr) cache_.discard(key_, std::move(file_));
}

// --- opening and closing ---

void VirtualFile::attach(std::unique_ptr<PosixFile> file) {
  const MutexLock lock(mutex_);
  set_descriptor(std::move(file));
}

void VirtualFile::set_descriptor(std::unique_ptr<PosixFile> file) {
  file_ = std::move(file);
  users_ &= ~kClosed;
  is_used_ = true;
  position_ = cache_.note_opened(shared_from_this());
}

Status VirtualFile::ensure_open() {
  if (file_ != nullptr) return Status::ok();
  // Without a pin, the inode's number may belong to another file by now.
  if (pins_.empty()) return {Code::kNotFound, "cannot reopen " + path_ + ": the node has released it"};
  cache_.make_room();
  Result<std::unique_ptr<PosixFile>> file = cache_.reopen(path_, key_);
  if (file) set_descriptor(std::move(*file));
  return file.status();
}

void VirtualFile::found_at(const std::string& path) {
  const MutexLock lock(mutex_);
  path_ = path;
}

void VirtualFile::moved_to(const std::string& path) {
  const MutexLock lock(mutex_);
  path_ = path;
  if (file_ != nullptr) file_->moved_to(path);
}

bool VirtualFile::was_used(Deadline now) {
  if (!is_used_.exchange(false)) return false;
  idle_since_ = now;
  return true;
}

bool VirtualFile::has_lost_descriptor() {
  const Use use(*this, Use::kIfOpen);
  return use && use->descriptor() < 0;
}

bool VirtualFile::try_close() {
  if (!mutex_.try_lock()) return false;
  const MutexLock lock(mutex_, std::adopt_lock);
  if (uint32_t none = 0; !users_.compare_exchange_strong(none, kClosed)) return false;
  bool is_closed = false;
  try {
    is_closed = !is_dirty_ && remember() && close_descriptor();
  } catch (const std::bad_alloc&) {
    // The descriptor stays open.
  }
  if (!is_closed) users_ &= ~kClosed;
  if (is_closed && position_) cache_.note_closed(*position_);
  if (is_closed) position_.reset();
  return is_closed;
}

bool VirtualFile::remember() {
  const Result<FileInfo> info = file_->info();
  Result<Ownership> ownership = file_->ownership();
  const Result<size_t> size = file_->read(0, remembered_.header);
  if (!info || !ownership || !size) return false;
  remembered_.info = *info;
  remembered_.ownership = std::move(*ownership);
  remembered_.header_size = *size;
  return true;
}

// The lock that makes the close safe must end with it, so it cannot be on a description that is pinned.
bool VirtualFile::close_descriptor() {
  const bool needs_pin = pins_.empty() || !locks_.empty();
  pins_.reserve(pins_.size() + 1);
  std::unique_ptr<FilePin> pin = needs_pin ? FilePin::of(file_->descriptor()) : nullptr;
  if (needs_pin && pin == nullptr) return false;
  Result<std::unique_ptr<PosixFile>> second =
      needs_pin ? cache_.reopen(path_, key_) : std::unique_ptr<PosixFile>();
  // Otherwise deleted and moved files would use up the descriptors that their drop or restoration needs.
  if (second.status().code() == Code::kNotFound)
    second = cache_.reopen("/proc/self/fd/" + std::to_string(file_->descriptor()), key_);
  if (!second) return false;
  PosixFile& guard = needs_pin ? **second : *file_;
  const base::NoFork no_fork;  // a child with the guard's descriptor would keep all readers out
  if (!DescriptorCache::exclude_other_locks(guard.checked_descriptor())) {
    if (needs_pin) cache_.discard(key_, std::move(*second));
    return false;
  }
  file_.reset();
  second->reset();
  if (needs_pin) {
    std::erase_if(pins_, [](const Pinned& pinned) { return pinned.locks.empty(); });
    pins_.push_back({std::move(pin), std::exchange(locks_, {})});
  }
  return true;
}

// --- reads ---

bool VirtualFile::is_as_remembered() {
  if (file_ != nullptr) return false;
  struct stat found {};
  if (::stat(path_.c_str(), &found) != 0) return true;
  const FileInfo there = info_from(found);
  return key_of(there) != key_ || there == remembered_.info;
}

Result<size_t> VirtualFile::read(uint64_t offset, std::span<uint8_t> out) {
  if (offset == 0 && out.size() <= std::tuple_size_v<decltype(Remembered::header)>) {
    const Use use(*this, Use::kIfOpen);
    if (use) return use->read(offset, out);
    if (!use.failure().is_ok()) return use.failure();
    const MutexLock lock(mutex_);
    if (is_as_remembered()) {
      const size_t size = std::min(out.size(), remembered_.header_size);
      std::copy_n(remembered_.header.begin(), size, out.begin());
      return size;
    }
  }
  const Use use(*this);
  if (use) return use->read(offset, out);
  if (cache_.is_the_parents()) return use.failure();
  const MutexLock lock(mutex_);
  if (file_ != nullptr) return file_->read(offset, out);
  if (pins_.empty()) return use.failure();
  return pins_.front().pin->read(offset, out, path_);
}

Result<FileInfo> VirtualFile::info() {
  const Use use(*this, Use::kIfOpen);
  if (use) return use->info();
  if (!use.failure().is_ok()) return use.failure();
  const MutexLock lock(mutex_);
  if (is_as_remembered()) return remembered_.info;
  const Status opened = ensure_open();
  return opened ? file_->info() : opened;
}

void VirtualFile::forget_cached() {
  if (const Use use(*this); use) use->forget_cached();
}

bool VirtualFile::is_open_elsewhere() {
  const Use use(*this, Use::kIfOpen);
  return !use || use->is_open_elsewhere();
}

Status VirtualFile::copy_owner_to(const std::string& path) {
  const Use use(*this);
  if (use) return use->copy_owner_to(path);
  if (cache_.is_the_parents()) return use.failure();
  const MutexLock lock(mutex_);
  return give_owner(remembered_.ownership, path);
}

// --- changes ---

Status VirtualFile::write(uint64_t offset, ByteView bytes) {
  const Use use(*this);
  if (!use) return use.failure();
  is_dirty_ = true;
  return use->write(offset, bytes);
}

Status VirtualFile::truncate(uint64_t size) {
  const Use use(*this);
  if (!use) return use.failure();
  is_dirty_ = true;
  return use->truncate(size);
}

// After a failure the descriptor stays, since it remembers the error.
Status VirtualFile::sync() {
  const Use use(*this);
  if (!use) return use.failure();
  is_dirty_ = true;
  Status synced = use->sync();
  is_dirty_ = !synced;
  return synced;
}

void VirtualFile::begin_write_back() {
  if (const Use use(*this, Use::kIfOpen); use) use->begin_write_back();
}

// --- locks ---

Status VirtualFile::lock(uint64_t offset, uint64_t length, LockKind kind) {
  if (cache_.is_the_parents()) return inherited_file();
  const Range range{offset, length, kind};
  const MutexLock guard(mutex_);
  for (const Pinned& pinned : pins_) {
    if (std::ranges::contains(pinned.locks, range)) return Status::ok();
  }
  if (kind == LockKind::kNone) {
    if (Status unlocked = unlock_pinned(range); !unlocked || file_ == nullptr) return unlocked;
  } else {
    DQLITE_TRY(ensure_open());
    is_used_ = true;
    locks_.reserve(locks_.size() + 1);
  }
  DQLITE_TRY(file_->lock(offset, length, kind));
  std::erase_if(locks_, [&](const Range& held) { return range.contains(held); });
  if (kind != LockKind::kNone) locks_.push_back(range);
  return Status::ok();
}

// A pin can only release all its locks at once. Read locks that must stay move to the descriptor first. A write lock
// cannot move, so a pin that still has one keeps its read locks, too, which exclude nobody else.
Status VirtualFile::unlock_pinned(const Range& range) {
  const auto is_unlocked = [&](const Range& held) { return range.contains(held); };
  const auto is_write_lock = [](const Range& held) { return held.kind == LockKind::kWrite; };
  Status status;
  for (size_t i = pins_.size(); i-- > 0;) {
    std::vector<Range>& held = pins_[i].locks;
    if (std::erase_if(held, is_unlocked) == 0 || std::ranges::any_of(held, is_write_lock)) continue;
    Status opened = Status(Code::kFull, "out of memory");
    try {
      opened = ensure_open();
      if (opened) locks_.insert(locks_.end(), held.begin(), held.end());
    } catch (const std::bad_alloc&) {
      // Destructors unlock, and the pin must go in any case.
    }
    for (const Range& kept : held) {
      if (status) status = opened ? file_->lock(kept.offset, kept.length, kept.kind) : opened;
    }
    pins_.erase(pins_.begin() + static_cast<ptrdiff_t>(i));
    if (pins_.empty() && file_ == nullptr) cache_.forget(key_, false);
  }
  return status;
}

}  // namespace dqlite::vfs
