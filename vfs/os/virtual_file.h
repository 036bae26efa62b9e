// A database file whose descriptor may be closed and reopened without its owner noticing (descriptor_cache.h).
//
// Before the descriptor is closed, its open file description is pinned (FilePin). The locks that it holds then, which
// are RESERVED and the guests' byte, stay with the pin, so there is no moment without them. The next use opens the path
// again and checks the inode. If that fails, as for a deleted file, reads go through the pin, and changes fail.
//
// - A file with unsynced writes keeps its descriptor: another descriptor might not report a failed write-back.
// - `info` and reads of the header do not count as use. They reopen the file only if it has changed.
// - A byte range must be unlocked as a whole.
//
// Any thread. Calls on an open file take no mutex, except `lock`. Private to vfs/os.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "codec/base/clock.h"
#include "codec/base/status.h"
#include "codec/base/threads/mutex.h"
#include "vfs/os/descriptor_cache.h"
#include "vfs/os/posix_file.h"

namespace dqlite::vfs {

// Keeps a file open without a descriptor, by mapping one page of it.
//
// A mapping refers to the open file description from which it was made. So the description, its locks and the inode
// last until the page is unmapped, also if the file is deleted. A forked child does not inherit the mapping. Private to
// vfs/os; used by one thread at a time.
class FilePin {
 public:
  // Returns null if the file cannot be mapped, or if pins have used up their half of vm.max_map_count.
  static std::unique_ptr<FilePin> of(int descriptor);
  FilePin() = default;
  ~FilePin();
  FilePin(const FilePin&) = delete;
  FilePin& operator=(const FilePin&) = delete;

  // Reads a file that cannot be opened any more; slow. Its last page of memory is padded with zeros, and a page that
  // the disk cannot read counts as its end. `path` is for messages.
  Result<size_t> read(uint64_t offset, std::span<uint8_t> out, const std::string& path);
  // Called in a forked child, where the address may belong to another mapping.
  void abandon() { address_ = nullptr; }

 private:
  bool resize(size_t size);

  void* address_ = nullptr;
  size_t size_ = 1;
};

class VirtualFile final : public DataFile, public std::enable_shared_from_this<VirtualFile> {
 public:
  VirtualFile(DescriptorCache& cache, InodeKey key, std::string path)
      : cache_(cache), key_(std::move(key)), path_(std::move(path)) {}
  ~VirtualFile() override;  // releases all locks
  VirtualFile(const VirtualFile&) = delete;
  VirtualFile& operator=(const VirtualFile&) = delete;

  Result<size_t> read(uint64_t offset, std::span<uint8_t> out) override;
  Status write(uint64_t offset, ByteView bytes) override;
  Status truncate(uint64_t size) override;
  Status sync() override;
  void begin_write_back() override;
  Result<FileInfo> info() override;
  void forget_cached() override;
  bool is_open_elsewhere() override;  // also true once the file has been pinned
  Status lock(uint64_t offset, uint64_t length, LockKind kind) override;
  Status copy_owner_to(const std::string& path) override;

  // --- for the cache ---
  void attach(std::unique_ptr<PosixFile> file);
  // Sets the path by which the file is reopened. `moved_to` also changes it in messages: see PosixFile.
  void found_at(const std::string& path);
  void moved_to(const std::string& path);
  // True if the file was used since the last call; `idle_since` is `now` then.
  bool was_used(Deadline now);
  [[nodiscard]] Deadline idle_since() const { return idle_since_; }
  // True if the program has closed the descriptor.
  bool has_lost_descriptor();
  // Closes the descriptor, unless it is in use or that is not safe.
  bool try_close();

 private:
  class Use;
  struct Range {
    uint64_t offset;
    uint64_t length;
    LockKind kind;
    bool operator==(const Range&) const = default;
    [[nodiscard]] bool contains(const Range& other) const {
      return offset <= other.offset && other.offset + other.length <= offset + length;
    }
  };
  struct Pinned {
    std::unique_ptr<FilePin> pin;
    std::vector<Range> locks;
  };
  // What the file was like when its descriptor was closed.
  struct Remembered {
    FileInfo info;
    Ownership ownership;
    std::array<uint8_t, 100> header{};
    size_t header_size = 0;
  };
  static constexpr uint32_t kClosed = 1U << 31;

  void set_descriptor(std::unique_ptr<PosixFile> file) DQLITE_REQUIRES(mutex_);
  Status ensure_open() DQLITE_REQUIRES(mutex_);
  bool remember() DQLITE_REQUIRES(mutex_);
  bool close_descriptor() DQLITE_REQUIRES(mutex_);
  // True if the file has no descriptor, and `remembered_` is current as far as its path shows.
  bool is_as_remembered() DQLITE_REQUIRES(mutex_);
  Status unlock_pinned(const Range& range) DQLITE_REQUIRES(mutex_);

  DescriptorCache& cache_;
  const InodeKey key_;
  // The number of calls that use `file_`, plus kClosed. `file_` changes only under `mutex_`, while kClosed is set.
  std::atomic<uint32_t> users_{kClosed};
  std::unique_ptr<PosixFile> file_;
  std::atomic<bool> is_used_{true};
  std::atomic<bool> is_dirty_{false};
  std::atomic<Deadline> idle_since_{};
  Mutex mutex_;  // held over disk calls
  std::string path_ DQLITE_GUARDED_BY(mutex_);
  std::optional<DescriptorCache::OpenFiles::iterator> position_ DQLITE_GUARDED_BY(mutex_);
  std::vector<Range> locks_ DQLITE_GUARDED_BY(mutex_);  // held by `file_`
  std::vector<Pinned> pins_ DQLITE_GUARDED_BY(mutex_);
  Remembered remembered_ DQLITE_GUARDED_BY(mutex_);
};

}  // namespace dqlite::vfs
