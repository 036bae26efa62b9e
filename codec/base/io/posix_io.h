// Reads and writes of descriptors, and what their errors mean: one rule for the log and for the databases.
//
// Reads and writes continue after EINTR and after a partial transfer. A sync must not be retried: the kernel
// reports a failed write-back of pages once and marks them clean, and with EINTR it may have done so, too. A
// second sync would then call bytes durable that are nowhere (Rebello et al., "Can Applications Recover from
// fsync Failures?", 2020). Local file systems never return EINTR there.
//
// Any thread may call these functions.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <span>
#include <string>
#include <vector>

#include "codec/base/status.h"

namespace dqlite::base {

// The result of a read or write: `error` is 0, or the errno that ended it after `bytes` bytes.
struct Transferred {
  size_t bytes = 0;
  int error = 0;
};

// Returns fewer bytes than `out` has if the file ends there.
Transferred read_at(int descriptor, uint64_t offset, std::span<uint8_t> out);
// Ends with EIO if a write makes no progress.
Transferred write_at(int descriptor, uint64_t offset, std::span<const uint8_t> bytes);

// Returns the names in a directory except "." and "..", in no order. `error`: an errno, or 0.
std::vector<std::string> names_in(const std::string& directory, int& error);
// For callers to which an unreadable directory counts as empty.
inline std::vector<std::string> names_in(const std::string& directory) {
  int ignored = 0;
  return names_in(directory, ignored);
}

// Finds how much this process may still take of the file system that `path` is on; a quota may allow less.
// That is a huge number if the file system reports no size, as ramfs and many FUSE file systems do. Returns 0, or -1 with errno.
int free_bytes(const std::string& path, uint64_t& bytes);

// Translates an errno: kNotFound; kFull for space, quota and descriptors; kRefused for permissions and for
// names that cannot be; otherwise kIo.
Code code_of(int error);

}  // namespace dqlite::base
