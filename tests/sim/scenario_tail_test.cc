// How much of the log stays behind a checkpoint.
#include "tests/sim/scenario.h"

TEST_GROUP_BASE(SimTail, SimScenario){void checkpoint_all(){cluster.run_for(2 * kSecond);
for (const auto& [number, host] : cluster.hosts()) {
  if (host->is_up()) host->process()->make_checkpoint();
}
cluster.run_for(kSecond);
}
}
;

TEST(SimTail, it_is_long_only_while_a_member_needs_it) {
  cluster.form(3);
  SimHost& away = cluster.follower();
  const Index held = away.process()->log().last_index();
  away.end(SimHost::End::kKill, false);
  CHECK(cluster.write(50, cluster.options.log_tail_bytes / 100));
  checkpoint_all();
  CHECK(cluster.leader()->process()->log().start().last.index <= held);
  CHECK(cluster.follower().process()->log().start().last.index <= held);
  away.start();
  CHECK(cluster.write(1));
  CHECK(cluster.settle());
  checkpoint_all();
  for (const auto& [number, host] : cluster.hosts())
    CHECK(host->process()->log().size_bytes() <= cluster.options.log_tail_bytes / 16);
}
