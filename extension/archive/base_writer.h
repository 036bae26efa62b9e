// Writes one base: its parts one by one, and then its head. It pins a version of every database file until the last part
// is written, while checkpoints continue. The writer's thread.
#pragma once

#include <memory>

#include "extension/archive/format.h"
#include "extension/archive/log_source.h"
#include "extension/archive/store/object_store.h"

namespace dqlite::extension::archive {

class BaseWriter {
 public:
  // The references must outlive it.
  BaseWriter(ObjectStore& objects, const raft::ClusterId& cluster, const IsCancelled& is_cancelled)
      : objects_(objects), cluster_(cluster), is_cancelled_(is_cancelled) {}

  // Opens the databases, and writes nothing yet.
  Status begin(LogSource& source);
  // `size_bytes` is that of all objects that were written so far.
  [[nodiscard]] const Object& head() const { return head_; }
  [[nodiscard]] bool has_parts_left() const { return stream_ != nullptr; }
  Status write_part();
  // The caller has written the pieces up to the base's last entry.
  Status write_head();
  // Removes the parts, if the store allows it: they may be what fills the store, and the next base has another name.
  void abandon();

 private:
  [[nodiscard]] std::string part_name(uint64_t number) const;

  ObjectStore& objects_;
  const raft::ClusterId cluster_;
  const IsCancelled& is_cancelled_;
  std::unique_ptr<raft::SnapshotSource> stream_;
  Bytes header_;
  Object head_;
  uint64_t begun_parts_ = 0;
};

}  // namespace dqlite::extension::archive
