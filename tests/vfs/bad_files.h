// Real files on a disk that fails: parts of the database files cannot be read until they are written again,
// and syncs fail. Any thread.
#pragma once

#include <atomic>
#include <functional>
#include <mutex>
#include <set>
#include <string_view>

#include "tests/vfs/forwarding_files.h"

namespace dqlite::vfs::test {

class BadFiles : public ForwardingFiles {
 public:
  // Makes the page at this offset unreadable in every database file.
  void make_unreadable(uint64_t offset) {
    std::lock_guard lock(mutex_);
    unreadable_.insert(offset);
  }
  [[nodiscard]] bool is_readable(uint64_t offset) {
    std::lock_guard lock(mutex_);
    return !unreadable_.contains(offset);
  }
  // Returns how often a file was read from the disk.
  [[nodiscard]] int readings() const { return readings_; }
  void fail_syncs() { fails_syncs_ = true; }
  // Sets what happens before each call of a database file, which is "read", "write", "sync" or "info".
  // Called before the first file is opened.
  using Hook = std::function<void(std::string_view call)>;
  void before_calls(Hook hook) { hook_ = std::move(hook); }

  Result<std::shared_ptr<DataFile>> open_database(const std::string& path, bool create) override;

 private:
  friend class BadFile;
  Status check_readable(uint64_t begin, uint64_t end);
  void written(uint64_t begin, uint64_t end);

  Hook hook_ = [](std::string_view) {};
  std::mutex mutex_;  // guards what follows
  std::set<uint64_t> unreadable_;
  std::atomic<bool> fails_syncs_{false};
  std::atomic<int> readings_{0};
};

}  // namespace dqlite::vfs::test
