// Reads a file at once, and has the steps that replace one atomically.
//
// Any thread; calls block on the disk. A FIFO or a terminal cannot be read. Descriptors are entered in descriptor_table.h.
// The Raft log and the databases use file_system.h instead, behind which tests inject faults.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <vector>

namespace dqlite::base {

struct ReadRules {
  size_t most_bytes = SIZE_MAX;  // the rest of a longer file is ignored, unless `must_be_regular`
  // True if anything but a regular file of at most `most_bytes` fails with EFBIG. The content then gets a single buffer, so
  // that no copy of a secret stays in freed memory. Not for files in /proc, whose size is 0.
  bool must_be_regular = false;
  bool follows_link = true;
  // True if the open waits for the writer of a FIFO, or for the holder of a lease. Ignored with `must_be_regular`.
  bool may_wait = true;
  // True if a node needs the file even while the process has no descriptor left (descriptors.h).
  bool uses_reserve = false;
};

struct FileContent {
  std::vector<uint8_t> bytes{};  // after an error, the part that was read
  mode_t mode = 0;               // set only with `must_be_regular`
  int error = 0;                 // an errno
};

FileContent read_small_file(const std::string& path, const ReadRules& rules);
// Returns nothing after an error, with errno.
std::optional<std::string> read_text_file(const std::string& path, const ReadRules& rules = {});
// Returns the first 4 KB of a file, or an empty text after an error. Follows no link and waits for no FIFO, because
// another user may own the directory.
std::string read_note(const std::string& path);

// To replace a file, the caller creates a temporary file with the right owner and mode, calls these two functions, and syncs
// the directory. Both return 0 or an errno.
int write_durably(int descriptor, std::span<const uint8_t> bytes);
// Renames `temporary` to `name` if `write_error` is 0. Deletes it after any error. `directory` may be AT_FDCWD.
int rename_or_discard(int write_error, int directory, const std::string& temporary, const std::string& name);

}  // namespace dqlite::base
