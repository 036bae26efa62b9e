// Asks which node is at an address, where nobody listens, or somebody does not answer.
#include "raft/net/exchange.h"

// clang-format off
#include "tests/raft/net/silent_listener.h"

#include <CppUTest/TestHarness.h>
// clang-format on

using namespace dqlite;
using namespace dqlite::raft;
using namespace dqlite::raft::net;

TEST_GROUP(Probes) {
  uv_loop_t loop;
  Context context;
  int answers = 0;
  const SilentListener silent;
  const base::Address address = *base::parse_address(silent.address());

  void setup() override {
    uv_loop_init(&loop);
    context.loop = &loop;
  }
  void teardown() override {
    uv_run(&loop, UV_RUN_DEFAULT);
    LONGS_EQUAL(0, uv_loop_close(&loop));
  }
  void ask(Probes & probes) {
    probes.ask(address, 0, {}, std::nullopt, [this](const Result<ProbeAnswer>&) { answers++; });
  }
  void run_until_awaited(const Probes& probes) {
    while (!probes.awaits(address)) uv_run(&loop, UV_RUN_ONCE);
  }
};

TEST(Probes, one_that_has_no_connection_yet_can_be_given_up_alone) {
  Probes probes(context);
  ask(probes);
  CHECK_FALSE(probes.awaits(address));
  probes.cancel_unreached();
  ask(probes);
  run_until_awaited(probes);
  probes.cancel_unreached();
  CHECK(probes.awaits(address));
  LONGS_EQUAL(0, answers);
}

TEST(Probes, whoever_says_nothing_is_given_up_in_the_end) {
  Probes probes(context, 5000);
  ask(probes);
  run_until_awaited(probes);
  loop.time += 4000;
  probes.tick();
  LONGS_EQUAL(0, answers);
  loop.time += 1001;
  probes.tick();
  LONGS_EQUAL(1, answers);
  CHECK_FALSE(probes.awaits(address));
}
