// The databases that a new node has restored from an archive, from their download until they are its own. These files
// are in the node's directory meanwhile:
//
//   restoring             the value of `restore=`, and in a second line that of `restore_from=`; written first, and removed last
//   restored-new-<n>      a database while it is downloaded
//   restored-<id>         the database that gets this ID, as a plain file
//   restored-<cluster>    the header of a snapshot (vfs/replica/snapshot_header.h) that lists the databases
//
// The header is written just before the node becomes the founder of that cluster. A start that finds such a member
// completes the installation. Any other start discards the databases.
//
// One thread at a time. All calls block on the disk.
#pragma once

#include <string>
#include <vector>

#include "extension/archive/start.h"
#include "extension/node/start/start_plan.h"
#include "vfs/replica/snapshot_header.h"

namespace dqlite::vfs {
class DatabaseDirectory;
class DatabaseSet;
class LogApplier;
class Repairer;
}  // namespace dqlite::vfs

namespace dqlite::extension {

// Describes the files `restored-<id>`.
struct Download {
  vfs::SnapshotHeader header;
  archive::Descent descent;
};

// These two read and write `restoring`. Without that file the request is empty.
Result<RestoreRequest> read_unfinished_restore(const std::string& node_directory);
Status remember_restore(const std::string& node_directory, const RestoreRequest& request);

bool is_file_of_restore(const std::string& name);
std::string restored_path(const std::string& node_directory, uint64_t id);
Result<std::vector<uint64_t>> hash_restored_pages(vfs::DataFile& file, const vfs::CheckpointRecord& record);

class RestoredFiles {
 public:
  RestoredFiles(vfs::DatabaseSet& set, vfs::LogApplier& applier, vfs::Repairer& repairer);

  // Installs or discards what an earlier start has left. `cluster` is unset unless the node is a member.
  Status recover(const raft::ClusterId& cluster);
  // Takes files that are in place already, and returns what `download` would.
  raft::Index reuse(Download download);
  // Restores all databases, durably, and returns the index of the entry that stands for them. `options` needs only
  // `is_cancelled` and `progress`. kRefused: another file has the name of a database. A failure leaves no database.
  Result<raft::Index> download(archive::ObjectStore& objects, const archive::StartRequest& request,
                               archive::ReplayOptions options);
  Status discard();
  // Those of the last download.
  [[nodiscard]] std::vector<std::string> names() const;
  [[nodiscard]] const archive::Descent& descent() const { return descent_; }
  // See raft::FirstState.
  [[nodiscard]] uint32_t feature_level() const;
  Status prepare(const raft::ClusterId& cluster);
  Status install();

 private:
  Status replay_all(archive::ObjectStore& objects, const archive::StartRequest& request,
                    archive::ReplayOptions options);
  Status install(const vfs::CheckpointRecord& record);

  vfs::DatabaseSet& set_;
  vfs::DatabaseDirectory& databases_;
  const std::string& node_directory_;
  vfs::LogApplier& applier_;
  vfs::Repairer& repairer_;
  vfs::SnapshotHeader header_;
  archive::Descent descent_;
};

}  // namespace dqlite::extension
