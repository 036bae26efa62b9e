#include "vfs/sharing/read_link.h"

#include <new>
#include <utility>

namespace dqlite::vfs {

void ReadLink::release(uint64_t mapping) noexcept {
  try {
    MutexLock lock(releasing_);
    released_.push_back(mapping);
  } catch (const std::bad_alloc&) {
    // The host keeps the mapping until the link ends.
  }
}

void ReadLink::send_releases() {
  if (!mutex_.try_lock()) return;
  const MutexLock lock(mutex_, std::adopt_lock);
  if (skip_late_answer(Clock::now()) && queue_releases()) (void)link_->flush(Clock::now());
}

bool ReadLink::queue_releases() {
  MutexLock lock(releasing_);
  for (const uint64_t mapping : released_) link_->queue(sharing::Release{mapping});
  return !std::exchange(released_, {}).empty();
}

bool ReadLink::skip_late_answer(Deadline deadline) {
  if (!is_answer_due_) return true;
  const Result<sharing::Frame> frame = link_->receive(deadline);
  if (!frame) return false;
  is_answer_due_ = false;
  const Result<sharing::Done> done = sharing::decode<sharing::Done>(*frame);
  if (!link_->take_descriptors().empty() && done) release(done->number);  // the answer to a Map
  return true;
}

}  // namespace dqlite::vfs
