#include "raft/net/reachability.h"

#include <CppUTest/TestHarness.h>

using dqlite::raft::net::Reachability;
using dqlite::raft::net::ReachabilityTracker;

TEST_GROUP(Reachability) {
  ReachabilityTracker tracker;
  uint64_t now_ms = 70000;

  Reachability after(uint64_t duration_ms, bool is_outbound_only) {
    tracker.observe(is_outbound_only, now_ms);
    tracker.observe(is_outbound_only, now_ms += duration_ms);
    return tracker.reachability();
  }
};

TEST(Reachability, silence_in_both_directions_proves_nothing) {
  CHECK(after(2999, false) == Reachability::kStarting);
  CHECK(after(1, false) == Reachability::kNeverCalled);
  tracker.note_hello();
  CHECK(after(1000000, false) == Reachability::kCalled);
}

TEST(Reachability, members_that_answer_and_do_not_call_back_show_that_the_node_is_unreachable) {
  tracker.note_hello();
  CHECK(after(2999, true) == Reachability::kCalled);
  CHECK(after(1, true) == Reachability::kUnreachable);
  CHECK(after(0, false) == Reachability::kCalled);
  CHECK(after(2999, true) == Reachability::kCalled);
}

TEST(Reachability, a_member_that_has_just_answered_gets_its_time_to_call_back) {
  CHECK(after(2000, false) == Reachability::kStarting);
  CHECK(after(2000, true) == Reachability::kStarting);
  CHECK(after(1000, true) == Reachability::kUnreachable);
}
