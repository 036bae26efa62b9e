// The memory in which a host shows one database to its guests. A change here is a new protocol version
// (codec/sharing.h), unless it gives unused bytes a meaning for which zero is harmless.
//
// Nobody waits for anybody, so either side may be stopped or killed at any instruction. Three rules hold:
//
// 1. A guest writes its slot, and then checks that the state is still the newest. The host publishes a state,
//    and then reads the slots. So one of the two sees the other [G3].
// 2. The host says what it is about to overwrite or free (`high_water`, `discards`), and then does. A guest
//    copies first, and then checks [G4, G5].
// 3. A page of the file counts if it has the hash that is noted here, and no checkpoint after the guest's
//    version has written it [G6, G7, G56].
//
// What fails a check is asked for by message: the host keeps for a slot all that it keeps for a reader of its
// own. The memory outlives the host, and stays true.
#pragma once

#include <algorithm>
#include <array>
#include <atomic>
#include <cstdint>

#include "vfs/lock/write_predictor.h"
#include "vfs/lock/writer_limit.h"
#include "vfs/pages/memory_wal.h"

namespace dqlite::vfs {

struct PublishedState {
  uint64_t number = 0;  // from 1
  uint64_t discards = 0;
  CommitMark newest;
  CommitMark tip;
  uint64_t backfill = 0;
  uint64_t file_version = 0;
  uint64_t database = 0;
  uint32_t page_size = 0;
  uint32_t file_page_count = 0;
  bool is_served = false;
  bool is_schema_proposed = false;
  bool is_page1_proposed = false;
};

struct PublishedFilePage {
  std::atomic<uint64_t> written_at;  // sequence of the checkpoint; changes before the hash
  std::atomic<uint64_t> hash;
};

// All zeros at first. Memory is taken only where it is written.
struct Published {
  static constexpr size_t kStates = 64;
  static constexpr size_t kFrames = 1 << 16;
  static constexpr size_t kFrameBytes = 32 << 20;
  static constexpr size_t kWritableBytes = 64 << 10;  // whole pages of memory on every machine

  // The part before `content`, in whole pages of memory. It is all that a side needs which lacks address
  // space: it shows or reads no content and no PublishedFilePage, and pages travel by message.
  static constexpr size_t kHeadBytes = 448 << 10;

  // What guests write, too. The rest is read-only for them.
  struct Writable {
    std::atomic<uint32_t> is_awaited;  // for SharedMemory::wait: commits and discards
    alignas(64) WritePredictor write_predictor;
    WriterLimit writer_limit;
  };
  Writable writable;
  std::array<uint8_t, kWritableBytes - sizeof(Writable)> unused;

  std::atomic<uint64_t> number;  // of the newest state
  std::atomic<uint64_t> discards;
  // The rings count as overwritten up to this sequence. It is the highest sequence ever, or higher if the host has
  // freed content. It never decreases.
  std::atomic<uint64_t> high_water;
  std::atomic<uint64_t> is_retired;  // nothing more is published here
  std::atomic<uint64_t> own_until;   // the last frame that a thread of the host has proposed
  std::atomic<bool> takes_release;   // always true, and unused; keeps the positions of the next fields
  std::atomic<bool> is_dropped;      // set before the state that is not served
  std::atomic<bool> is_cheap;  // the host can afford that guests keep their mappings without a connection
  std::atomic<bool> has_long_queue;  // of writers, at the time of the newest state
  // Rings, by the number of a state, of a discard, and by sequence.
  alignas(64) std::array<PublishedState, kStates> states;
  std::array<std::atomic<uint64_t>, kStates> last_kept;  // the last frame that a discard left
  std::array<std::atomic<uint32_t>, kFrames> page_numbers;
  std::array<std::atomic<bool>, kFrames> has_content;
  alignas(4096) std::array<uint8_t, kFrameBytes> content;
  // A PublishedFilePage for each page number follows, as far as the memory reaches.

  // The last frame that is still what it was after `seen` discards, when `committed` was committed.
  [[nodiscard]] uint64_t valid_until(uint64_t seen, uint64_t committed) const {
    uint64_t valid = UINT64_MAX;
    for (uint64_t next = seen + 1; next <= discards; next++) {
      valid = std::min(valid, last_kept[next % kStates].load());
      if (discards - seen >= kStates - 1) return committed;
    }
    return valid;
  }
  [[nodiscard]] static size_t ring_pages(uint32_t page_size) { return kFrameBytes / page_size; }
  [[nodiscard]] uint8_t* ring_page(uint64_t sequence, uint32_t page_size) {
    return content.data() + sequence % ring_pages(page_size) * page_size;
  }
};

// What one connection of a guest holds: see ReadSnapshot.
struct alignas(64) ReaderSlot {
  std::atomic<bool> active;
  std::atomic<bool> writes;
  std::atomic<uint64_t> discards;
  std::atomic<uint64_t> committed;
  std::atomic<uint64_t> backfill;
  std::atomic<uint64_t> sequence;
  std::atomic<uint64_t> file_version;
};

// A second piece of memory, for each guest, which it alone writes.
struct ReaderSlots {
  static constexpr uint32_t kSlots = 8192;
  std::atomic<uint32_t> used;  // slots from here on never were
  std::array<ReaderSlot, kSlots> slots;
};

static_assert(sizeof(Published) - Published::kFrameBytes <= Published::kHeadBytes);
static_assert(sizeof(PublishedState) == 168 && sizeof(WritePredictor) == 16 << 10, "the layout has changed");
static_assert(sizeof(WriterLimit) == 264, "the layout has changed");
static_assert(std::atomic<Deadline>::is_always_lock_free, "a lock would not exclude other processes");

}  // namespace dqlite::vfs
