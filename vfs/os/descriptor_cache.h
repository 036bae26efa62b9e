// The database files of this process, and the bounded number of descriptors that they share (virtual_file.h).
//
// Files may use a quarter of RLIMIT_NOFILE, and 1024 descriptors at most. Beyond that, and after a few seconds without
// use, a file loses its descriptor. In a process with at most kFewFiles files, each keeps it while it has an owner.
//
// Closing any descriptor of a file drops the POSIX locks that the application's own SQLite holds on it [V-C6]. So a
// descriptor is closed only while an open-file-description lock excludes all other locks, and the close itself
// releases that lock. If somebody holds a lock, the descriptor stays open, and the close is retried later.
//
// Any thread. `mutex_` is acquired after that of a file, and no system call is made under it.
#pragma once

#include <cstdint>
#include <functional>
#include <list>
#include <map>
#include <memory>
#include <string>
#include <utility>

#include "codec/base/clock.h"
#include "codec/base/threads/mutex.h"
#include "vfs/os/posix_file.h"

namespace dqlite::vfs {

class VirtualFile;

using InodeKey = std::pair<uint64_t, uint64_t>;  // device, inode
inline InodeKey key_of(const FileInfo& info) {
  return {info.device, info.inode};
}

class DescriptorCache {
 public:
  static constexpr size_t kFewFiles = 8;
  static constexpr std::chrono::seconds kIdleTime{2};

  static DescriptorCache& of_process();
  // Called in a forked child, which needs descriptors of its own, for locks of its own.
  static void abandon_after_fork();

  // Returns the same object for the same inode. `open_path` returns a descriptor, or -1 with errno.
  Result<std::shared_ptr<DataFile>> open(const std::string& path, const std::function<int()>& open_path);
  // Called after a file was renamed to `path`.
  void note_name(const std::string& path);
  // Closes the descriptors that were not used between an earlier call, at least kIdleTime ago, and this one.
  void close_idle(Deadline now);

 private:
  friend class VirtualFile;
  using OpenFiles = std::list<std::weak_ptr<VirtualFile>>;

  // Locks all bytes but those that nodes keep locked. If that succeeds, no connection has a lock or can get one.
  static bool exclude_other_locks(int descriptor);
  // Moves a new descriptor to a high number if that is safe, because a move closes it too. Returns its number, or -1 with errno.
  static int raise_if_unlocked(int descriptor);

  std::shared_ptr<VirtualFile> find(const InodeKey& key);
  // Returns kNotFound if `path` does not lead to that inode any more.
  Result<std::unique_ptr<PosixFile>> reopen(const std::string& path, const InodeKey& key);
  Result<std::unique_ptr<PosixFile>> open_descriptor(const std::string& path,
                                                     const std::function<int()>& open_path, InodeKey& key);
  // Closes a descriptor as soon as that is safe.
  void discard(const InodeKey& key, std::unique_ptr<PosixFile> file) noexcept;
  void retry_closes();
  void make_room();
  // Returns the file that was examined least recently, and moves it to the end of the list. May be null.
  std::shared_ptr<VirtualFile> next_open();
  // Returns how many descriptors are candidates for a close.
  size_t closable_count();
  OpenFiles::iterator note_opened(const std::shared_ptr<VirtualFile>& file);
  void note_closed(OpenFiles::iterator position);
  void forget(const InodeKey& key, bool only_if_expired);
  [[nodiscard]] bool is_the_parents() const;

  Mutex mutex_;
  std::map<InodeKey, std::weak_ptr<VirtualFile>> files_ DQLITE_GUARDED_BY(mutex_);
  OpenFiles open_ DQLITE_GUARDED_BY(mutex_);  // the files that have a descriptor
  // Descriptors without an owner that could not be closed yet. The next open of the inode uses them.
  std::multimap<InodeKey, std::unique_ptr<PosixFile>> unclosed_ DQLITE_GUARDED_BY(mutex_);
};

}  // namespace dqlite::vfs
