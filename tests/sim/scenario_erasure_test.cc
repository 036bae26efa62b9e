// When the bytes of an old write leave the files of the Raft log.
#include <algorithm>
#include <memory>

#include "tests/sim/scenario.h"

namespace {

// A real day would take 1.7 million ticks of each host.
constexpr Micros kErasureDelay = 5 * kSecond;
constexpr Micros kErasurePeriod = 60 * kSecond;
constexpr size_t kSecretBytes = 3000;

// The padding of a write repeats one byte, which nothing else on a disk does apart from zeros.
bool has_secret(SimHost& host) {
  return std::ranges::any_of(host.disk.files(), [&](const std::string& path) {
    const dqlite::Bytes content = host.disk.content(path);
    size_t run = 0;
    for (size_t at = 1; at < content.size() && run < kSecretBytes - 1; at++)
      run = content[at] != 0 && content[at] == content[at - 1] ? run + 1 : 0;
    return run == kSecretBytes - 1;
  });
}

class ErasureScenario : public SimScenario {
 public:
  void setup() override {
    cluster.options.erasure_delay_ms = kErasureDelay / kMillisecond;
    cluster.options.erasure_period_ms = kErasurePeriod / kMillisecond;
    cluster.options.roles.grace_ms = 3'600'000;
  }
  int hosts_with_secret() {
    return static_cast<int>(
        std::ranges::count_if(cluster.hosts(), [](auto& host) { return has_secret(*host.second); }));
  }
  // Forms the cluster, and lets the first close of each host pass.
  void form_and_wait(int voters) {
    cluster.form(voters);
    cluster.world.counters[Count::kSnapshotsInstalled] = 0;  // a new member may begin with one
    cluster.run_for(2 * kErasureDelay);
  }
  void write_secret() {
    CHECK(cluster.write(1, kSecretBytes));
    CHECK(cluster.settle());
  }
};

}  // namespace

TEST_GROUP_BASE(SimErasure, ErasureScenario){};

TEST(SimErasure, a_quiet_cluster_erases_a_write_within_one_period_without_a_snapshot) {
  form_and_wait(3);
  write_secret();
  cluster.run_for(kErasurePeriod / 2);
  LONGS_EQUAL(3, hosts_with_secret());

  cluster.run_for(kErasurePeriod / 2);
  LONGS_EQUAL(0, hosts_with_secret());
  CHECK(cluster.write(1));
  CHECK(cluster.settle());
  LONGS_EQUAL(0, cluster.world.counters[Count::kSnapshotsInstalled]);
}

TEST(SimErasure, a_sole_node_whose_log_has_no_entry_erases_its_active_segment) {
  form_and_wait(1);
  write_secret();
  SimProcess& process = *cluster.host(1).process();
  process.make_checkpoint();
  CHECK(cluster.run_until([&] { return process.log().size_bytes() == 0; }, kErasureDelay));
  LONGS_EQUAL(1, hosts_with_secret());

  cluster.run_for(kErasurePeriod);
  LONGS_EQUAL(0, hosts_with_secret());
}

TEST(SimErasure, a_node_erases_soon_after_its_start) {
  form_and_wait(1);
  write_secret();
  cluster.restart(cluster.host(1));
  cluster.run_for(2 * kErasureDelay);
  LONGS_EQUAL(0, hosts_with_secret());
}

TEST(SimErasure, an_idle_node_makes_no_further_segment) {
  form_and_wait(1);
  const std::vector<std::string> files = cluster.host(1).disk.files();
  cluster.run_for(2 * kErasurePeriod);
  CHECK(files == cluster.host(1).disk.files());
}

TEST(SimErasure, an_absent_member_delays_it_to_two_periods_and_then_gets_a_snapshot) {
  form_and_wait(3);
  SimHost& away = cluster.follower();
  away.end(SimHost::End::kKill, false);
  CHECK(cluster.write(1, kSecretBytes));
  cluster.run_for(3 * kErasurePeriod / 2);
  LONGS_EQUAL(2, hosts_with_secret());

  cluster.run_for(kErasurePeriod / 2);
  LONGS_EQUAL(0, hosts_with_secret());
  away.start();
  CHECK(cluster.settle());
  LONGS_EQUAL(1, cluster.world.counters[Count::kSnapshotsInstalled]);
  check_acked_writes();
}

TEST(SimErasure, a_member_that_returns_in_time_gets_the_entries) {
  form_and_wait(3);
  SimHost& away = cluster.follower();
  away.end(SimHost::End::kKill, false);
  CHECK(cluster.write(1, kSecretBytes));
  cluster.run_for(kErasurePeriod);

  away.start();
  cluster.run_for(3 * kErasureDelay);
  CHECK(cluster.is_settled());
  LONGS_EQUAL(0, cluster.world.counters[Count::kSnapshotsInstalled]);
  LONGS_EQUAL(0, hosts_with_secret());
}

TEST(SimErasure, a_hold_keeps_the_entries_until_it_moves) {
  const auto after = std::make_shared<Index>(0);
  cluster.options.log_hold = [after] { return LogHold{*after, UINT64_MAX}; };
  form_and_wait(1);
  write_secret();
  cluster.run_for(3 * kErasurePeriod);
  LONGS_EQUAL(1, hosts_with_secret());

  *after = cluster.host(1).process()->log().last_index();
  cluster.run_for(2 * kErasureDelay);
  LONGS_EQUAL(0, hosts_with_secret());
}

TEST(SimErasure, a_full_disk_only_postpones_it) {
  form_and_wait(1);
  write_secret();
  cluster.host(1).fill_disk();
  cluster.run_for(kErasurePeriod);
  CHECK(cluster.write(1));
  LONGS_EQUAL(1, hosts_with_secret());

  cluster.host(1).empty_disk();
  cluster.run_for(2 * kErasureDelay);
  LONGS_EQUAL(0, hosts_with_secret());
}
