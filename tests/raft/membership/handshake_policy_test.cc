// Which nodes may talk to a member [B7, M11, M12, M13].
#include "raft/membership/handshake_policy.h"

#include "raft/loop/completion.h"
#include "raft/net/peer_version.h"
#include "raft/recovery/force_new_cluster.h"
#include "tests/raft/node/test_node.h"

using namespace dqlite;
using namespace dqlite::raft;

TEST_GROUP(HandshakePolicy) {
  TemporaryDirectory directory;
  std::unique_ptr<IdentityFile> file;
  JobQueue reader{std::make_unique<ThreadExecutor>()};
  std::unique_ptr<HandshakePolicy> handshake;

  void setup() override {
    WORKS(reader.start("reader", [](const Status&) {}));
    start_process();
  }
  void teardown() override {
    reader.close();
    CHECK(reader.wait_ended(timeout()));
  }
  // Starts this node again, as member 1 of cluster 5.
  void start_process() {
    handshake.reset();
    file.reset();
    Result<std::unique_ptr<IdentityFile>> opened = IdentityFile::open(posix_disk(), directory.path() + "/n");
    WORKS(opened.status());
    file = std::move(*opened);
    handshake = std::make_unique<HandshakePolicy>(*file, reader);
    Identity identity = file->identity();
    identity.node_id = 1;
    identity.cluster_id = {5, 5};
    handshake->set_identity(identity, "here:1");
    Configuration configuration;
    configuration.members = {{1, identity.instance, "here:1", MemberRole::kVoter, false},
                             {2, 22, "there:2", MemberRole::kVoter, false}};
    handshake->set_configuration(configuration);
  }
  static Member member_2() {
    return {2, 22, "there:2", MemberRole::kVoter, false};
  }
  static net::Hello of_member_2(uint64_t counter = 1, uint64_t nonce = 1) {
    net::Hello hello;
    hello.cluster_id = {5, 5};
    hello.node_id = 2;
    hello.expected_id = 1;
    hello.instance = 22;
    hello.boot_counter = counter;
    hello.boot_nonce = nonce;
    hello.address = "there:2";
    hello.release = net::kOldestPeerRelease;
    return hello;
  }
  // Waits until what was learned is on the disk.
  void settle() {
    auto done = std::make_shared<Completion<Status>>();
    reader.post([done] { done->complete(Status::ok()); });
    CHECK(done->wait(timeout()).has_value());
  }
};

TEST(HandshakePolicy, a_member_is_welcome_and_its_address_remembered) {
  net::Hello hello = of_member_2();
  hello.address = "moved:3";
  WORKS(handshake->judge_hello(hello));
  STRCMP_EQUAL("moved:3", handshake->address_of(member_2()).c_str());
}

TEST(HandshakePolicy, the_version_of_a_member_is_that_of_its_newest_start) {
  STRCMP_EQUAL("", handshake->version_of(member_2()).c_str());
  CHECK_FALSE(handshake->needs_hello(member_2()));
  WORKS(handshake->judge_hello(of_member_2()));
  STRCMP_EQUAL(net::kOldestPeerRelease, handshake->version_of(member_2()).c_str());

  WORKS(handshake->learn({{{22, 2, 7, true}}}, true));
  STRCMP_EQUAL("", handshake->version_of(member_2()).c_str());
  CHECK_TRUE(handshake->needs_hello(member_2()));

  net::Hello upgraded = of_member_2(2, 7);
  upgraded.release = "3.4.5";
  WORKS(handshake->judge_answer(2, upgraded));
  STRCMP_EQUAL("3.4.5", handshake->version_of(member_2()).c_str());
  CHECK_FALSE(handshake->needs_hello(member_2()));
}

TEST(HandshakePolicy, only_what_a_member_says_to_this_one_is_a_testimony) {
  size_t heard = 0;
  handshake->set_peer_record_hooks({{}, [&heard](const net::Hello&) { heard++; }});
  WORKS(handshake->judge_sighting(of_member_2()));
  LONGS_EQUAL(0, heard);
  WORKS(handshake->judge_answer(2, of_member_2()));
  LONGS_EQUAL(1, heard);
  WORKS(handshake->judge_hello(of_member_2()));
  LONGS_EQUAL(2, heard);
}

TEST(HandshakePolicy, C2_a_member_of_a_cluster_that_was_left_by_force_is_told_so) {
  Identity identity = file->identity();
  identity.node_id = 1;
  identity.cluster_id = {6, 6};
  identity.former_clusters = {{5, 5}};
  handshake->set_identity(identity, "here:1");
  FAILS_WITH(Code::kRefused, "became a new cluster through dqlite_recover('force')",
             handshake->judge_hello(of_member_2()));
  FAILS_WITH(Code::kRefused, "move its directory away, and let it join here:1",
             handshake->judge_hello(of_member_2()));
}

