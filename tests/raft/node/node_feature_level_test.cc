// The cluster's feature level, and entries that end a stream. tests/released has the tests with real older versions.
#include <algorithm>
#include <filesystem>

#include "raft/log/node_files.h"
#include "tests/raft/node/test_node.h"

using namespace dqlite;
using namespace dqlite::raft;

TEST_GROUP(NodeFeatureLevel) {
  static constexpr uint32_t kLevel = kFeatureLevelEndedStreams;
  static constexpr uint64_t kStream = 1;
  TestNode a;
  TestNode b;
  TestNode c;

  static Status raise_on(const TestNode& node) {
    return node.node->raise_feature_level(kLevel, timeout());
  }
  static bool reaches_level(const TestNode& node) {
    return eventually([&] { return node.node->status().feature_level == kLevel; });
  }
  static Status end_stream(const TestNode& node) {
    return node.node->propose_anywhere(std::make_shared<const Bytes>(Bytes{'e'}), timeout(), kStream)
        .status();
  }
  // Reads the identity as a version does that supports only the first level.
  static Status read_as_older_version(const TestNode& node) {
    NodeFile first_format = node_files::kIdentity;
    first_format.newest_version = 1;
    return read_node_file_copy(posix_disk(), node.options.directory, first_format, 0).status();
  }
  static bool knows_all_versions(const TestNode& node) {
    const std::vector<MemberStatus> members = node.node->status().members;
    return std::none_of(members.begin(), members.end(),
                        [](const MemberStatus& each) { return each.version.empty(); });
  }
};

TEST(NodeFeatureLevel, it_rises_once_on_request_of_a_follower_and_marks_every_directory) {
  found_three(a, b, c);
  LONGS_EQUAL(kFirstFeatureLevel, b.node->status().feature_level);
  FAILS_WITH(Code::kRefused, "feature level 2", end_stream(b));
  WORKS(read_as_older_version(b));
  WORKS(raise_on(b));
  for (const TestNode* node : {&a, &b, &c}) {
    CHECK(reaches_level(*node));
    FAILS_WITH(Code::kUnsupported, "format version 2", read_as_older_version(*node));
  }
  const Index last = a.node->status().last_index;
  WORKS(raise_on(c));
  LONGS_EQUAL(last, a.node->status().last_index);
}

TEST(NodeFeatureLevel, no_proposal_follows_the_end_of_its_stream) {
  found_three(a, b, c);
  WORKS(raise_on(b));
  WORKS(end_stream(b));
  a.node->propose({.id = 900001,
                   .term = a.node->status().term,
                   .bases = {{kStream, {}}},
                   .payload = std::make_shared<const Bytes>(Bytes{'x'})});
  CHECK(a.state_machine->wait_event("dropped 900001"));
  FAILS_WITH(Code::kNotCommitted, "was dropped", a.state_machine->drop_reason(900001));
}

TEST(NodeFeatureLevel, a_level_that_this_build_lacks_is_refused) {
  a.start();
  a.found();
  FAILS_WITH(Code::kRefused, "member 1", a.node->raise_feature_level(kSupportedFeatureLevel + 1, timeout()));
}

TEST(NodeFeatureLevel, a_member_that_is_down_does_not_block_it_after_a_restart_of_the_others) {
  found_three(a, b, c);
  CHECK(eventually([&] { return knows_all_versions(a) && knows_all_versions(b); }));
  for (TestNode* node : {&c, &b, &a}) node->stop();
  a.start();
  b.start();
  WORKS(raise_on(b));
  c.start();
  CHECK(reaches_level(c));
}

TEST(NodeFeatureLevel, a_member_whose_version_is_unknown_is_named_and_waited_for) {
  a.start();
  a.found();
  b.start();
  b.join(a);
  b.stop();
  a.stop();
  CHECK(std::filesystem::remove(a.options.directory + "/levels"));
  a.start();
  leader_of({&a});
  FAILS_WITH(Code::kTimeout, b.options.listen.c_str(),
             a.node->raise_feature_level(kLevel, Clock::now() + std::chrono::milliseconds(200)));
  WORKS(read_as_older_version(a));
  b.start();
  WORKS(raise_on(a));
}

TEST(NodeFeatureLevel, it_outlives_compaction_and_reaches_a_joiner_by_snapshot) {
  a.options.log_tail_bytes = 0;
  a.start();
  a.found();
  WORKS(raise_on(a));
  const Index raised_at = a.node->status().last_index;
  a.write("x");
  a.checkpoint();
  CHECK(eventually([&] { return a.node->status().log_start >= raised_at; }));
  a.stop();
  a.start();
  LONGS_EQUAL(kLevel, a.node->status().feature_level);
  b.start();
  b.join(a);
  CHECK(b.state_machine->has_event("installed"));
  CHECK(reaches_level(b));
  FAILS_WITH(Code::kUnsupported, "format version 2", read_as_older_version(b));
}

TEST(NodeFeatureLevel, it_outlives_a_forced_recovery) {
  found_three(a, b, c);
  WORKS(raise_on(a));
  CHECK(reaches_level(b));
  a.kill();
  c.kill();
  CHECK(eventually([&] { return b.node->node_state() == NodeState::kLeaderless; }));
  WORKS(b.node->recover(true, timeout()).status());
  LONGS_EQUAL(kLevel, b.node->status().feature_level);
  WORKS(end_stream(b));
}
