// The wal-index of one connection: SQLite's shared memory in WAL mode, shared with nobody.
//
// SQLite reads it exactly as it would read a `-shm` file (format version 3007000, sqlite.org/walformat.html
// section 2). So the VFS alone decides which frames a connection sees, and when. The frame numbers are the
// connection's own, too. Used on the connection's thread only.
#pragma once

#include <cstdint>
#include <memory>
#include <vector>

namespace dqlite::vfs {

// The header of the wal-index: 48 bytes that stand twice at the start of the first region, in native byte
// order.
struct WalIndexHeader {
  uint32_t version = 3007000;
  uint32_t unused = 0;
  uint32_t change = 0;  // another number whenever the content changes
  uint8_t is_init = 1;
  uint8_t big_endian_checksum = 0;
  uint16_t page_size = 0;  // 1 stands for 65536
  uint32_t max_frame = 0;
  uint32_t page_count = 0;
  uint32_t frame_checksum[2] = {0, 0};
  uint32_t salt[2] = {0, 0};
  uint32_t checksum[2] = {0, 0};
};
static_assert(sizeof(WalIndexHeader) == 48);

class WalIndex {
 public:
  static constexpr size_t kRegionBytes = 32768;

  // The memory of region `number`, allocated and zeroed when it is first asked for. Stays where it is until
  // `release`.
  void* region(size_t number);
  [[nodiscard]] size_t region_count() const { return regions_.size(); }

  // Forgets every frame, and zeroes all regions. The header is gone as well until the next `show`.
  void clear();

  // Adds a frame after the newest one. `number` is the frame's, from 1.
  void append(uint32_t number, uint32_t page_number);
  // Forgets all frames after `last`, also those that SQLite itself added.
  void cut(uint32_t last);
  // Page number of a frame; 0 if the frame was not added.
  [[nodiscard]] uint32_t page_number(uint32_t number) const;

  // Makes `header` what SQLite reads next. Its checksum is computed here.
  void show(WalIndexHeader header);
  // The present header, as it was shown, or as SQLite wrote it at its commit.
  [[nodiscard]] WalIndexHeader header() const;

  // Marks the frames up to `number` as being in the database file (nBackfill).
  void set_backfill(uint32_t number);

  void release();  // frees all regions (xShmUnmap)

 private:
  std::vector<std::unique_ptr<uint8_t[]>> regions_;
};

}  // namespace dqlite::vfs
