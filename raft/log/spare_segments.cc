#include "raft/log/spare_segments.h"

#include <algorithm>
#include <chrono>
#include <new>
#include <utility>

#include "codec/base/random.h"
#include "codec/checksum.h"

namespace dqlite::raft {

namespace {

constexpr std::chrono::seconds kRetry{1};  // the pause after a failure: the disk may have space then

// The number of spares beyond which none is taken back from an append.
constexpr size_t kMaxReady = 8;

Result<uint64_t> new_salt(uint64_t seed, uint64_t number) {
  if (seed == 0) return base::random_number();
  Bytes bytes;
  codec::Writer(bytes).u64(number);
  return codec::checksum(bytes, seed);
}

// A spare may wait for days. Records that are written to a deleted or damaged spare could not be recovered.
bool is_spare_intact(Disk& disk, const Segment& spare) {
  const Result<bool> exists = disk.exists(spare.path);
  if (exists && !*exists) return false;
  const Result<SegmentHeader> header = read_segment_header(*spare.file, spare.path);
  const Result<uint64_t> size = spare.file->size();
  return header && header->salt == spare.header.salt && size && *size == spare.header.size_bytes;
}

}  // namespace

SpareSegments::SpareSegments(Disk& disk, std::string directory, const LogOptions& options)
    : disk_(disk),
      directory_(std::move(directory)),
      full_bytes_(options.segment_bytes),
      count_(options.spare_segments),
      leaves_free_(options.leaves_free),
      salt_seed_(options.salt_seed),
      cluster_id_high_(options.cluster_id_high),
      cluster_id_low_(options.cluster_id_low),
      wanted_bytes_(valid_segment_bytes(options.segment_bytes >> options.growth_steps)) {}

void SpareSegments::end() {
  MutexLock lock(mutex_);
  worker_.stop();
  ready_.clear();
  changed_.notify_all();
}

bool SpareSegments::wait_ended(Deadline deadline) {
  MutexLock lock(mutex_);
  while ((!worker_.is_stopping() || making_) && changed_.wait_until(mutex_, deadline)) continue;
  return worker_.is_stopping() && !making_;
}

// If no thread can be created, segments are made on the commit path until `take` gets one. That is only slower.
void SpareSegments::start() {
  if (count_ == 0) return;
  is_started_ = true;
  (void)worker_.try_start();
}

std::string SpareSegments::shortage() const {
  MutexLock lock(mutex_);
  return shortage_;
}

bool SpareSegments::has_enough() const {
  return ready_.size() >= count_ && ready_[ready_.size() - count_]->header.size_bytes >= wanted_bytes_;
}

SpareSegments::Spares::iterator SpareSegments::first_of_at_least(uint64_t size_bytes) {
  return std::ranges::find_if(ready_,
                              [=](const auto& spare) { return spare->header.size_bytes >= size_bytes; });
}

void SpareSegments::add_ready(std::unique_ptr<Segment> spare) {
  const uint64_t size_bytes = spare->header.size_bytes;
  ready_.insert(first_of_at_least(size_bytes + 1), std::move(spare));
  if (size_bytes == full_bytes_) has_full_size_ = true;
}

void SpareSegments::remove_smaller_than(uint64_t size_bytes) {
  while (true) {
    std::unique_ptr<Segment> outgrown;
    {
      MutexLock lock(mutex_);
      if (first_of_at_least(size_bytes) == ready_.begin()) return;
      outgrown = std::move(ready_.front());
      ready_.erase(ready_.begin());
    }
    (void)disk_.remove(outgrown->path);  // if that fails, the next start removes it
  }
}

Deadline SpareSegments::step() {
  MutexLock lock(mutex_);
  if (worker_.is_stopping() || has_enough()) return base::Worker::kWhenWoken;
  if (!std::exchange(try_again_, false) && Clock::now() < retry_at_) return retry_at_;
  making_ = true;
  const uint64_t size_bytes = wanted_bytes_;
  mutex_.unlock();
  Result<std::unique_ptr<Segment>> made = make_in_background(size_bytes);
  is_short_ = made.status().code() == Code::kFull;
  mutex_.lock();
  if (made && !worker_.is_stopping()) {
    add_ready(std::move(*made));
    mutex_.unlock();
    remove_smaller_than(size_bytes);
    mutex_.lock();
  }

  making_ = false;
  attempts_++;
  changed_.notify_all();
  retry_at_ = made ? Deadline() : Clock::now() + kRetry;
  shortage_ = made.status().message();
  return retry_at_;
}

Result<std::unique_ptr<Segment>> SpareSegments::make_in_background(uint64_t size_bytes) {
  try {
    if (leaves_free_) {
      const Result<uint64_t> free = disk_.free_bytes(directory_);
      if (free && *free < leaves_free_() + size_bytes) {
        return Status(Code::kFull,
                      "the remaining disk space in " + directory_ + " is reserved for the next checkpoint");
      }
    }
    return make(size_bytes);
  } catch (const std::bad_alloc&) {
    return Status(Code::kIo, "out of memory");  // so short that it needs no memory; the thread tries again
  }
}

Result<std::unique_ptr<Segment>> SpareSegments::make(uint64_t size_bytes) {
  SegmentHeader header;
  header.size_bytes = size_bytes;
  uint64_t number = 0;
  {
    MutexLock lock(mutex_);
    number = next_number_++;
    header.cluster_id_high = cluster_id_high_;
    header.cluster_id_low = cluster_id_low_;
  }
  DQLITE_TRY_VALUE(uint64_t salt, new_salt(salt_seed_, number));
  header.salt = salt;
  return create_segment(disk_, directory_ + "/" + spare_name(number), header);
}

// Returns null if no intact spare has at least this size.
std::unique_ptr<Segment> SpareSegments::take_ready(uint64_t size_bytes) {
  std::unique_ptr<Segment> spare;
  {
    MutexLock lock(mutex_);
    while (size_bytes <= full_bytes_ && making_ && first_of_at_least(size_bytes) == ready_.end())
      changed_.wait(mutex_);
    const auto found = first_of_at_least(size_bytes);
    if (found == ready_.end()) return nullptr;

    spare = std::move(*found);
    ready_.erase(found);
    wanted_bytes_ = std::max(wanted_bytes_, grown_segment_bytes(spare->header.size_bytes, full_bytes_));
    worker_.wake();
  }

  if (is_spare_intact(disk_, *spare)) return spare;
  (void)disk_.remove(spare->path);  // if that fails, the next start removes it
  return nullptr;
}

Result<std::unique_ptr<Segment>> SpareSegments::take(uint64_t size_bytes) {
  if (is_started_) start();
  if (std::unique_ptr<Segment> spare = take_ready(size_bytes)) return spare;

  DQLITE_TRY_VALUE(std::unique_ptr<Segment> made, make(std::max(size_bytes, next_bytes())));
  continue_after(made->header.size_bytes);
  return made;
}

uint64_t SpareSegments::next_bytes() const {
  MutexLock lock(mutex_);
  return ready_.empty() ? wanted_bytes_ : ready_.front()->header.size_bytes;
}

void SpareSegments::continue_after(uint64_t size_bytes) {
  if (size_bytes >= full_bytes_) has_full_size_ = true;
  grow_to(grown_segment_bytes(size_bytes, full_bytes_));
}

void SpareSegments::grow_to(uint64_t size_bytes) {
  MutexLock lock(mutex_);
  while (wanted_bytes_ < std::min(size_bytes, full_bytes_))
    wanted_bytes_ = grown_segment_bytes(wanted_bytes_, full_bytes_);
  worker_.wake();
}

void SpareSegments::taken_into_use(const Status& outcome) {
  if (outcome && !is_refused_) return;
  MutexLock lock(mutex_);
  is_refused_ = !outcome;
  shortage_ = outcome.message();
}

void SpareSegments::space_came_back() {
  MutexLock lock(mutex_);
  try_again_ = true;
  worker_.wake();
}

void SpareSegments::wait_for_next() {
  const Deadline deadline = Clock::now() + std::chrono::seconds(5);
  MutexLock lock(mutex_);
  if (!worker_.is_running()) return;
  try_again_ = true;
  worker_.wake();
  // An attempt that is under way may have begun before there was space.
  const uint64_t enough = attempts_ + (making_ ? 2 : 1);
  while (!worker_.is_stopping() && (making_ || !has_enough()) && attempts_ < enough &&
         changed_.wait_until(mutex_, deadline))
    continue;
}

void SpareSegments::wait_until_idle(Deadline deadline) {
  MutexLock lock(mutex_);
  while (worker_.is_running() && !worker_.is_stopping() &&
         (making_ || (!has_enough() && shortage_.empty())) && changed_.wait_until(mutex_, deadline))
    continue;
}

void SpareSegments::give_back(std::unique_ptr<Segment> segment) {
  {
    MutexLock lock(mutex_);
    if (segment->header.size_bytes <= full_bytes_ && ready_.size() < kMaxReady) {
      add_ready(std::move(segment));
      changed_.notify_all();
      return;
    }
  }
  (void)disk_.remove(segment->path).is_ok();  // if that fails, the next start removes it
}

void SpareSegments::set_cluster_id(uint64_t high, uint64_t low) {
  MutexLock lock(mutex_);
  cluster_id_high_ = high;
  cluster_id_low_ = low;
}

uint64_t SpareSegments::largest_room() const {
  MutexLock lock(mutex_);
  if (is_refused_ || ready_.empty()) return 0;
  return ready_.back()->header.size_bytes - kSegmentHeaderBytes - kBeginBytes - kFooterBytes;
}

}  // namespace dqlite::raft
