// Owns a file descriptor, and closes it. Also locks ranges of its file. One thread.
#pragma once

#include <fcntl.h>
#include <unistd.h>

#include <cstdint>
#include <utility>

namespace dqlite::launcher {

class Descriptor {
 public:
  explicit Descriptor(int number = -1) : number_(number) {}
  ~Descriptor() {
    if (is_open()) ::close(number_);
  }
  Descriptor(Descriptor&& other) noexcept : number_(std::exchange(other.number_, -1)) {}
  Descriptor& operator=(Descriptor&& other) noexcept {
    std::swap(number_, other.number_);
    return *this;
  }

  [[nodiscard]] int get() const { return number_; }
  [[nodiscard]] bool is_open() const { return number_ >= 0; }

 private:
  int number_;
};

// `type` is F_RDLCK, F_WRLCK or F_UNLCK. A `length` of 0 stands for all later bytes.
inline struct flock range_lock(int16_t type, uint64_t start, uint64_t length) {
  struct flock lock {};
  lock.l_type = type;
  lock.l_start = static_cast<off_t>(start);
  lock.l_len = static_cast<off_t>(length);
  return lock;
}

// Does not wait, and returns false with errno. The lock belongs to the open file description.
inline bool set_range_lock(int file, int16_t type, uint64_t start, uint64_t length) {
  struct flock lock = range_lock(type, start, length);
  return ::fcntl(file, F_OFD_SETLK, &lock) == 0;
}

// True if another open file description has a lock in the range.
inline bool is_range_locked(int file, uint64_t start, uint64_t length) {
  struct flock lock = range_lock(F_WRLCK, start, length);
  return ::fcntl(file, F_OFD_GETLK, &lock) == 0 && lock.l_type != F_UNLCK;
}

}  // namespace dqlite::launcher
