// Moves a database to the state of a copy that has arrived in a snapshot (snapshot.h) or from the archive, and creates
// the database if this node lacks it. Each call holds DatabaseDirectory::applying.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "vfs/replica/database_set.h"
#include "vfs/replica/staged_copy.h"

namespace dqlite::vfs {

class Repairer;

class CopyInstaller {
 public:
  CopyInstaller(DatabaseSet& set, Repairer& repairer) : set_(set), repairer_(repairer) {}

  // Returns true if the database was changed, and false if its file is at least as new, is unusable, or was dropped.
  Result<bool> install(const CheckpointRecord& record, const PageSource& source);
  // Installs fetched pages. Also returns false, and leaves the database to the repairer, if pages are missing, if the
  // file has changed since the comparison, or if the disk is full.
  Result<bool> install(const CheckpointRecord& record, StagedCopy* copy);
  // Gives the file at `path` to a database that has no page here: see DatabaseFile::take.
  Status install_file(const CheckpointRecord& record, const std::string& path, std::vector<uint64_t> hashes);

 private:
  // Sets `needs_repair` if it fails for lack of pages or space, and has changed nothing.
  using Move = std::function<Status(Database&, bool& needs_repair)>;

  Result<SharedDatabase> find_or_create(const CheckpointRecord& record);
  Result<bool> install_with(const CheckpointRecord& record, const Move& move);

  DatabaseSet& set_;
  DatabaseDirectory& databases_ = set_.directory();
  Repairer& repairer_;
};

}  // namespace dqlite::vfs
