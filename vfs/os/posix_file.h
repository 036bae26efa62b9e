// One descriptor as a DataFile: pread, pwrite, fsync, and open-file-description locks. The descriptor is closed with the
// object, and in a forked child. Private to vfs/os.
#pragma once

#include <sys/stat.h>

#include <atomic>
#include <memory>
#include <optional>
#include <string>

#include "codec/base/io/descriptor_table.h"
#include "codec/base/io/descriptors.h"
#include "codec/base/io/file_access.h"
#include "vfs/os/files.h"

namespace dqlite::vfs {

Status failed_call(const char* call, const std::string& path, int error);
Status failed_open(const std::string& path, int error);
Status refused_in_child(const std::string& path);
FileInfo info_from(const struct stat& info);

// What a file passes on to its journal, and to a file that replaces it.
struct Ownership {
  mode_t mode = 0;
  base::Writers writers;
  bool operator==(const Ownership&) const = default;
};
std::optional<Ownership> ownership_at(const std::string& path);
Status give_owner(const Ownership& from, int descriptor, const std::string& path);
Status give_owner(const Ownership& from, const std::string& path);

class PosixFile final : public DataFile {
 public:
  // `is_database`: the file may be unlinked while it is open, and vfs/file/database_file_path.cc restores
  // its name.
  PosixFile(std::string path, int descriptor, bool is_database = false);
  ~PosixFile() override;
  PosixFile(const PosixFile&) = delete;
  PosixFile& operator=(const PosixFile&) = delete;
  static void close_all_after_fork();

  Result<size_t> read(uint64_t offset, std::span<uint8_t> out) override;
  Status write(uint64_t offset, ByteView bytes) override;
  Status truncate(uint64_t size) override;
  Status sync() override;
  void begin_write_back() override;
  Result<FileInfo> info() override;
  Extent next_data(uint64_t offset) override;
  void forget_cached() override;
  bool is_open_elsewhere() override;
  Status lock(uint64_t offset, uint64_t length, LockKind kind) override;
  Status copy_owner_to(const std::string& path) override;
  void mark_unfinished(bool is_unfinished) override;

  Result<Ownership> ownership();
  // Called after a rename of a database file, before anybody reads it under its new name.
  void moved_to(const std::string& path) { path_ = path; }
  // Negative in a forked child, and once it is known that the program has closed it.
  [[nodiscard]] int descriptor() const { return base::readable_descriptor(slot_.descriptor()); }
  // Checks that first. For every call that changes the file or its locks.
  [[nodiscard]] int checked_descriptor() const { return base::writable_descriptor(slot_.descriptor()); }

 private:
  Status failure(const char* call);
  Status failure_at(const char* call, uint64_t offset, int error);
  std::string holder(uint64_t offset, uint64_t length, LockKind kind);

  std::string path_;
  const bool is_database_;
  base::Descriptors::Slot& slot_;
  std::atomic<int> sync_error_{0};
};

}  // namespace dqlite::vfs