TEST(HandshakePolicy, C3_what_another_member_heard_of_where_a_member_is_now_is_believed) {
  CHECK(handshake->address_of(member_2()) == member_2().address);
  WORKS(handshake->learn({{{22, 7, 9, false, "moved:3"}}}, false));
  STRCMP_EQUAL("moved:3", handshake->address_of(member_2()).c_str());
  CHECK(handshake->take_news());
  STRCMP_EQUAL("moved:3", handshake->report().starts[1].address.c_str());
  // News of an earlier start is old. For a later start, no address is known yet.
  WORKS(handshake->learn({{{22, 6, 8, false, "there:2"}}}, false));
  STRCMP_EQUAL("moved:3", handshake->address_of(member_2()).c_str());
  WORKS(handshake->learn({{{22, 8, 10, false}}}, false));
  CHECK(handshake->address_of(member_2()) == member_2().address);
  WORKS(handshake->learn({{{22, 8, 10, false, "again:4"}}}, false));
  STRCMP_EQUAL("again:4", handshake->address_of(member_2()).c_str());
}

TEST(HandshakePolicy, one_who_is_not_in_the_configuration_yet_is_welcome) {
  net::Hello hello = of_member_2();
  hello.node_id = 3;
  hello.instance = 33;
  WORKS(handshake->judge_hello(hello));
}

TEST(HandshakePolicy, M12_another_cluster_is_refused) {
  net::Hello hello = of_member_2();
  hello.cluster_id = {6, 6};
  FAILS_WITH(Code::kRefused, "belongs to cluster", handshake->judge_hello(hello));
  FAILS_WITH(Code::kRefused, "belongs to cluster", handshake->judge_answer(2, hello));
  hello.node_id = 0;
  FAILS_WITH(Code::kRefused, "belongs to cluster", handshake->judge_hello(hello));
}

TEST(HandshakePolicy, M11_another_instance_under_a_members_id_is_refused) {
  net::Hello hello = of_member_2();
  hello.instance = 23;
  FAILS_WITH(Code::kRefused, "is not the node that joined with this id", handshake->judge_hello(hello));
}

TEST(HandshakePolicy, M9_one_that_was_removed_is_told_so_whomever_it_expects) {
  handshake->set_removed([](NodeId id) { return id == 2; });
  FAILS_WITH(Code::kNotFound, "was removed from the cluster", handshake->judge_hello(of_member_2()));
  net::Hello hello = of_member_2();
  hello.expected_id = 9;
  FAILS_WITH(Code::kNotFound, "was removed from the cluster", handshake->judge_hello(hello));
  hello.cluster_id = {6, 6};
  FAILS_WITH(Code::kRefused, "belongs to cluster", handshake->judge_hello(hello));
}

TEST(HandshakePolicy, M13_this_nodes_own_id_is_refused) {
  net::Hello hello = of_member_2();
  hello.node_id = 1;
  FAILS_WITH(Code::kRefused, "one directory is a copy", handshake->judge_hello(hello));
}

TEST(HandshakePolicy, one_who_expects_another_member_is_told) {
  net::Hello hello = of_member_2();
  hello.expected_id = 9;
  FAILS_WITH(Code::kRefused, "member 9 was expected", handshake->judge_hello(hello));
  FAILS_WITH(Code::kRefused, "member 3 was expected, but this is member 2",
             handshake->judge_answer(3, of_member_2()));
}

TEST(HandshakePolicy, B7_a_boot_counter_that_goes_back_is_refused_also_after_a_restart) {
  WORKS(handshake->judge_hello(of_member_2(7, 1)));
  FAILS_WITH(Code::kRefused, "copied or restored directory", handshake->judge_hello(of_member_2(6, 2)));
  settle();
  start_process();
  FAILS_WITH(Code::kRefused, "copied or restored directory", handshake->judge_hello(of_member_2(6, 2)));
  WORKS(handshake->judge_hello(of_member_2(8, 3)));
}

TEST(HandshakePolicy, B7_the_same_boot_with_another_nonce_is_a_copy) {
  WORKS(handshake->judge_hello(of_member_2(7, 1)));
  WORKS(handshake->judge_hello(of_member_2(7, 1)));
  FAILS_WITH(Code::kRefused, "copied or restored directory", handshake->judge_hello(of_member_2(7, 2)));
}

