// Limits how many deferred writers of one database are under way on a machine, after their writes have been refused.
//
// A deferred writer is under way from its first write to its end. The more of them wait for the write lock, the older
// their snapshots become, and the more of them are refused. So a transaction of a kind that mostly reads waits before its
// snapshot while the limit is reached (vfs/sqlite/lock_client.h). Refusals lower the limit, and other writes raise it.
// With few refusals there is no limit.
//
// The limit decides only who waits. Each writer has an entry that expires, so a writer that is killed or suspended does not
// keep the limit closed.
//
// Any thread; no locks and no clock. The guests of a node have one in shared memory, so its layout is a format, and all
// zeros are its initial state.
#pragma once

#include <array>
#include <atomic>
#include <cstddef>
#include <cstdint>
#include <optional>

#include "vfs/lock/lock_timings.h"

namespace dqlite::vfs {

class WriterLimit {
 public:
  struct Ticket {
    size_t entry = 0;
    Deadline since;
  };

  // Notes whether the write of a transaction that has read without the lock was refused.
  void record(bool was_refused);
  // Returns nothing if there is no limit.
  [[nodiscard]] std::optional<size_t> most_writers() const;
  [[nodiscard]] bool is_reached(Deadline now, const LockTimings& timings) const;

  // Counts a writer. Returns nothing if there is no limit, or if it is exceeded so far that no entry is free.
  std::optional<Ticket> enter(Deadline now, const LockTimings& timings);
  // Has no effect if another writer has taken the expired entry, or if the ticket is from the memory of an earlier host.
  void leave(const Ticket& ticket);

  // The word on which SharedMemory::wait waits until a writer leaves.
  [[nodiscard]] std::atomic<uint32_t>& is_awaited() { return is_awaited_; }

 private:
  std::atomic<uint32_t> is_awaited_{0};
  std::atomic<uint32_t> penalty_{0};
  std::array<std::atomic<Deadline>, 32> entries_{};  // when each writer entered; zero if the entry is free
};

}  // namespace dqlite::vfs
