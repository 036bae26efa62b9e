// Marks the files that are mount points, once they are written. Such a file is not stored, so only this machine has its changes.
// One thread; calls block on the disk.
//
// inotify does not tell who has written, so a write from outside a container counts too, unless the mount is read-only.
#pragma once

#include <string>

#include "extension/programs/files/holder/change_watch.h"
#include "extension/programs/files/store/marks.h"

namespace dqlite::launcher::files {

class MountedFiles {
 public:
  explicit MountedFiles(const Tree& tree) : tree_(tree) {}

  // Must be called first. A mark of an earlier run stays as long as its file is mounted.
  Status begin(ChangeWatch& watch, const Marks& stored);
  // Takes any key. Returns true if the marks have changed.
  bool note_write(const std::string& key);
  // Called when events were lost. Returns true if the marks have changed.
  bool find_writes();

  [[nodiscard]] const Marks& marks() const { return marks_; }

 private:
  bool add_mark(const std::string& key);

  const Tree& tree_;
  const int64_t began_ns_ = file_clock_ns();
  Marks marks_;
};

}  // namespace dqlite::launcher::files
