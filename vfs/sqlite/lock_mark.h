// Shows the host that a process of its machine still has a claim to a lock (lock_claim.h), or waits for one (exclusive_mode.h).
//
// A mark is a read lock on one byte of the file `dqlite-node/life`. The kernel removes it when its process ends, whichever process is the
// host. A forked child does not keep it. Any thread.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "codec/base/status.h"
#include "vfs/link/held_descriptor.h"

namespace dqlite::vfs {

class LockMark {
 public:
  // The mark of a process that waits for an exclusive database. No claim has this number.
  static constexpr uint64_t kExclusiveWaiter = 0;

  // Returns nothing if the system cannot tell. `directory` is that of the databases.
  static std::optional<bool> is_set(const std::string& directory, uint64_t number);

  LockMark() = default;
  ~LockMark();
  LockMark(const LockMark&) = delete;
  LockMark& operator=(const LockMark&) = delete;

  // Sets the mark for the life of this object. Has no effect after it has succeeded once.
  Status set(const std::string& directory, uint64_t number);

 private:
  std::optional<HeldDescriptor> file_;
};

}  // namespace dqlite::vfs
