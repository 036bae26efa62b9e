// The limits for clients of the gateway, and the figures that the gateway reports to dqlite_status and HTTP. Any thread.
#pragma once

#include <atomic>
#include <string>
#include <utility>

#include "codec/base/mutex.h"

namespace dqlite::extension {

struct ClientLimits {
  int clients = 500;    // at the same time; 0: no client is served
  int idle_ms = 10000;  // how long a transaction, a request or an answer may wait for its client
};

class ClientCounts {
 public:
  [[nodiscard]] size_t connected() const { return connected_; }
  void set_connected(size_t count) { connected_ = count; }

  // Returns why no clients are served, or why some were refused; otherwise an empty text.
  [[nodiscard]] std::string problem() {
    const MutexLock lock(mutex_);
    return problem_;
  }
  void set_problem(std::string problem) {
    const MutexLock lock(mutex_);
    problem_ = std::move(problem);
  }

 private:
  std::atomic<size_t> connected_{0};
  Mutex mutex_;
  std::string problem_ DQLITE_GUARDED_BY(mutex_);
};

}  // namespace dqlite::extension
