// Writes one base: its parts one by one, and then its head. It pins a version of every database file until the last part
// is written, while checkpoints continue. The writer's thread.
#pragma once

#include <memory>

#include "extension/archive/format.h"
#include "extension/archive/log_source.h"
#include "extension/archive/store/object_store.h"
#include "vfs/replica/snapshot_header.h"

namespace dqlite::extension::archive {

class BaseWriter {
 public:
  BaseWriter(const raft::ClusterId& cluster, IsCancelled is_cancelled)
      : cluster_(cluster), is_cancelled_(std::move(is_cancelled)) {}

  // Opens the databases, and writes nothing yet.
  Status begin(LogSource& source);
  // `size_bytes` is that of all objects that were written so far.
  [[nodiscard]] const Object& head() const { return head_; }
  [[nodiscard]] const std::vector<vfs::CheckpointRecord>& missing() const { return missing_; }
  [[nodiscard]] bool has_parts_left() const { return stream_ != nullptr; }
  // These two may be called again after a failure. The caller has written the pieces up to the base's last entry before
  // the head.
  Status write_part(ObjectStore& objects);
  Status write_head(ObjectStore& objects);
  // Removes the parts, if the store allows it: they may be what fills the store, and the next base has another name.
  void remove_parts(ObjectStore& objects);

 private:
  [[nodiscard]] std::string part_name(uint64_t number) const;

  raft::ClusterId cluster_;
  IsCancelled is_cancelled_;
  std::unique_ptr<raft::SnapshotSource> stream_;
  Bytes header_;
  std::vector<vfs::CheckpointRecord> missing_;
  Object head_;
  uint64_t written_parts_ = 0;
  bool may_have_head_ = false;
};

}  // namespace dqlite::extension::archive
