// The locks of a fake cluster. A free lock goes to the first claim at once, and is lost only when a test says so. Any thread.
#pragma once

#include <algorithm>
#include <map>
#include <mutex>
#include <ranges>
#include <string>
#include <utility>

#include "codec/cluster_lock.h"

namespace dqlite::vfs::test {

class FakeLocks {
 public:
  codec::LockAnswer ask(const codec::LockRequest& request) {
    using Action = codec::LockRequest::Action;
    const std::lock_guard lock(mutex_);
    if (!refusal_.is_ok()) return {.status = refusal_};

    if (request.action == Action::kClaim && !request.fence.is_set())
      grant(request.name, request.fence.claim, kOwnAddress);

    const auto held = held_.find(request.name);
    if (request.action == Action::kRelease && held != held_.end() &&
        held->second.fence.claim == request.fence.claim)
      held_.erase(held);

    const codec::LockView view =
        held_.contains(request.name) ? held_.at(request.name) : codec::LockView{request.name};
    return {.lock = view, .applied_index = epoch_, .own_address = kOwnAddress};
  }

  Status check(const codec::Fence& fence) {
    const std::lock_guard lock(mutex_);
    const bool is_current = std::ranges::contains(held_ | std::views::values, fence, &codec::LockView::fence);
    return is_current ? Status::ok() : codec::fenced_off(fence);
  }

  [[nodiscard]] size_t count() {
    const std::lock_guard lock(mutex_);
    return held_.size();
  }

  // --- what a test can make happen ---
  void expire(const std::string& name) {
    const std::lock_guard lock(mutex_);
    held_.erase(name);
  }
  // Gives a free lock to a connection on another machine.
  void hold_on(const std::string& address, const std::string& name) {
    const std::lock_guard lock(mutex_);
    grant(name, 1, address);
  }
  // Answers each request with `refusal`, unless that is ok.
  void refuse(Status refusal) {
    const std::lock_guard lock(mutex_);
    refusal_ = std::move(refusal);
  }

 private:
  static constexpr const char* kOwnAddress = "127.0.0.1:9001";

  void grant(const std::string& name, uint64_t claim, const std::string& address) {
    if (!held_.contains(name)) held_[name] = {.name = name, .fence = {++epoch_, claim}, .address = address};
  }

  std::mutex mutex_;
  std::map<std::string, codec::LockView> held_;
  uint64_t epoch_ = 0;
  Status refusal_;
};

}  // namespace dqlite::vfs::test
