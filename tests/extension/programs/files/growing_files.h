// The part of a random program that keeps files open and lets them grow. It also changes them in place, truncates, closes and rotates them.
#pragma once

#include <CppUTest/TestHarness.h>
#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <random>

#include "tests/extension/programs/files/machines.h"

namespace dqlite::launcher::files::test {

class GrowingFiles {
 public:
  static constexpr uint64_t kLargeBytes = 3 * kChunkBytes;

  // Unless the holder reads all files whole, it may miss a change in the middle until the file is closed. So a close then follows at once.
  GrowingFiles(const fs::path& directory, std::mt19937& random, bool are_read_whole)
      : random_(random),
        are_read_whole_(are_read_whole),
        logs_{Log{directory / "log"}, Log{directory / "upload"}} {}

  // Called before each flush.
  void note_barrier() {
    for (Log& log : logs_) log.old_bytes = size_of(log);
  }

  // Makes one step that others can see.
  void change() {
    Log& log = logs_[random_() % logs_.size()];
    if (!log.file.is_open()) return open(log);

    const uint64_t size = size_of(log);
    if (size > 3 * kLargeBytes) return truncate(log, 0);
    if (size < kLargeBytes && random_() % 2 == 0) return write(log, size, 2 * kChunkBytes + random_() % 100);

    // The holder compares only what it has read before. So the other changes leave alone what is newer than the last barrier.
    const bool has_old_content = log.old_bytes > kChunkBytes;
    const unsigned kind = random_() % 24;
    if (kind == 0 && has_old_content && !log.appends) return write(log, random_() % 1000, kChangedBytes);
    if (kind == 1 && has_old_content && !log.appends) return change_middle(log);
    if (kind == 2 && has_old_content)
      return truncate(log, log.old_bytes - kChangedBytes - random_() % (kChunkBytes / 2));
    if (kind == 3) return truncate(log, 0);
    if (kind == 4) return rotate(log);
    if (kind == 5) return open(log);
    if (kind == 6) return (void)::fchmod(log.file.get(), 0600 | (random_() & 066));
    if (kind == 7) return write(log, size, kChunkBytes - size % kChunkBytes);
    write(log, size, 1 + random_() % (kind % 4 == 0 ? kChunkBytes : 100));
  }

 private:
  static constexpr size_t kChangedBytes = 16;

  struct Log {
    fs::path path;
    Descriptor file{};
    bool appends = false;
    uint64_t old_bytes = 0;  // its smallest size since the last barrier
  };

  static uint64_t size_of(const Log& log) {
    FileInfo info{};
    return ::fstat(log.file.get(), &info) == 0 ? static_cast<uint64_t>(info.st_size) : 0;
  }

  void open(Log& log) {
    log.appends = random_() % 2 == 0;
    log.file = Descriptor(
        ::open(log.path.c_str(), O_WRONLY | O_CREAT | O_CLOEXEC | (log.appends ? O_APPEND : 0), 0600));
    log.old_bytes = 0;
    CHECK(log.file.is_open());
  }

  void write(const Log& log, uint64_t offset, size_t size) {
    // A period that does not divide the size of a chunk makes all chunks differ.
    std::string bytes(size, 0);
    constexpr size_t kPeriod = 251;
    for (size_t at = 0; at < std::min(size, kPeriod); at++) bytes[at] = static_cast<char>(random_());
    for (size_t at = kPeriod; at < size; at += kPeriod) bytes.copy(&bytes[at], std::min(kPeriod, size - at));
    LONGS_EQUAL(size, ::pwrite(log.file.get(), bytes.data(), size, static_cast<off_t>(offset)));
  }

  void change_middle(Log& log) {
    write(log, random_() % (log.old_bytes - kChangedBytes), kChangedBytes);
    if (!are_read_whole_) log.file = Descriptor();
  }

  static void truncate(Log& log, uint64_t size) {
    CHECK(::ftruncate(log.file.get(), static_cast<off_t>(size)) == 0);
    log.old_bytes = size;
  }

  // The writer continues in the renamed file until it opens the name again. A second rotation meanwhile finds no file.
  static void rotate(const Log& log) {
    std::error_code ignored;
    fs::rename(log.path, log.path.parent_path() / "rotated", ignored);
  }

  std::mt19937& random_;
  const bool are_read_whole_;
  std::array<Log, 2> logs_;
};

}  // namespace dqlite::launcher::files::test
