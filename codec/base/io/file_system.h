// The operations on files that the Raft log and the databases have in common. Tests inject faults behind this
// interface, and cut the power (tests/lib/fault_file_system.h).
//
// raft/log/disk.h and vfs/os/files.h extend it with their ways to open a file, and define the codes of failures. Calls
// block, and may come from any thread. Reads of a file may run in parallel with each other and with one write or sync.
#pragma once

#include <cstdint>
#include <memory>
#include <span>
#include <string>
#include <vector>

#include "codec/base/status.h"

namespace dqlite::base {

class File {
 public:
  virtual ~File() = default;
  // Reads `out.size()` bytes, or fewer at the end of the file, and returns how many.
  virtual Result<size_t> read(uint64_t offset, std::span<uint8_t> out) = 0;
  // Writes all of `bytes` or fails. The file may grow.
  virtual Status write(uint64_t offset, std::span<const uint8_t> bytes) = 0;
  virtual Status truncate(uint64_t size) = 0;
  // Makes the content and the size durable, but not the name. A failure is final, because the kernel may have dropped
  // the pages (posix_io.h).
  virtual Status sync() = 0;
  virtual Result<uint64_t> size() = 0;
};

class FileSystem {
 public:
  virtual ~FileSystem() = default;
  virtual Result<std::shared_ptr<File>> open_existing(const std::string& path) = 0;
  // Creates a file, and discards the content of an earlier one with that name.
  virtual Result<std::shared_ptr<File>> create_empty(const std::string& path) = 0;
  virtual Result<bool> exists(const std::string& path) = 0;
  virtual Result<std::vector<std::string>> list(const std::string& directory) = 0;
  // Returns how much more this process may store on the file system of `path`; a quota may allow less.
  virtual Result<uint64_t> free_bytes(const std::string& path) = 0;

  // A change of a name is durable only after `sync_directory`.
  virtual Status make_directory(const std::string& path) = 0;  // ok if it exists
  virtual Status rename(const std::string& from, const std::string& to) = 0;
  // Gives a file a second name. Fails if `to` exists, or if the file system has no hard links.
  virtual Status link(const std::string& from, const std::string& to) = 0;
  virtual Status remove(const std::string& path) = 0;
  virtual Status sync_directory(const std::string& path) = 0;
};

// Returns kCorrupt for a file that is larger than `most_bytes`.
Result<std::vector<uint8_t>> read_whole_file(FileSystem& files, const std::string& path,
                                             uint64_t most_bytes = 64 << 20);
// Creates or overwrites a file, and syncs it. A crash may leave any part of `bytes`.
Status write_whole_file(FileSystem& files, const std::string& path, std::span<const uint8_t> bytes);
// Replaces `<directory>/<name>` atomically and durably. The bytes are first written to `unfinished_name`, which is
// `<name>.new` by default.
Status replace_file(FileSystem& files, const std::string& directory, const std::string& name,
                    std::span<const uint8_t> bytes, const std::string& unfinished_name = "");

}  // namespace dqlite::base
