// Runs the simulation of world.h. DQLITE_SEEDS raises the number of seeds.
// clang-format off
#include <cstdlib>

#include "tests/sim/formation/world.h"

#include <CppUTest/TestHarness.h>
// clang-format on

namespace dqlite::extension::formation::sim {

TEST_GROUP(FormationSimulation){};

TEST(FormationSimulation, all_rules_hold_and_each_phase_occurs) {
  const char* given = std::getenv("DQLITE_SEEDS");
  const uint64_t seeds = 500 + (given == nullptr ? 0 : std::strtoull(given, nullptr, 10) / 5);

  std::set<Phase> phases{Phase::kStopped};
  for (uint64_t seed = 1; seed <= seeds; seed++) {
    World world(seed);
    const std::string violation = world.run();
    CHECK_TEXT(violation.empty(), ("seed " + std::to_string(seed) + " violates: " + violation).c_str());
    phases.insert(world.phases().begin(), world.phases().end());
  }
  LONGS_EQUAL(static_cast<size_t>(Phase::kStopped) + 1, phases.size());
}

}  // namespace dqlite::extension::formation::sim
