// The leader that a member has named a moment ago. With it, reads in quick succession need not ask the member again.
//
// It has no clock and does no I/O. Each SQLite connection has its own, for dqlite_query(); one thread at a time.
#pragma once

#include <chrono>
#include <optional>
#include <string>

#include "codec/base/clock.h"

namespace dqlite::extension {

class RecentLeader {
 public:
  // A former leader refuses a statement. But if this were longer, a node of another cluster could take its address in time.
  static constexpr std::chrono::seconds kLifetime{1};

  // Replaces what was known. `asked_at` is when the request to `member` began.
  void note(const std::string& member, const std::string& leader, Clock::time_point asked_at) {
    member_ = member;
    leader_ = leader;
    expires_at_ = asked_at + kLifetime;
  }

  void forget() { expires_at_ = Clock::time_point::min(); }

  // Returns the address of the leader, or nothing if `member` must be asked.
  [[nodiscard]] std::optional<std::string> named_by(const std::string& member, Clock::time_point now) const {
    if (member != member_ || now >= expires_at_) return std::nullopt;
    return leader_;
  }

 private:
  std::string member_;
  std::string leader_;
  Clock::time_point expires_at_ = Clock::time_point::min();
};

}  // namespace dqlite::extension
