// Asks the kernel whether a file is open elsewhere, by taking a lease and giving it back. Any thread.
#pragma once

#include <cstdint>

namespace dqlite::base {

enum class FileUse : uint8_t {
  kUnused,
  kInUse,
  kUnsupported,  // the file system has no leases
  kRefused,      // this process neither owns the file nor can act as its owner
};

// Counts each other open of the file, also by this process.
FileUse other_opens_of(int descriptor);
// Counts each open for writing, so `descriptor` must be read-only.
FileUse writing_opens_of(int descriptor);

}  // namespace dqlite::base
