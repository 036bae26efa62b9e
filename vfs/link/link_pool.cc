#include "vfs/link/link_pool.h"

#include <algorithm>
#include <new>
#include <thread>

namespace dqlite::vfs {

void LinkPool::pause(Deadline deadline) const {
  std::this_thread::sleep_until(std::min(deadline, Clock::now() + timings_.retry_pause));
}

Result<std::shared_ptr<Link>> LinkPool::take(Deadline deadline) {
  {
    MutexLock lock(mutex_);
    while (!idle_.empty()) {
      std::shared_ptr<Link> link = std::move(idle_.back());
      idle_.pop_back();
      if (is_current(*link) && !link->is_outdated()) return link;
    }
  }
  for (;; pause(deadline)) {
    const uint64_t peer = dialer_.peer();
    Result<std::unique_ptr<Link>> link = dialer_.dial(deadline);
    if (link && dialer_.peer() != peer && Clock::now() < deadline) continue;  // it may lead to either
    if (link) {
      (*link)->peer = peer;
      return std::shared_ptr<Link>(std::move(*link));
    }
    if (failure_class(link.status().code()) != FailureClass::kTemporary) return link.status();
    if (Clock::now() >= deadline) return Status(Code::kTimeout, link.status().message());
  }
}

Result<sharing::Frame> LinkPool::receive(Link& link, Deadline deadline) {
  for (;;) {
    Result<sharing::Frame> frame = link.receive(std::min(deadline, Clock::now() + peer_check_));
    if (frame || link.is_broken() || !is_current(link) || Clock::now() >= deadline) return frame;
  }
}

bool LinkPool::is_silent(const Link& link, Deadline asked_at) const {
  if (!dialer_.crosses_network()) return false;
  return Clock::now() >= std::max(asked_at, link.last_heard()) + timings_.link_timeout.load();
}

void LinkPool::put_back(std::shared_ptr<Link> link) noexcept {
  if (link->is_broken()) return;
  try {
    MutexLock lock(mutex_);
    if (idle_.size() < kMostIdle) idle_.push_back(std::move(link));
  } catch (const std::bad_alloc&) {
    // The link is closed.
  }
}

void LinkPool::clear() {
  MutexLock lock(mutex_);
  idle_.clear();
}

}  // namespace dqlite::vfs
