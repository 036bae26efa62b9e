// A memory WAL with its readers, for tests that need no file.
#pragma once

#include <CppUTest/TestHarness.h>

#include "vfs/database/reader_set.h"

namespace dqlite::vfs::test {

// The file holds entry 1 and frame 1. Each later entry has one frame, whose sequence equals its index.
struct WalFixture : Utest {
  WalFixture() { wal.reset({.sequence = 1, .index = 1, .term = 1, .page_count = 9}); }

  // Changes page 2. With a `proposal`, the change is not committed.
  CommitMark append(size_t page_bytes = 512, uint64_t proposal = 0) {
    const uint64_t index = proposal == 0 ? wal.newest().index + 1 : CommitMark::kProposed;
    wal.append({PageImage(2, std::make_shared<const Bytes>(page_bytes))},
               {.index = index, .term = 1, .page_count = 9, .proposal = proposal});
    readers->state_changed();
    return wal.tip();
  }
  void begin_read() {
    readers->add(reader);
    readers->hold(reader, wal.tip());
  }

  Checks checks;
  MemoryWal wal{checks};
  const std::unique_ptr<ReaderSet> readers = std::make_unique<ReaderSet>(wal, checks);  // needs its alignment
  ReadSnapshot reader;
};

}  // namespace dqlite::vfs::test
