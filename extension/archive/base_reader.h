// Reads a base from the store: its header, and the pages of the databases that are wanted. One thread.
#pragma once

#include <functional>
#include <vector>

#include "extension/archive/database_image.h"
#include "extension/archive/fetcher.h"
#include "vfs/replica/snapshot_header.h"

namespace dqlite::extension::archive {

// kCorrupt: the head is damaged, or contradicts its name.
Result<vfs::SnapshotHeader> read_head(ObjectStore& store, const raft::ClusterId& cluster, const Object& head,
                                      const IsCancelled& is_cancelled);

// Returns the newest entry whose effect is in any database of a base.
raft::EntryId last_entry_of(const vfs::SnapshotHeader& header);

class BaseReader {
 public:
  // `images` has an element for each database of `header`; null if it is not wanted. The arguments must outlive the
  // reader.
  BaseReader(ObjectStore& store, const raft::ClusterId& cluster, const Object& head,
             const vfs::SnapshotHeader& header, const std::vector<DatabaseImage*>& images);

  // Fills the images, which must be empty. kCorrupt: the pages do not add up to the checksums in the header.
  Status read(const IsCancelled& is_cancelled);
  [[nodiscard]] const Fetcher& fetcher() const { return fetcher_; }

 private:
  Status read_pages(DatabaseImage& image, uint64_t begin, uint64_t end, const IsCancelled& is_cancelled);

  const std::string name_;
  const vfs::SnapshotHeader& header_;
  const std::vector<DatabaseImage*>& images_;
  Fetcher fetcher_;
  std::optional<uint64_t> part_number_;
  Bytes part_;
};

}  // namespace dqlite::extension::archive
