// Several writers on a follower that share one lease, in an order that the test chooses. `host` leads.
//
// Only a guest waits in the follower's queue without a gap, because a busy handler wakes up now and then. So all
// writers but the first are guests.
#pragma once

#include <deque>
#include <initializer_list>

#include "tests/vfs/sharing/machines.h"

namespace dqlite::vfs::test {

// Returns a statement that appends a decimal digit to the counter, which begins at 1 and so shows the order of commits.
std::string append_digit(int digit);

// A connection, and the result of the statements that it runs on another thread.
struct RoundWriter {
  RoundWriter(Machine& machine, bool is_guest);

  void start(const std::string& text) { code = sql.start(text); }
  // True if the statements do not return within a moment.
  [[nodiscard]] bool keeps_waiting() const;

  const std::unique_ptr<Guest> guest;  // null: the connection is the host's
  Session sql;
  std::future<int> code;
};

struct Rounds : HostAndGuest {
  // No place in a queue and no lease is lost by time.
  explicit Rounds(bool with_read_leases = false);

  RoundWriter& writer(size_t number);
  // Lets writer n run text n. The lease is granted when all of them wait.
  void begin_round(const std::vector<std::string>& texts);
  void begin_round_of_three() { begin_round({append_digit(1), append_digit(2), append_digit(3)}); }
  // The same in two steps.
  void queue_round(const std::vector<std::string>& texts);
  void grant_lease() { host.write_lock().release(&gate); }
  // Pauses the leader, and returns when it has appended the proposals of three writers.
  void propose_three();
  // Returns when the follower has sent `count` proposals, all of which are still on its tip.
  void await_sent(size_t count);
  // Checks the results of the first writers.
  void check_codes(std::initializer_list<int> expected);

  static void await_waiting(Machine& machine, size_t count, const std::string& name = "app.db");
  static size_t proposals_on(Machine& machine);
  // Returns the committed counter, when `machine` has applied all that it can.
  static long counter_on(Machine& machine);
  void set_counter(long value);

  Machine follower{cluster};
  RoundWriter rival{host, true};  // a guest of the leader
  bool is_first_a_guest = false;
  const LockOwner gate;  // holds the leader's lock while a round is queued
  std::deque<RoundWriter> writers;
};

}  // namespace dqlite::vfs::test
