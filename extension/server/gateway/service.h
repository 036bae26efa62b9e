// Whether a node serves its clients, and how many of their requests are being worked on. All threads of a
// gateway share one object. Any thread.
//
// kNodeStops: requests that run are ended and answered, and later ones are refused, so that clients send them
// to another member.
// kProcessExits: a statement that runs must not even fail. SQLite would report the error to the application's log
// function, and what that uses may be gone, since the application's main function has returned.
#pragma once

#include <atomic>

#include "codec/base/clock.h"
#include "codec/base/threads/mutex.h"

namespace dqlite::extension {

class Service {
 public:
  enum class Phase : uint8_t { kServing, kNodeStops, kProcessExits };

  [[nodiscard]] Phase phase() const { return phase_.load(); }
  [[nodiscard]] bool is_over() const { return phase() != Phase::kServing; }

  // Called before SQLite is used for a request. If it returns false, the request must not run; after true
  // `leave` must follow.
  bool enter();
  void leave();

  // Counts an answer from when it is known until it is sent. The process does not end in between.
  class Answer {
   public:
    explicit Answer(Service& service) : service_(service) { service_.count_answer(1); }
    ~Answer() { service_.count_answer(-1); }
    Answer(const Answer&) = delete;
    Answer& operator=(const Answer&) = delete;

   private:
    Service& service_;
  };
  // Waits until no answer is on its way to a client. Returns false if the deadline came first.
  bool wait_answered(Deadline deadline);

  // Ends the service. An earlier phase does not take a later one back.
  void end(Phase phase);
  // Waits until no request is being worked on. Returns false if the deadline came first.
  bool wait_empty(Deadline deadline);

 private:
  void count_answer(int change);

  std::atomic<Phase> phase_{Phase::kServing};
  Mutex mutex_;
  Condition emptied_;
  int inside_ DQLITE_GUARDED_BY(mutex_) = 0;
  int answers_ DQLITE_GUARDED_BY(mutex_) = 0;
};

}  // namespace dqlite::extension
