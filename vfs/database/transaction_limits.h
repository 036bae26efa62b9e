// Limits for transactions that are too large for memory or for one entry of the log. Set before
// the first connection; only tests change them.
#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>

#include "codec/base/system/memory_budget.h"

namespace dqlite::vfs {

struct TransactionLimits {
  size_t memory_bytes =
      base::memory_share(16 << 20);  // for the frames of one transaction; more go to a spill file
  // Size of a fragment. A transaction that takes more in the log goes there in several. They are small
  // because entries of other databases go between them, and a heartbeat waits behind them.
  size_t fragment_bytes = 1 << 20;
  size_t fragments_in_flight = 4;                 // fragments that are proposed and not applied here yet
  std::chrono::milliseconds space_interval{100};  // how often a full disk is tried again
  // How long a checkpoint waits for readers that need many old pages, before it keeps these on the disk.
  std::chrono::milliseconds reader_timeout{10000};
  // How long checkpoints wait for a program that has the file open for reading, and how much the Raft log may grow meanwhile.
  std::chrono::milliseconds copy_timeout = std::chrono::minutes(10);
  uint64_t copy_log_bytes = 256'000'000;
};

}  // namespace dqlite::vfs
