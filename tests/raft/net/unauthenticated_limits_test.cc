#include "raft/net/unauthenticated_limits.h"

#include <CppUTest/TestHarness.h>

using dqlite::raft::net::UnauthenticatedLimits;
using Pool = UnauthenticatedLimits::Pool;

TEST_GROUP(UnauthenticatedLimits) {
  UnauthenticatedLimits limits;

  // Lets a host begin handshakes of a millisecond as fast as it may. Returns how many it got.
  int flood(const std::string& host, int ticks) {
    int count = 0;
    for (int tick = 0; tick < ticks; tick++) {
      for (; limits.has_time(limits.pool_of(host)); count++)
        limits.spend(limits.pool_of(host), host, std::chrono::milliseconds(1));
      limits.begin_tick();
    }
    return count;
  }
};

TEST(UnauthenticatedLimits, K19_a_host_that_proves_nothing_gets_few_handshakes_and_takes_none_from_others) {
  LONGS_EQUAL(5, flood("a", 1));
  flood("a", 10);
  LONGS_EQUAL(20, flood("a", 100));
  LONGS_EQUAL(5, flood("b", 1));
}

TEST(UnauthenticatedLimits, a_suspect_is_forgiven_by_a_proof_or_after_a_minute) {
  flood("a", 10);
  flood("b", 10);
  limits.note_proof("a");
  CHECK_TRUE(limits.pool_of("a") == Pool::kAcquainted);
  CHECK_TRUE(limits.pool_of("b") == Pool::kSuspects);
  for (int tick = 0; tick < 1200; tick++) limits.begin_tick();
  CHECK_TRUE(limits.pool_of("b") == Pool::kUnknown);
}
