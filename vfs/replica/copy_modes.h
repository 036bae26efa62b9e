// Keeps each copy of a database from being readable by more users than the file in which it was first written.
//
// The Raft log holds no file mode, so the leader is asked. A follower that writes a new database first tells
// the leader the mode of its file. Every other node asks for the leader's when it creates its copy, before that
// has a page. If the original is not readable by its group or by others, the copy gives that class nothing.
// Without an answer, as from a leader before 0.2.0, only the copy's writers may read it.
//
// Question: u16 kCopyModeTag, u32 mode of the original (0777 if the asker only has a copy), text name.
// Answer: u32 mode. Any thread.
#pragma once

#include <set>
#include <string>

#include "codec/base/mutex.h"
#include "codec/base/status.h"
#include "codec/bytes.h"
#include "vfs/commit/replicator.h"

namespace dqlite::vfs {

class CopyModes {
 public:
  explicit CopyModes(std::string directory) : directory_(std::move(directory)) {}

  // Called on a follower before it sends the first transaction of a database. Waits for the leader.
  void announce_original(const std::string& name, Replicator& replicator);
  // Called before a database that another node has proposed is created here. Waits for the leader.
  // `replicator` is null while the node starts.
  void restrict_copy(const std::string& name, Replicator* replicator);
  void forget(const std::string& name);  // called when the database is dropped

  static bool is_question(ByteView question);
  [[nodiscard]] Result<Bytes> answer(ByteView question) const;

 private:
  const std::string directory_;
  Mutex mutex_;
  std::set<std::string> originals_ DQLITE_GUARDED_BY(mutex_);  // announced, and not created yet
};

}  // namespace dqlite::vfs
