// Decides whether a launcher starts its program again, because the library has killed it for a failed commit that its driver would
// hide (vfs/sqlite/unchecked_commit.h). Runs on the supervisor's thread, and blocks on the disk.
#pragma once

#include <cstdint>
#include <string>
#include <utility>

#include "extension/programs/run/supervisor/rules.h"

namespace dqlite::launcher {

class KillRestarts {
 public:
  // `directory` is that of the node.
  explicit KillRestarts(const std::string& directory);

  // Called before each start of the program.
  void begin_run() { note_at_start_ = read_note_stamp(); }
  // True if the program, which nobody has asked to stop, is to be started again after this result of waitpid(). Prints the reason.
  [[nodiscard]] bool admit(int status);

 private:
  using NoteStamp = std::pair<uint64_t, int64_t>;  // the inode and the time; zeros without a note

  [[nodiscard]] NoteStamp read_note_stamp() const;

  const std::string note_path_;
  NoteStamp note_at_start_;
  KillLimit limit_;
};

}  // namespace dqlite::launcher
