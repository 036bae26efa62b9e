// Segments that are prepared ahead, so that an append need not fill a file with zeros.
//
// A thread of the log's own keeps `LogOptions::spare_segments` spares of the wanted size ready. That size only grows:
// it is twice that of the largest segment that was taken, up to the full size. A spare that has become too small stays
// usable until a larger one is ready.
//
// `take` hands a spare out, waits for one that is being made, or makes one itself if there is none (no thread, an
// unusual size, an earlier failure). Lack of space is no fault here: the thread tries again every second, and `take`
// returns kFull. Recovery removes the spares of an earlier process. The log writer calls `take` and `give_back`; any
// thread may call the rest.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "codec/base/clock.h"
#include "codec/base/status.h"
#include "codec/base/threads/mutex.h"
#include "codec/base/threads/worker.h"
#include "raft/log/log.h"
#include "raft/log/segment.h"

namespace dqlite::raft {

class SpareSegments {
 public:
  SpareSegments(Disk& disk, std::string directory, const LogOptions& options);

  // Starts the thread. Without it, or if no thread can be created, `take` makes every segment.
  void start();
  // Lets the thread end by itself, and closes the spares. Only `wait_ended` may be called afterwards.
  void end();
  // True: `end` was called, and the thread writes no more.
  bool wait_ended(Deadline deadline);
  // Returns a synced segment of at least `size_bytes`, under its spare name. The directory is not synced.
  Result<std::unique_ptr<Segment>> take(uint64_t size_bytes);
  void give_back(std::unique_ptr<Segment> segment);
  // Returns the size that the next segment should be planned with: that of the smallest spare, if one is ready.
  [[nodiscard]] uint64_t next_bytes() const;
  // Makes later segments grow from one of this size.
  void continue_after(uint64_t size_bytes);
  // Raises the wanted size to at least `size_bytes`, or to the full size.
  void grow_to(uint64_t size_bytes);
  // True if the thread prepares spares, and no segment has had the full size yet.
  [[nodiscard]] bool is_growing() const { return is_started_ && !has_full_size_; }
  // Sets the id for segments that are made from now on. Ready ones keep theirs: those of a node that was new
  // have none.
  void set_cluster_id(uint64_t high, uint64_t low);
  // Tells whether a spare could be added to the log. While that fails, spares do not count as a
  // reserve.
  void taken_into_use(const Status& outcome);
  // Tells that a part of the log was removed: if there was no space, there may be now.
  void space_came_back();
  // Waits until the thread has made a spare, or failed to, in an attempt that began after this call; for some
  // seconds at most.
  void wait_for_next();
  // Waits until the thread has no spare to make, or has failed to make one.
  void wait_until_idle(Deadline deadline);
  // True if there was no space for a spare when the thread last tried, or none for adding it to the log.
  [[nodiscard]] bool is_short_of_space() const { return is_short_ || is_refused_; }
  // The reason for the shortage.
  [[nodiscard]] std::string shortage() const;
  // Returns the room for records in the largest spare that is ready.
  [[nodiscard]] uint64_t largest_room() const;

 private:
  using Spares = std::vector<std::unique_ptr<Segment>>;

  Deadline step();
  [[nodiscard]] bool has_enough() const DQLITE_REQUIRES(mutex_);
  Spares::iterator first_of_at_least(uint64_t size_bytes) DQLITE_REQUIRES(mutex_);
  void add_ready(std::unique_ptr<Segment> spare) DQLITE_REQUIRES(mutex_);
  void remove_smaller_than(uint64_t size_bytes);
  std::unique_ptr<Segment> take_ready(uint64_t size_bytes);
  Result<std::unique_ptr<Segment>> make(uint64_t size_bytes);
  Result<std::unique_ptr<Segment>> make_in_background(uint64_t size_bytes);

  Disk& disk_;
  const std::string directory_;
  const uint64_t full_bytes_;
  const uint32_t count_;
  const std::function<uint64_t()> leaves_free_;
  const uint64_t salt_seed_;

  mutable Mutex mutex_;  // never held over a disk call
  Condition changed_;
  uint64_t cluster_id_high_ DQLITE_GUARDED_BY(mutex_);
  uint64_t cluster_id_low_ DQLITE_GUARDED_BY(mutex_);
  uint64_t next_number_ DQLITE_GUARDED_BY(mutex_) = 1;
  uint64_t wanted_bytes_ DQLITE_GUARDED_BY(mutex_);
  Spares ready_ DQLITE_GUARDED_BY(mutex_);  // the smallest first
  std::string shortage_ DQLITE_GUARDED_BY(mutex_);
  bool making_ DQLITE_GUARDED_BY(mutex_) = false;    // the thread is making one
  uint64_t attempts_ DQLITE_GUARDED_BY(mutex_) = 0;  // how often the thread has tried
  bool try_again_ DQLITE_GUARDED_BY(mutex_) = false;
  Deadline retry_at_ DQLITE_GUARDED_BY(mutex_);  // after a failure, unless `try_again_` is set
  std::atomic<bool> is_started_{false};          // `start` was called

  std::atomic<bool> has_full_size_{false};
  std::atomic<bool> is_short_{false};
  std::atomic<bool> is_refused_{false};
  base::Worker worker_{"dqlite-segments", [this] { return step(); }};
};

}  // namespace dqlite::raft
