// Intercepts the writes of one connection to its WAL, to count them and to give an older SQLite the order of 3.55, in which
// the page of a new frame precedes its header. The connection must have read its database, and must outlive this object.
#pragma once

#include <array>
#include <cstring>
#include <utility>

#include "tests/vfs/fixture.h"
#include "vfs/sqlite/wal_view.h"

namespace dqlite::vfs::test {

class WalWrites : private sqlite3_io_methods {
 public:
  enum class Order { kUnchanged, kPageFirst };

  WalWrites(sqlite3* handle, Order order)
      : delays_headers_(order == Order::kPageFirst && sqlite3_libversion_number() < 3055000) {
    CHECK_EQUAL(SQLITE_OK, sqlite3_file_control(handle, "main", SQLITE_FCNTL_JOURNAL_POINTER, &wal_));
    inner_ = wal_->pMethods;
    sqlite3_io_methods::operator=(*inner_);
    xRead = [](sqlite3_file* file, void* out, int size, sqlite3_int64 offset) {
      of(file).read_offset_ = offset;
      return of(file).inner_->xRead(file, out, size, offset);
    };
    xWrite = [](sqlite3_file* file, const void* data, int size, sqlite3_int64 offset) {
      return of(file).write(data, size, offset);
    };
    wal_->pMethods = this;
  }
  ~WalWrites() { wal_->pMethods = inner_; }
  WalWrites(const WalWrites&) = delete;
  WalWrites& operator=(const WalWrites&) = delete;

  [[nodiscard]] int checksum_rewrites() const { return checksum_rewrites_; }
  // Returns how often a new frame did not follow the previous new frame.
  [[nodiscard]] int reused_frames() const { return reused_frames_; }

 private:
  static constexpr sqlite3_int64 kNone = -1;

  static WalWrites& of(sqlite3_file* file) {
    return *static_cast<WalWrites*>(const_cast<sqlite3_io_methods*>(file->pMethods));
  }

  int write(const void* data, int size, sqlite3_int64 offset) {
    // SQLite reads a frame with its header only to compute a new checksum.
    if (std::exchange(read_offset_, kNone) == offset && size == kFrameHeaderBytes) {
      checksum_rewrites_++;
    } else if (size == kFrameHeaderBytes) {
      if (offset <= std::exchange(header_offset_, offset)) reused_frames_++;
      std::memcpy(header_.data(), data, header_.size());
      holds_header_ = delays_headers_;
      if (holds_header_) return SQLITE_OK;
    }

    const int rc = inner_->xWrite(wal_, data, size, offset);
    if (!std::exchange(holds_header_, false) || rc != SQLITE_OK) return rc;
    return inner_->xWrite(wal_, header_.data(), kFrameHeaderBytes, header_offset_);
  }

  const bool delays_headers_;
  sqlite3_file* wal_ = nullptr;
  const sqlite3_io_methods* inner_ = nullptr;
  std::array<uint8_t, kFrameHeaderBytes> header_{};
  bool holds_header_ = false;
  sqlite3_int64 header_offset_ = kNone;
  sqlite3_int64 read_offset_ = kNone;
  int checksum_rewrites_ = 0;
  int reused_frames_ = 0;
};

}  // namespace dqlite::vfs::test
