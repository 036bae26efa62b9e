// SQLite's lock on one database file, taken so that stock SQLite respects it (os_unix.c, "Locking").
//
//   0x40000000               PENDING    a writer waits: no new reader
//   0x40000001               RESERVED   one process means to write, readers continue; a -journal is not hot
//   0x40000002..0x400001ff   SHARED     read-locked by each reader; write-locked, with PENDING: EXCLUSIVE
//
// A node holds RESERVED as long as it has the file open, and EXCLUSIVE while it copies pages. Before
// EXCLUSIVE it takes PENDING, so that new readers cannot keep it out for ever, and waits for those that are
// there [V-C7]. The kernel does not tell when another process releases a lock, so this wait polls, until the
// caller's deadline.
//
// Used by DatabaseFile, from one thread at a time. A failed call leaves the lock as it was.
#pragma once

#include <chrono>
#include <cstdint>
#include <memory>

#include "codec/base/clock.h"
#include "codec/base/status.h"
#include "vfs/os/files.h"

namespace dqlite::vfs {

// Number of the page with the lock bytes. SQLite stores nothing there, and it counts as zeros.
constexpr uint32_t lock_byte_page(uint32_t page_size) {
  return static_cast<uint32_t>(kPendingByte / page_size) + 1;
}

class FileLock {
 public:
  explicit FileLock(std::shared_ptr<DataFile> file) : file_(std::move(file)) {}
  FileLock(const FileLock&) = delete;
  FileLock& operator=(const FileLock&) = delete;
  ~FileLock();  // releases all locks

  // kBusy at the deadline: another program is about to write.
  Status take_reserved(Deadline deadline);
  // Called with RESERVED held, which stays in any case. kBusy at the deadline: another program still reads.
  Status take_exclusive(Deadline deadline);
  Status back_to_reserved();

 private:
  Status take(uint64_t offset, uint64_t length, Deadline deadline);

  std::shared_ptr<DataFile> file_;
};

}  // namespace dqlite::vfs