TEST(HandshakePolicy, B7_a_node_that_is_no_member_yet_takes_no_part) {
  handshake->set_identity(file->identity(), "here:1");
  FAILS_WITH(Code::kNoQuorum, "does not belong to a cluster yet", handshake->judge_hello(of_member_2()));
  net::Hello joiner;
  WORKS(handshake->judge_hello(joiner));
}

TEST(HandshakePolicy, B7_what_another_member_knows_of_a_start_is_believed_also_after_a_restart) {
  WORKS(handshake->judge_hello(of_member_2(3, 1)));
  CHECK(handshake->take_news());
  WORKS(handshake->learn({{{22, 7, 9, false}}}, false));
  CHECK(handshake->take_news() && !handshake->take_news());
  LONGS_EQUAL(7, handshake->boot_counter_of(22));
  FAILS_WITH(Code::kRefused, "copied or restored directory", handshake->judge_hello(of_member_2(6, 2)));
  FAILS_WITH(Code::kRefused, "copied or restored directory", handshake->judge_hello(of_member_2(7, 2)));
  // This connection belongs to the previous start.
  FAILS_WITH(Code::kRefused, "copied or restored directory", handshake->judge_again(of_member_2(3, 1)));
  WORKS(handshake->judge_again(of_member_2(7, 9)));
  // News of an older start changes nothing.
  WORKS(handshake->learn({{{22, 5, 5, false}}}, true));
  LONGS_EQUAL(7, handshake->boot_counter_of(22));
  settle();
  start_process();
  FAILS_WITH(Code::kRefused, "copied or restored directory", handshake->judge_hello(of_member_2(6, 2)));
  const net::BootReport report = handshake->report();
  LONGS_EQUAL(2, report.starts.size());
  LONGS_EQUAL(7, report.starts[1].counter);
}

TEST(HandshakePolicy, M13_a_start_is_refused_while_another_process_of_the_member_is_heard) {
  WORKS(handshake->judge_hello(of_member_2(3, 1)));
  bool heard = true;
  handshake->set_hears(
      [&](uint64_t instance, uint64_t nonce) { return heard && instance == 22 && nonce == 1; });
  WORKS(handshake->judge_hello(of_member_2(3, 1)));
  FAILS_WITH(Code::kBusy, "is already running as another process", handshake->judge_hello(of_member_2(4, 2)));
  // The news is not believed either if it does not come from a leader.
  WORKS(handshake->learn({{{22, 4, 2, false}}}, false));
  LONGS_EQUAL(3, handshake->boot_counter_of(22));
  heard = false;
  WORKS(handshake->judge_hello(of_member_2(4, 2)));
}

TEST(HandshakePolicy, M13_whom_the_leader_hears_is_not_replaced_until_its_word_is_old) {
  WORKS(handshake->learn({{{22, 3, 1, true}}}, true));
  FAILS_WITH(Code::kBusy, "running as another process", handshake->judge_hello(of_member_2(4, 2)));
  handshake->forget_alive();
  WORKS(handshake->judge_hello(of_member_2(4, 2)));
}

TEST(HandshakePolicy, M13_of_two_processes_with_one_start_the_leaders_counts_and_the_other_fails) {
  WORKS(handshake->judge_hello(of_member_2(3, 1)));
  WORKS(handshake->learn({{{22, 3, 2, false}}}, false));
  WORKS(handshake->judge_hello(of_member_2(3, 1)));
  WORKS(handshake->learn({{{22, 3, 2, false}}}, true));
  FAILS_WITH(Code::kRefused, "copied or restored directory", handshake->judge_hello(of_member_2(3, 1)));
  const Identity& own = file->identity();
  WORKS(handshake->learn({{{own.instance, own.boot_counter, own.boot_nonce, false}}}, true));
  WORKS(handshake->learn({{{own.instance, own.boot_counter, own.boot_nonce + 1, false}}}, false));
  FAILS_WITH(Code::kPoisoned, "a copy of its directory was started",
             handshake->learn({{{own.instance, own.boot_counter, own.boot_nonce + 1, true}}}, true));
  FAILS_WITH(Code::kPoisoned, "a copy of its directory was started",
             handshake->learn({{{own.instance, own.boot_counter + 1, 7, true}}}, true));
}

TEST(HandshakePolicy, A13_a_newer_start_that_the_leader_knows_only_from_disk_is_succeeded) {
  uint64_t ended = 0;
  handshake->set_peer_record_hooks(
      {.succeed = [&](const net::MemberStart& start) { ended = start.counter; }});
  const Identity& own = file->identity();
  WORKS(handshake->learn({{{own.instance, own.boot_counter + 1, 0, false}}}, true));
  LONGS_EQUAL(own.boot_counter + 1, ended);
}

