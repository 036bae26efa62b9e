// The checksums by which machines compare their plain database files. Each is kept until its file changes.
//
// A file that cannot be read counts as different from all others, so that a user decides. Any thread.
#pragma once

#include <map>
#include <string>

#include "codec/base/threads/worker.h"
#include "vfs/os/files.h"

namespace dqlite::extension {

class FileChecksums {
 public:
  // Returns 0 unless `compute` has seen the present version of the file.
  [[nodiscard]] uint64_t known(const std::string& path);
  // Completes an interrupted write, and reads the whole file. Returns true if that has added a checksum.
  bool compute(const std::string& path, bool may_call_sqlite, const Cancel& is_cancelled);

 private:
  struct FileVersion {
    vfs::FileInfo file{};
    vfs::FileInfo wal{};
    bool operator==(const FileVersion&) const = default;
  };
  struct Checksum {
    FileVersion version;
    uint64_t value = 0;
  };

  static FileVersion version_of(const std::string& path);

  Mutex mutex_;
  std::map<std::string, Checksum> checksums_ DQLITE_GUARDED_BY(mutex_);  // by path
};

}  // namespace dqlite::extension
