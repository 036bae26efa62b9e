#include "vfs/commit/proposal_batch.h"

#include "codec/command.h"
#include "tests/vfs/fixture.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

TEST_GROUP(ProposalBatch) {
  TemporaryDirectory directory{TemporaryDirectory::Place::kMemory};
  TestNode node{directory.path()};
  ProposalBatch batch{node.cluster(), kLockTimings, [](uint64_t) { FAIL("a proposal was lost"); }};
  Deadline now;
  uint64_t last_id = 0;

  void setup() override {
    node.cluster().gain_leadership();
  }
  static SharedBytes payload(uint64_t id) {
    return std::make_shared<const Bytes>(codec::encode(codec::Command(codec::TransactionAbort{id})));
  }
  bool propose(size_t queued) {
    last_id++;
    return batch.propose({last_id, 0, {}, payload(last_id)}, queued, now);
  }
};

TEST(ProposalBatch, a_short_queue_holds_nothing_back) {
  CHECK_FALSE(propose(0));
  CHECK_FALSE(propose(1));
  LONGS_EQUAL(2, node.cluster().proposals());
}

TEST(ProposalBatch, a_batch_leaves_in_order_when_a_third_of_the_line_is_left) {
  CHECK_TRUE(propose(12));
  for (size_t queued = 11; queued > 4; queued--) CHECK_FALSE(propose(queued));
  LONGS_EQUAL(0, node.cluster().proposals());
  propose(4);
  node.cluster().wait_idle();
  const std::vector<LogEntry> log = node.cluster().log();
  LONGS_EQUAL(10, log.size());
  for (uint64_t id = 1; id <= last_id; id++) CHECK(*payload(id) == *log[id].payload);
}

TEST(ProposalBatch, after_a_batch_that_stood_still_nothing_is_held_for_a_while) {
  CHECK_TRUE(propose(8));
  now += kLockTimings.batch_delay;
  batch.time_out(1, now);
  CHECK_FALSE(propose(8));
  now += std::chrono::seconds(1);
  CHECK_TRUE(propose(8));
  batch.time_out(1, now);
  LONGS_EQUAL(2, node.cluster().proposals());
}
