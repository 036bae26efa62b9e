// Shows a database to readers in other processes (vfs/sharing/publisher.h), and tells it what they hold.
// Called with the database's mutex held, but for `file_changed`. Nothing here may throw or wait for long.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "codec/base/clock.h"
#include "vfs/file/file_versions.h"
#include "vfs/pages/memory_wal.h"

namespace dqlite::vfs {

struct ReadSnapshot;

class DatabaseObserver {
 public:
  virtual ~DatabaseObserver() = default;
  // Called after each change of the newest commit, the tip or the file. False: nobody reads any more.
  virtual bool changed(const MemoryWal& wal, const PinnedVersion& file, bool is_served) noexcept = 0;
  // Called when a checkpoint at `target` has written `pages`, before that is the state of the database.
  virtual void file_changed(const std::vector<PageImage>& pages, const CommitMark& target) noexcept = 0;
  // The last call: the whole copy or its file was replaced, or nobody reads any more.
  virtual void retire() noexcept = 0;
  virtual void visit_readers(const std::function<void(ReadSnapshot&)>& visit) = 0;
  // Names the process whose snapshot was overtaken by a checkpoint first, if that was before `since`, and
  // sets `since`.
  virtual std::string longest_reader(Deadline& since) = 0;
};

}  // namespace dqlite::vfs
