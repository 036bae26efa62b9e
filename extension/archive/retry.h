// The last failure of a job, and the backoff before its next attempt. One thread.
#pragma once

#include <algorithm>
#include <exception>

#include "extension/archive/archive_monitor.h"

namespace dqlite::extension::archive {

class Retry {
 public:
  [[nodiscard]] bool is_due(UtcTime now) const { return time_between(now, failed_at_) >= backoff_; }
  [[nodiscard]] bool has_failed() const { return !failure_.is_ok(); }
  [[nodiscard]] const Status& failure() const { return failure_; }
  void reset() { *this = {}; }

  // Runs `job`, which returns a Status, and notes a failure. `now` gives the time after it.
  template <typename Job, typename Now>
  bool attempt(Job job, Now now) {
    Status status;
    try {
      status = job();
    } catch (const std::exception& error) {
      status = {Code::kFull, std::string("out of memory or threads: ") + error.what()};
    }
    if (status) return true;
    failure_ = std::move(status);
    failed_at_ = now();
    backoff_ = std::clamp(2 * backoff_, std::chrono::seconds(1), std::chrono::seconds(60));
    return false;
  }

 private:
  Status failure_;
  UtcTime failed_at_;
  std::chrono::seconds backoff_{0};
};

}  // namespace dqlite::extension::archive
