#include "raft/net/mtu_probes.h"

#include <CppUTest/TestHarness.h>

using dqlite::raft::net::MtuVerdict;

TEST_GROUP(MtuVerdict) {
  using Outcome = MtuVerdict::Outcome;
  MtuVerdict verdict;

  bool drops_after(size_t count, Outcome outcome) {
    for (size_t i = 0; i < count; i++) verdict.add(outcome);
    return verdict.drops_large_packets();
  }
};

TEST(MtuVerdict, path_that_also_loses_small_packets_is_not_reported) {
  CHECK_FALSE(drops_after(MtuVerdict::kLostProbes - 1, Outcome::kUnacknowledged));
  CHECK_FALSE(drops_after(1, Outcome::kUnconnected));
  CHECK_FALSE(drops_after(MtuVerdict::kLostProbes - 1, Outcome::kUnacknowledged));
}

TEST(MtuVerdict, one_acknowledgement_ends_the_report) {
  CHECK(drops_after(MtuVerdict::kLostProbes, Outcome::kUnacknowledged));
  CHECK_FALSE(drops_after(1, Outcome::kAcknowledged));
}

TEST(MtuVerdict, report_ends_when_the_member_is_down) {
  CHECK(drops_after(MtuVerdict::kLostProbes, Outcome::kUnacknowledged));
  CHECK(drops_after(1, Outcome::kUnconnected));
  CHECK_FALSE(drops_after(1, Outcome::kUnconnected));
}
