// The holder's side of base::FileBarrier. One thread; no call blocks.
#pragma once

#include <atomic>
#include <deque>
#include <string>

#include "codec/base/clock.h"
#include "codec/base/net/file_barrier.h"
#include "extension/programs/files/tree/directory.h"

namespace dqlite::launcher::files {

class BarrierServer {
 public:
  // `events` is the inotify instance. Replaces the socket of an earlier run. The state is kBusy at first.
  static Result<BarrierServer> open(const std::string& path, int events);

  // It is readable when a request has arrived.
  [[nodiscard]] int descriptor() const { return listener_.get(); }
  void set_state(base::BarrierState state) { state_->store(state); }

  // Must be called before the flush that is to answer the requests.
  void accept_requests();
  [[nodiscard]] bool has_requests() const { return !requests_.empty(); }
  // Answers the requests that were accepted before `accepted_before`.
  void answer(const Status& outcome, Deadline accepted_before = Deadline::max());

 private:
  struct Request {
    Descriptor socket;
    Deadline accepted_at;
  };

  BarrierServer() = default;

  int events_ = -1;
  Descriptor listener_;
  Descriptor memory_;
  std::atomic<base::BarrierState>* state_ = nullptr;  // mapped until the process exits
  std::deque<Request> requests_;
};

}  // namespace dqlite::launcher::files
