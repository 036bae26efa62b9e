// A lock that lets only one process at a time run the node of a directory.
//
// It is an open-file-description lock on `<directory>/lock`, which contains the owner's pid as text. A POSIX
// lock would vanish when any descriptor of the file closes anywhere in the process; this one ends with its
// last descriptor. A forked child may hold that beyond its parent's death, and the message says so then [B6].
// The owner also read-locks the directory itself, so that deleting or replacing the file admits no second owner.
// Used by IdentityFile, by callers that are about to open a node, and in a forked child.
#pragma once

#include <sys/types.h>

#include <optional>
#include <string>

#include "codec/base/status.h"

namespace dqlite::raft {

class DirectoryLock {
 public:
  DirectoryLock() = default;
  ~DirectoryLock();  // releases the lock, even if a forked child has its descriptor
  DirectoryLock(const DirectoryLock&) = delete;
  DirectoryLock& operator=(const DirectoryLock&) = delete;

  // Never waits. Returns kBusy if another process holds the lock, with its pid in the message.
  Status take(const std::string& directory);
  // Returns the pid of the process that holds the lock, or 0 if that is unknown. Nothing: the lock
  // is free, or `take` reports why it cannot be had.
  static std::optional<pid_t> holder(const std::string& directory);
  // Does the same for a path that is relative to the descriptor `base`.
  static std::optional<pid_t> holder_at(int base, const std::string& directory);
  // The kBusy of `take`.
  static Status held_by(const std::string& directory, pid_t holder);
  // In a forked child: closes the inherited descriptors. The parent keeps its lock.
  void close_after_fork();

 private:
  int descriptor_ = -1;
  int directory_descriptor_ = -1;
  bool is_counted_ = false;  // true if base::add_locked_directory has succeeded
};

}  // namespace dqlite::raft
