// Reads a sequence of objects in their order, and fetches ahead on several threads within a bounded amount of memory.
//
// One thread calls it.
#pragma once

#include <array>
#include <atomic>
#include <optional>
#include <thread>
#include <vector>

#include "codec/base/threads/mutex.h"
#include "codec/base/threads/worker.h"
#include "extension/archive/format.h"
#include "extension/archive/store/object_store.h"

namespace dqlite::extension::archive {

class Fetcher {
 public:
  // `store` must outlive the fetcher.
  Fetcher(ObjectStore& store, std::vector<ListedObject> objects)
      : store_(store), objects_(std::move(objects)) {}
  ~Fetcher();
  Fetcher(const Fetcher&) = delete;
  Fetcher& operator=(const Fetcher&) = delete;

  // The object that `next` returns; null at the end.
  [[nodiscard]] const ListedObject* upcoming() const {
    return taken_ < objects_.size() ? &objects_[taken_] : nullptr;
  }
  // Returns the content of the upcoming object. After an error that `is_damage` the following ones can still be read.
  Result<Bytes> next(const Cancel& is_cancelled);
  // Sums of Object::size_bytes.
  [[nodiscard]] uint64_t done_bytes() const { return done_bytes_; }
  [[nodiscard]] uint64_t total_bytes() const;

 private:
  static constexpr size_t kMostAhead = 16;

  void run();
  Result<Bytes> fetch(size_t number);

  ObjectStore& store_;
  const std::vector<ListedObject> objects_;
  size_t taken_ = 0;
  uint64_t done_bytes_ = 0;
  std::vector<std::thread> threads_;
  std::atomic<bool> is_ending_{false};
  Mutex mutex_;
  Condition changed_;
  size_t begun_ DQLITE_GUARDED_BY(mutex_) = 0;
  uint64_t ahead_bytes_ DQLITE_GUARDED_BY(mutex_) = 0;  // of the objects that are begun and not taken
  size_t ahead_ DQLITE_GUARDED_BY(mutex_) = 0;          // their number
  std::array<std::optional<Result<Bytes>>, kMostAhead> fetched_ DQLITE_GUARDED_BY(mutex_);  // a ring
};

// True for an error that concerns one object, so that another one may serve in its place.
inline bool is_damage(const Status& status) {
  return status.code() == Code::kCorrupt || status.code() == Code::kNotFound ||
         status.code() == Code::kRefused;
}

}  // namespace dqlite::extension::archive
