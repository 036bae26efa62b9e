// Decides whether a thread polls for its next event for a moment before it sleeps.
//
// An idle processor takes 20 to 50 us to wake, above all in a virtual machine, and a COMMIT on three nodes
// needs several such wake-ups, one after the other. So a loop that has peers polls first if nearly all of its
// last waits were short. It polls for kShortWait at most, and yields its processor between two polls. After
// two long waits it sleeps at once again, so a node with little to do never polls.
//
// Polling needs a processor that no other thread wants. On a busy one a yield may cost a whole time slice,
// since the kernel preempts the other thread for one that wakes up, but not for one that polls. And in a
// container with a CPU quota, polling may use up the quota, and the kernel then stops the container for the
// rest of a period of 100 ms. So a thread whose poll was delayed does not poll again for a hundred times the
// delay: at most a hundredth of the time is lost. Not thread-safe.
#pragma once

#include <chrono>

#include "codec/base/clock.h"

namespace dqlite::raft {

class BusyPoll {
 public:
  // Longest wait that counts as short, and the longest time to poll. It must cover the sync of a follower and
  // two slow wake-ups: else a leader that sleeps never sees the short waits that polling would bring.
  static constexpr std::chrono::microseconds kShortWait{600};
  // Number of short waits in a row after which the next one is expected to be short. A long wait undoes as
  // many, of twice as many at most.
  static constexpr int kShortWaitsInARow = 8;
  // Time between two polls from which on the processor counts as busy: the shortest time slice of
  // Linux. The threads of a COMMIT and the applier, which do a little work and sleep again, take less.
  static constexpr std::chrono::microseconds kKeptAway{700};
  static constexpr int kSleepFactor = 100;
  static constexpr std::chrono::seconds kLongestSleep{10};

  // Time to poll in a wait that begins now; zero: sleep at once.
  [[nodiscard]] Clock::duration timeout(Clock::time_point now) const;
  // Reports the duration of a wait, polling and asleep, including the time to handle what arrived.
  void ended(Clock::duration wait);
  // Reports a poll at `now`; the one before was at `last`.
  void polled(Clock::time_point last, Clock::time_point now);

 private:
  int short_waits_ = 0;
  Clock::time_point sleeps_until_;
};

}  // namespace dqlite::raft
