// The file system (codec/base/io/file_system.h), as the Raft log uses it.
//
// Codes: kFull (no space, quota, permission or descriptors: somebody can fix that while the node runs), kNotFound (also
// from `remove`), kRefused (a file to be created exists), otherwise kIo.
#pragma once

#include <cstdint>
#include <memory>
#include <string>

#include "codec/base/io/file_system.h"
#include "codec/bytes.h"

namespace dqlite::raft {

// `sync` calls fdatasync. It also fails if somebody unlinked the file, because what is written to it then is lost.
class File : public base::File {
 public:
  // Writes and syncs, in the fastest way there is. The file must have only zeros from `offset` on. Used by
  // one thread at a time.
  virtual Status append_synced(uint64_t offset, ByteView bytes) {
    DQLITE_TRY(write(offset, bytes));
    return sync();
  }
  // Tells that no `append_synced` follows, so that what it needs can be freed.
  virtual void end_appends() {}
};

class Disk : public base::FileSystem {
 public:
  // `create`: the file must not exist. Every descriptor is close-on-exec.
  virtual Result<std::unique_ptr<File>> open(const std::string& path, bool create) = 0;

  Result<std::shared_ptr<base::File>> open_existing(const std::string& path) final {
    DQLITE_TRY_VALUE(std::shared_ptr<base::File> file, open(path, false));
    return file;
  }
  Result<std::shared_ptr<base::File>> create_empty(const std::string& path) final {
    DQLITE_TRY_VALUE(const bool is_left_over, exists(path));
    if (is_left_over) DQLITE_TRY(remove(path));
    DQLITE_TRY_VALUE(std::shared_ptr<base::File> file, open(path, true));
    return file;
  }
};

// The operating system's disk: one instance for the process, without state.
Disk& posix_disk();
// In a forked child: closes every file that the process has open through `posix_disk` [B6]. Takes no lock.
void close_posix_files_after_fork();

}  // namespace dqlite::raft
