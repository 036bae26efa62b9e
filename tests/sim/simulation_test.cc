// Fixed seeds: each of them holds, and each run can be repeated. DQLITE_SIM_SEEDS sets their number.
// `tests/sim/run --every-event` checks that every kind of event happens, which takes several hundred seeds.
#include "tests/sim/simulation.h"

#include <CppUTest/TestHarness.h>

#include <cstdlib>

using namespace dqlite::raft;
using namespace dqlite::raft::sim;

namespace {

uint64_t seed_count() {
  const char* given = std::getenv("DQLITE_SIM_SEEDS");
  return given != nullptr ? std::strtoull(given, nullptr, 10) : 120;
}

// The seeds with a name have failed without the erasure, which would give them another run.
std::string violation_of_seed(uint64_t seed, std::set<Fault> without = {Fault::kErasure}) {
  SimulationOptions options;
  options.without = std::move(without);
  options.seed = seed;
  return Simulation(options).run();
}

}  // namespace

TEST_GROUP(SimSeeds){};

TEST(SimSeeds, every_seed_is_safe_and_then_live) {
  for (uint64_t seed = 1; seed <= seed_count(); seed++) {
    const std::string violation = violation_of_seed(seed, {});
    if (!violation.empty()) {
      FAIL(("seed " + std::to_string(seed) + ": " + violation + "\nreplay it: tests/sim/run --seed " +
            std::to_string(seed) + " --trace")
               .c_str());
    }
  }
}

TEST(SimSeeds, full_disk_delays_the_record_of_a_restore) {
  STRCMP_EQUAL("", violation_of_seed(5339).c_str());
}

TEST(SimSeeds, snapshot_arrives_when_a_majority_is_to_be_restored) {
  STRCMP_EQUAL("", violation_of_seed(11520).c_str());
}

TEST(SimSeeds, a_clean_stop_ends_while_the_leases_are_checked) {
  STRCMP_EQUAL("", violation_of_seed(10027).c_str());
}

TEST(SimSeeds, a_crash_in_the_middle_meets_a_thread_that_has_ended) {
  STRCMP_EQUAL("", violation_of_seed(29154).c_str());
}

TEST(SimSeeds, the_same_seed_is_the_same_run) {
  for (uint64_t seed = 1; seed <= 8; seed++) {
    SimulationOptions options;
    options.seed = seed;
    Simulation first(options);
    Simulation second(options);
    const std::string violation = first.run();
    STRCMP_EQUAL(violation.c_str(), second.run().c_str());
    CHECK_TEXT(first.trace_hash() == second.trace_hash(), std::to_string(seed).c_str());
    options.seed = seed + 1000;
    Simulation other(options);
    other.run();
    CHECK(other.trace_hash() != first.trace_hash());
  }
}

TEST(SimSeeds, a_broken_promise_is_found) {
  SimCluster cluster(1);
  cluster.form(3);
  CHECK(cluster.write(10));
  InvariantChecker& checker = cluster.world.checker;
  checker.committed(1, {5, 99}, 99);
  STRCMP_CONTAINS("state machine safety", checker.violation().c_str());
}

TEST(SimSeeds, a_class_of_faults_can_be_left_out) {
  SimulationOptions options;
  for (size_t i = 0; i < kFaults; i++) options.without.insert(static_cast<Fault>(i));
  Simulation simulation(options);
  STRCMP_EQUAL("", simulation.run().c_str());
  LONGS_EQUAL(0, simulation.counters()[Count::kMessagesRepeated]);
  LONGS_EQUAL(0, simulation.counters()[Count::kPowerLosses]);
  CHECK(simulation.counters()[Count::kWritesAcked] > 0);
}
