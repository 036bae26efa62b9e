// Keeps deleted files for a day, or until space is short, so that `rm -rf` on one machine destroys no other machine's copies. Each hour has
// a subdirectory, in which the files have their former paths. One thread; calls block on the disk.
#pragma once

#include <ctime>
#include <map>
#include <string>

#include "codec/base/clock.h"
#include "extension/programs/files/store/store.h"
#include "extension/programs/files/tree/directory.h"

namespace dqlite::launcher::files {

class DeletedFiles {
 public:
  explicit DeletedFiles(std::string path) : path_(std::move(path)) {}

  [[nodiscard]] const std::string& path() const { return path_; }
  // Moves a file or link here. After a failure, it is still in its place.
  Status keep(const std::string& key, const Place& place, const FileInfo& info) const;
  // Writes stored files here, and syncs them. Continues after a failure, and returns the last one.
  Status keep_stored(const std::map<std::string, Entry>& entries, Store& store) const;
  // Deletes the files that have expired, and the oldest while space is short or would be after `needed_bytes`. Best effort.
  void expire(time_t now, Deadline deadline, uint64_t needed_bytes = 0) const;

 private:
  [[nodiscard]] Result<Place> new_place(const std::string& key, uint64_t size_bytes, dev_t device) const;

  const std::string path_;
};

// Returns a name such as 20270103T154426Z-048211937. Names sort by their time, also within one second.
Result<std::string> unique_time_name();

}  // namespace dqlite::launcher::files
