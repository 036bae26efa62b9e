// The argument of fcntl() for a lock on some bytes of a file.
#pragma once

#include <fcntl.h>
#include <unistd.h>

namespace dqlite::base {

// A `count` of 0 covers all bytes from `first` on.
inline struct flock lock_range(int type, off_t first, off_t count) {
  struct flock range {};
  range.l_type = static_cast<decltype(range.l_type)>(type);
  range.l_whence = SEEK_SET;
  range.l_start = first;
  range.l_len = count;
  return range;
}

}  // namespace dqlite::base
