// The operating system's files, as the log needs them. Tests inject faults here.
//
// Everything in raft/log opens, reads, writes, syncs, renames and unlinks files through this interface.
// `PosixDisk` is the real disk; a test's disk keeps unsynced bytes apart and drops, tears or damages them.
// Calls block, and may come from any thread. On one file, reads may run in parallel with each other and with
// one write or sync. Codes: kFull (no space, quota, permission or descriptors: somebody can fix that while
// the node runs), kNotFound, kRefused (a file to be created exists), otherwise kIo.
#pragma once

#include <cstdint>
#include <memory>
#include <span>
#include <string>
#include <vector>

#include "codec/base/status.h"
#include "codec/bytes.h"

namespace dqlite::raft {

class File {
 public:
  virtual ~File() = default;
  // Reads `out.size()` bytes, or fewer at the end of the file, and returns how many.
  virtual Result<size_t> read(uint64_t offset, std::span<uint8_t> out) = 0;
  // Writes all of `bytes` or fails. The file may grow.
  virtual Status write(uint64_t offset, ByteView bytes) = 0;
  // Calls fdatasync. A failure is kIo and final for the node: a sync is never retried. It also fails if
  // somebody unlinked the file, since what is written to it then is lost.
  virtual Status sync() = 0;
  // Writes and syncs, in the fastest way there is. The file must have only zeros from `offset` on. Used by
  // one thread at a time.
  virtual Status append_synced(uint64_t offset, ByteView bytes) {
    Status written = write(offset, bytes);
    return written ? sync() : written;
  }
  // Tells that no `append_synced` follows, so that what it needs can be freed.
  virtual void end_appends() {}
  virtual Status truncate(uint64_t size) = 0;
  virtual Result<uint64_t> size() = 0;
};

class Disk {
 public:
  virtual ~Disk() = default;
  // `create`: the file must not exist. Every descriptor is close-on-exec.
  virtual Result<std::unique_ptr<File>> open(const std::string& path, bool create) = 0;
  virtual Status make_directory(const std::string& path) = 0;  // ok if it exists
  virtual Result<std::vector<std::string>> list(const std::string& directory) = 0;
  virtual Status rename(const std::string& from, const std::string& to) = 0;
  // `second_name` must not exist.
  virtual Status link(const std::string& path, const std::string& second_name) = 0;
  virtual Status remove(const std::string& path) = 0;
  virtual Status sync_directory(const std::string& path) = 0;
  virtual Result<bool> exists(const std::string& path) = 0;
  // Returns how much this process may still take of the file system that `path` is on; a quota may allow
  // less.
  virtual Result<uint64_t> free_bytes(const std::string& path) = 0;
};

// The operating system's disk: one instance for the process, without state.
Disk& posix_disk();
// In a forked child: closes every file that the process has open through `posix_disk` [B6]. Takes no lock.
void close_posix_files_after_fork();

}  // namespace dqlite::raft
