// The databases of a node whose files lag behind the log, and the total of their frames. With it, neither a commit nor
// a checkpoint has to visit the idle databases.
//
// Any thread. The mutex is acquired after that of a database.
#pragma once

#include <atomic>
#include <cstdint>
#include <list>
#include <memory>
#include <vector>

#include "codec/base/threads/mutex.h"

namespace dqlite::vfs {

class Database;

class PendingDatabases {
 public:
  // The share of one database, which calls it under its own mutex.
  class Entry {
   public:
    Entry(std::shared_ptr<PendingDatabases> all, std::weak_ptr<Database> database);
    ~Entry();
    Entry(const Entry&) = delete;
    Entry& operator=(const Entry&) = delete;

    // Allocates nothing, so it cannot fail after a commit has taken effect.
    void update(bool is_pending, uint64_t frames, uint64_t bytes);

   private:
    const std::shared_ptr<PendingDatabases> all_;
    std::list<std::weak_ptr<Database>> unlisted_;  // holds the list node while the database is not pending
    const std::list<std::weak_ptr<Database>>::iterator node_;
    uint64_t frames_ = 0;
    uint64_t bytes_ = 0;
  };

  [[nodiscard]] uint64_t frames() const { return frames_; }
  [[nodiscard]] uint64_t bytes() const { return bytes_; }
  [[nodiscard]] size_t database_count() const { return database_count_; }  // pending or not
  [[nodiscard]] std::vector<std::shared_ptr<Database>> list();

 private:
  std::atomic<uint64_t> frames_{0};
  std::atomic<uint64_t> bytes_{0};
  std::atomic<size_t> database_count_{0};
  Mutex mutex_;
  std::list<std::weak_ptr<Database>> pending_ DQLITE_GUARDED_BY(mutex_);
};

}  // namespace dqlite::vfs
