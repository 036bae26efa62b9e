// Tells a checkpoint whether a program has the database file open for reading, and makes the opens of further programs wait
// as long as this object exists (codec/base/io/copy_locks.h). Such a descriptor is called a copy here.
//
// Used by one thread at a time. If the file cannot be locked, no copy is found.
#pragma once

#include <memory>

#include "codec/base/clock.h"
#include "vfs/os/files.h"

namespace dqlite::vfs {

class CopyGuard {
 public:
  // `file` may be null.
  explicit CopyGuard(std::shared_ptr<DataFile> file);
  ~CopyGuard();
  CopyGuard(const CopyGuard&) = delete;
  CopyGuard& operator=(const CopyGuard&) = delete;

  // True if a descriptor that was opened at or after `from`, and before `until`, is still open.
  [[nodiscard]] bool has_copy(Deadline from, Deadline until = Deadline::max()) const;

 private:
  const std::shared_ptr<DataFile> file_;
};

}  // namespace dqlite::vfs
