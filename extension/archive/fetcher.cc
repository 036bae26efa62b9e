#include "extension/archive/fetcher.h"

#include <algorithm>
#include <new>

#include "codec/base/clock.h"
#include "codec/base/threads/memory_retry.h"
#include "codec/base/threads/thread.h"

namespace dqlite::extension::archive {
namespace {

constexpr size_t kFetchThreads = 8;
constexpr uint64_t kAheadBytes = 9 << 20;  // no further object is begun beyond this
constexpr std::chrono::milliseconds kCancelCheck{50};

}  // namespace

Fetcher::~Fetcher() {
  {
    const MutexLock lock(mutex_);
    is_ending_ = true;
    changed_.notify_all();
  }
  for (std::thread& thread : threads_) thread.join();
}

uint64_t Fetcher::total_bytes() const {
  uint64_t bytes = 0;
  for (const ListedObject& each : objects_) bytes += each.object.size_bytes;
  return bytes;
}

Result<Bytes> Fetcher::next(const Cancel& is_cancelled) {
  threads_.reserve(kFetchThreads);
  while (threads_.size() < std::min(kFetchThreads, objects_.size()))
    threads_.push_back(base::start_thread("dqlite-fetch", [this] { run(); }));
  const auto& [cluster, object] = objects_[taken_];
  std::optional<Result<Bytes>> stored;
  while (!stored) {
    if (is_cancelled()) return interrupted();
    const MutexLock lock(mutex_);
    std::optional<Result<Bytes>>& slot = fetched_[taken_ % kMostAhead];
    if (!slot) changed_.wait_until(mutex_, Clock::now() + kCancelCheck);
    if (!slot) continue;
    stored.swap(slot);
    ahead_--;
    ahead_bytes_ -= object.size_bytes;
    changed_.notify_all();
  }
  taken_++;
  done_bytes_ += object.size_bytes;
  return *stored ? store_.unpack(name_of(cluster, object), **stored) : stored->status();
}

void Fetcher::run() {
  base::have_thread_data();
  MutexLock lock(mutex_);
  while (!is_ending_ && begun_ < objects_.size()) {
    if (ahead_ == kMostAhead || ahead_bytes_ >= kAheadBytes) {
      changed_.wait(mutex_);
      continue;
    }
    const size_t number = begun_++;
    ahead_++;
    ahead_bytes_ += objects_[number].object.size_bytes;
    Result<Bytes> stored = Bytes();
    {
      const MutexUnlock unlock(mutex_);
      stored = fetch(number);
    }
    fetched_[number % kMostAhead] = std::move(stored);
    changed_.notify_all();
  }
}

Result<Bytes> Fetcher::fetch(size_t number) {
  try {
    return store_.fetch(name_of(objects_[number].cluster, objects_[number].object),
                        [this] { return is_ending_.load(); });
  } catch (const std::exception&) {
    return Status(Code::kFull, "out of memory");
  }
}

}  // namespace dqlite::extension::archive
