// Keeps the descriptors 0, 1 and 2 from being reused. Any thread.
#pragma once

#include <fcntl.h>
#include <unistd.h>

namespace dqlite::base {

// Opens /dev/null for each standard stream that is closed, as SQLite does before it opens a file. Otherwise the program might
// print into a socket, and libuv aborts when it closes a descriptor with such a number.
inline void fill_standard_streams() {
  for (int stream = STDIN_FILENO; stream <= STDERR_FILENO; stream++) {
    if (::fcntl(stream, F_GETFD) < 0) ::open("/dev/null", O_RDWR | O_CLOEXEC);
  }
}

}  // namespace dqlite::base