TEST(HandshakePolicy, A13_who_was_started_from_an_older_directory_learns_which_start_it_replaces) {
  handshake->set_peer_record_hooks({[](NodeId) { return PeerRecord(); }, [](const net::Hello&) {}});
  CHECK_FALSE(handshake->make_hello(2).ended_start.has_value());
  WORKS(handshake->judge_hello(of_member_2(3, 1)));
  bool heard = true;
  handshake->set_hears([&](uint64_t, uint64_t nonce) { return heard && nonce == 1; });
  CHECK_FALSE(handshake->make_hello(2).ended_start.has_value());
  heard = false;
  CHECK(handshake->make_hello(2).ended_start == (net::MemberStart{3, 1}));
  CHECK_FALSE(handshake->make_hello(3).ended_start.has_value());
  // An earlier start of this node has heard member 2. This start may only not have heard it yet, so it does
  // not report that member 2 has ended.
  settle();
  start_process();
  handshake->set_peer_record_hooks({[](NodeId) { return PeerRecord(); }, [](const net::Hello&) {}});
  CHECK_FALSE(handshake->make_hello(2).ended_start.has_value());
  handshake->set_has_listened();
  CHECK(handshake->make_hello(2).ended_start == (net::MemberStart{3, 0}));
  const Identity& own = file->identity();
  CHECK_FALSE(handshake->is_older_than({own.boot_counter, own.boot_nonce}));
  CHECK_FALSE(handshake->is_older_than({own.boot_counter, 0}));
  CHECK(handshake->is_older_than({own.boot_counter, own.boot_nonce + 1}));
  CHECK(handshake->is_older_than({own.boot_counter + 1, 0}));
}

TEST(HandshakePolicy, a_member_before_the_previous_release_is_refused_with_the_remedy) {
  size_t heard = 0;
  handshake->set_peer_record_hooks({{}, [&heard](const net::Hello&) { heard++; }});
  net::Hello hello = of_member_2();
  hello.feature_level = kSupportedFeatureLevel;
  hello.release = "0.29.0";

  FAILS_WITH(Code::kRefused, "member 2 at there:2 runs version 0.29.0", handshake->judge_hello(hello));
  FAILS_WITH(Code::kRefused, " first, or stop all machines", handshake->judge_answer(2, hello));
  FAILS_WITH(Code::kRefused, "version too old", handshake->judge_sighting(hello));
  LONGS_EQUAL(0, heard);
  STRCMP_EQUAL("0.29.0", handshake->version_of(member_2()).c_str());
}

TEST(HandshakePolicy, a_member_that_sends_no_release_is_refused) {
  net::Hello hello = of_member_2();
  hello.release.clear();
  FAILS_WITH(Code::kRefused, "runs a version before", handshake->judge_hello(hello));
}

TEST(HandshakePolicy, a_member_must_support_the_feature_level) {
  net::Hello hello = of_member_2();
  WORKS(handshake->judge_hello(hello));
  handshake->set_configuration({{member_2()}, kFeatureLevelEndedStreams});
  FAILS_WITH(Code::kRefused, "upgrade that member", handshake->judge_again(hello));
  FAILS_WITH(Code::kRefused, "member 2 at there:2 runs an older version", handshake->judge_hello(hello));
  FAILS_WITH(Code::kRefused, "feature level 2", handshake->judge_answer(2, hello));
  hello.feature_level = kFeatureLevelEndedStreams;
  WORKS(handshake->judge_hello(hello));
}

TEST(HandshakePolicy, C2_only_the_newest_directory_of_a_member_shows_its_departure) {
  WORKS(handshake->judge_hello(of_member_2(5, 1)));
  const auto shows = [this](uint64_t counter, uint64_t nonce, uint64_t instance, ClusterId cluster) {
    net::Hello answer = of_member_2(counter, nonce);
    answer.instance = instance;
    answer.cluster_id = cluster;
    return handshake->shows_departure(2, answer);
  };
  const ClusterId next = successor_of({5, 5}, 6);
  CHECK_FALSE(shows(6, 2, 22, {6, 6}));  // restored from the time when it was alone
  CHECK(shows(5, 1, 22, next));
  CHECK(shows(6, 2, 22, next));
  CHECK_FALSE(shows(6, 2, 22, {5, 5}));
  CHECK_FALSE(shows(6, 2, 99, next));  // a stranger with the same id
  CHECK_FALSE(shows(4, 2, 22, next));  // older copies
  CHECK_FALSE(shows(5, 2, 22, next));
  handshake->set_hears([](uint64_t, uint64_t nonce) { return nonce == 1; });
  CHECK_FALSE(shows(6, 2, 22, next));  // the original is running
}
