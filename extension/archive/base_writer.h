// Writes one base: its parts one by one, and then its head. The stream of a node pins a version of every database file
// until the last part is written, while checkpoints continue. One thread.
#pragma once

#include <memory>
#include <optional>
#include <vector>

#include "codec/base/threads/worker.h"
#include "extension/archive/line.h"
#include "extension/archive/store/object_store.h"
#include "raft/state_machine.h"

namespace dqlite::extension::archive {

// The next base is due between these two ages of the last one. The longer one is also the longest time between two
// drills, and the manual's times of expiry depend on it.
constexpr std::chrono::days kBusyBaseInterval{1};
constexpr std::chrono::days kIdleBaseInterval{7};

// The pieces after a base, which the next base would save every restore from reading.
struct LaterPieces {
  void add(const Object& piece);

  size_t count = 0;
  uint64_t weight_bytes = 0;  // what they add to the time of a restore; each request counts, too
};

// Returns the age at which a base is replaced if a database has changed since. `keep` is Settings::keep.
std::chrono::milliseconds interval_after_change(uint64_t base_bytes, const LaterPieces& later,
                                                std::optional<std::chrono::milliseconds> keep);

// Returns the newest head of a line that has one. Among those of one cluster it is the one nearest to the present,
// because a wrong clock may have dated one years ahead.
const Line::Item& newest_base(const Line& line, UtcTime now);

class BaseWriter {
 public:
  BaseWriter(const raft::ClusterId& cluster, Cancel is_cancelled)
      : cluster_(cluster), is_cancelled_(std::move(is_cancelled)) {}

  // Takes the stream of vfs/replica/snapshot.h, and writes nothing yet.
  Status begin(std::unique_ptr<raft::SnapshotSource> stream, UtcTime now);
  // `size_bytes` is that of all objects that were written so far.
  [[nodiscard]] const Object& head() const { return head_; }
  [[nodiscard]] const std::vector<vfs::CheckpointRecord>& missing() const { return missing_; }
  [[nodiscard]] bool has_parts_left() const { return stream_ != nullptr; }
  // These two may be called again after a failure. The caller has written the pieces up to the base's last entry before
  // the head.
  Status write_part(ObjectStore& objects);
  Status write_head(ObjectStore& objects);
  // Writes the parts and the head. After a failure it removes the parts.
  Status write_all(ObjectStore& objects);
  // Removes the parts, if the store allows it: they may be what fills the store, and the next base has another name.
  void remove_parts(ObjectStore& objects);

 private:
  [[nodiscard]] std::string part_name(uint64_t number) const;

  raft::ClusterId cluster_;
  Cancel is_cancelled_;
  std::unique_ptr<raft::SnapshotSource> stream_;
  Bytes header_;
  std::vector<vfs::CheckpointRecord> missing_;
  Object head_;
  uint64_t written_parts_ = 0;
  bool may_have_head_ = false;
};

}  // namespace dqlite::extension::archive
