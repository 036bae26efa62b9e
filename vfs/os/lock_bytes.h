// The bytes of a database file that SQLite locks (os_unix.c, "Locking"). vfs/file/file_lock.h describes their use.
#pragma once

#include <cstdint>

namespace dqlite::vfs {

constexpr uint64_t kPendingByte = 0x40000000;
constexpr uint64_t kReservedByte = kPendingByte + 1;
constexpr uint64_t kSharedFirst = kPendingByte + 2;
constexpr uint64_t kSharedSize = 510;
// The last of these bytes is read-locked by guests, and left out by the node: it keeps stock writers away
// while there is no host [G26, G27].
constexpr uint64_t kGuestByte = kSharedFirst + kSharedSize - 1;

}  // namespace dqlite::vfs
