// What a node keeps when its process is killed, and how it catches up.
#include <future>
#include <mutex>

#include "raft/pipeline/snapshot_sender.h"
#include "raft/recovery/marker_files.h"
#include "tests/raft/node/test_node.h"

using namespace dqlite;
using namespace dqlite::raft;

using Commands = std::vector<std::string>;

namespace {

constexpr size_t kSnapshotCommands = 300;
constexpr uint64_t kFirstPiece = kSnapshotPieceBytes;
constexpr uint64_t kMuchOfSnapshot = 48 * kFirstPiece;  // of some 9 MB for those commands

}  // namespace

TEST_GROUP(NodeRestart) {
  TestNode a, b, c;

  void found_two() {
    a.start();
    a.found();
    b.start();
    b.join(a);
    give_vote(a, b);
    CHECK(eventually([this] { return a.voters() == 2 && b.voters() == 2; }));
  }
  void write_many(TestNode & leader, int count) {
    for (int i = 0; i < count; i++) leader.propose("command " + std::to_string(i));
    CHECK(leader.state_machine->wait_commands(static_cast<size_t>(count)));
  }
  // Creates three members and kills `c`. No log has the entries any more that `c` needs to continue.
  void leave_behind_with_large_snapshot() {
    a.options.log_tail_bytes = b.options.log_tail_bytes = 0;
    found_two();
    c.start();
    c.join(a);
    CHECK(eventually([this] { return a.voters() == 3; }));
    c.kill();
    const std::string large(30000, 'x');
    for (size_t i = 0; i < kSnapshotCommands; i++) write_somewhere({&a, &b}, std::to_string(i) + large);
    CHECK(a.state_machine->wait_commands(kSnapshotCommands));
    CHECK(b.state_machine->wait_commands(kSnapshotCommands));
    // Both must do this, since either may lead later.
    for (TestNode* node : {&a, &b}) {
      node->checkpoint();
      CHECK(eventually([node] { return node->node->status().log_start >= kSnapshotCommands; }));
    }
    // The entries may still wait in a link to `c` for its next attempt to connect.
    for (TestNode* node : {&a, &b}) node->kill();
    for (TestNode* node : {&a, &b}) node->start();
    leader_of({&a, &b});
  }
};

TEST(NodeRestart, A2_an_orderly_stop_keeps_all_and_the_next_open_returns_with_all_of_it) {
  a.start();
  a.found();
  write_many(a, 100);
  a.stop();
  a.start();
  LONGS_EQUAL(100, a.state_machine->commands().size());
  WORKS(a.node->wait_caught_up(timeout()));
  CHECK(leader_of({&a}).state_machine->wait_commands(100));
}

TEST(NodeRestart, a_killed_node_knows_all_when_it_leads_again) {
  a.start();
  a.found();
  write_many(a, 100);
  a.kill();
  a.start();
  WORKS(a.node->wait_caught_up(timeout()));
  leader_of({&a}).write("next");
  LONGS_EQUAL(101, a.state_machine->commands().size());
}

TEST(NodeRestart, replay_begins_behind_the_checkpoint) {
  a.start();
  a.found();
  write_many(a, 10);
  a.checkpoint();
  leader_of({&a}).write("next");
  a.stop();
  a.start();
  LONGS_EQUAL(11, a.state_machine->commands().size());
  LONGS_EQUAL(1, a.state_machine->count_events("applied"));
}

TEST(NodeRestart, A2_a_follower_shows_only_what_it_knows_to_be_committed_until_a_leader_speaks) {
  found_two();
  a.write("x");
  CHECK(b.state_machine->wait_commands(1));
  a.kill();
  b.kill();
  b.start();
  CHECK(!b.node->is_caught_up() || b.state_machine->commands() == Commands{"x"});
  a.start();
  WORKS(b.node->wait_caught_up(timeout()));
  WORKS(a.node->wait_caught_up(timeout()));
  CHECK(b.state_machine->wait_commands(1));
}

TEST(NodeRestart, a_follower_that_was_away_catches_up_from_the_log) {
  found_two();
  c.start();
  c.join(a);
  CHECK(eventually([this] { return a.voters() == 3; }));
  c.kill();
  write_many(a, 300);
  c.start();
  CHECK(c.state_machine->wait_commands(300));
  CHECK(c.state_machine->commands() == a.state_machine->commands());
  LONGS_EQUAL(0, c.state_machine->count_events("installed"));
}

TEST(NodeRestart, S1_a_follower_behind_the_log_gets_a_snapshot_and_continues_from_there) {
  leave_behind_with_large_snapshot();
  c.start();
  CHECK(c.state_machine->wait_event("installed"));
  write_somewhere({&a, &b, &c}, "next");
  CHECK(a.state_machine->wait_commands(301) && c.state_machine->wait_commands(301));
  CHECK(c.state_machine->commands() == a.state_machine->commands());
  // The snapshot is durable: log and state match at the next start.
  c.kill();
  c.start();
  CHECK(c.state_machine->wait_commands(301));
}

TEST(NodeRestart, S3_follower_restart_mid_install_resumes) {
  leave_behind_with_large_snapshot();
  c.hold_incoming_at = kMuchOfSnapshot;
  c.start();
  CHECK(c.state_machine->wait_incoming_held());
  CHECK(eventually([this] { return c.node->status().snapshot_received >= kFirstPiece; }));
  CHECK(c.node->status().snapshot_size > kMuchOfSnapshot);
  CHECK(c.node->status().snapshot_received <= c.node->status().snapshot_size);
  c.kill();
  c.start();
  CHECK(c.state_machine->wait_event("installed"));
  CHECK(eventually([this] { return c.node->status().snapshot_size == 0; }));
  CHECK(c.state_machine->commands() == a.state_machine->commands());
}

TEST(NodeRestart, S4_leader_change_mid_install) {
  leave_behind_with_large_snapshot();
  c.hold_incoming_at = kMuchOfSnapshot;
  c.start();
  CHECK(c.state_machine->wait_incoming_held());
  TestNode& old = leader_of({&a, &b});
  TestNode& next = &old == &a ? b : a;
  old.kill();
  c.state_machine->open_gate();
  CHECK(c.state_machine->wait_event("installed"));
  CHECK(next.leads());
  CHECK(c.state_machine->commands() == next.state_machine->commands());
}

TEST(NodeRestart, B8_an_adopted_state_reaches_a_joiner_by_a_snapshot) {
  a.file = {{1, 1}, {"adopted"}};
  a.start();
  a.found(true);
  a.write("x");
  b.start();
  b.join(a);
  CHECK(b.state_machine->commands() == (Commands{"adopted", "x"}));
  LONGS_EQUAL(1, b.state_machine->count_events("installed"));
  a.stop();
  a.start();
  CHECK(a.state_machine->wait_commands(2));
}

TEST(NodeRestart, B5_the_log_of_a_node_that_is_alone_is_cut_behind_the_checkpoint) {
  a.start();
  a.found();
  write_many(a, 100);
  LONGS_EQUAL(0, a.node->status().log_start);
  LONGS_EQUAL(0, *a.node->drop_log_prefix(timeout()));
  const uint64_t before = a.node->status().log_bytes;
  a.checkpoint();
  const uint64_t dropped = *a.node->drop_log_prefix(timeout());
  CHECK(dropped > 100 && dropped <= before);
  CHECK(eventually([this] { return a.node->status().log_start >= 100; }));
  LONGS_EQUAL(before - dropped, a.node->status().log_bytes);
  LONGS_EQUAL(dropped, a.node->status().log_bytes_dropped);
}

TEST(NodeRestart, B5_the_log_keeps_a_tail_as_long_as_another_member_may_need_it) {
  found_two();
  write_many(a, 20);
  CHECK(b.state_machine->wait_commands(20));
  const Index start = a.node->status().log_start;
  a.checkpoint();
  LONGS_EQUAL(0, *a.node->drop_log_prefix(timeout()));
  LONGS_EQUAL(start, a.node->status().log_start);
  MemberChange change;
  change.action = MemberAction::kSetRole;
  change.id = b.node->status().identity.node_id;
  change.role = MemberRole::kSpare;
  WORKS(a.node->change_members(change, timeout()).status());
  CHECK(eventually([this] { return a.node->status().log_start >= 20; }));
}

TEST(NodeRestart, C3_a_member_that_moved_is_found_at_its_new_address) {
  found_two();
  b.kill();
  b.options.listen = "127.0.0.1:0";
  b.start();
  // With two voters, nothing is committed without the other one.
  write_somewhere({&a, &b}, "x");
  CHECK(eventually([&] {
    for (const MemberStatus& member : a.node->status().members) {
      if (member.member.address == b.address()) return true;
    }
    return false;
  }));
}

TEST(NodeRestart, D20_a_state_ahead_of_its_log_is_refused) {
  a.start();
  a.found();
  a.stop();
  a.file.last = {1000, 1};
  FAILS_WITH(Code::kCorrupt, "the databases are at entry 1000", a.try_start());
}

TEST(NodeRestart, a_hold_keeps_the_log_of_a_node_that_is_alone_up_to_its_limit) {
  const auto after = std::make_shared<std::atomic<Index>>(0);
  const auto limit_bytes = std::make_shared<std::atomic<uint64_t>>(1 << 20);
  const auto log_start = [this] {
    WORKS(a.node->drop_log_prefix(Clock::now() + std::chrono::minutes(1)).status());
    return a.node->status().log_start;
  };
  a.options.log_hold = [after, limit_bytes] { return LogHold{*after, *limit_bytes}; };
  a.start();
  a.found();
  write_many(a, 10);
  a.checkpoint();
  LONGS_EQUAL(0, log_start());
  *after = 5;
  CHECK(eventually([&] { return log_start() == 5; }));
  *limit_bytes = 10;
  CHECK(eventually([&] { return log_start() >= 10; }));
}

TEST(NodeRestart, a_state_behind_the_beginning_of_its_log_is_refused) {
  a.options.log_tail_bytes = 0;
  a.start();
  a.found();
  write_many(a, 10);
  a.checkpoint();
  CHECK(eventually([this] { return a.node->status().log_start >= 10; }));
  a.stop();
  a.file.last = {5, 2};
  FAILS_WITH(Code::kCorrupt, "the Raft log begins after entry", a.try_start());
}

TEST(NodeRestart, S5_an_install_cut_off_behind_the_state_is_finished_at_the_next_start) {
  a.start();
  a.found();
  a.write("x");
  const std::vector<MemberStatus> members = a.node->status().members;
  const Term term = a.node->status().term;
  a.stop();
  Configuration configuration;
  configuration.members = {members.at(0).member};
  WORKS(write_install_marker(posix_disk(), a.options.directory, {{100, term}, configuration, 50}));
  a.file = {{100, term}, {"from the snapshot"}};
  a.start();
  LONGS_EQUAL(100, a.node->status().log_start);
  write_somewhere({&a}, "y");
  CHECK(a.state_machine->commands() == (Commands{"from the snapshot", "y"}));
  a.stop();
  a.start();
  CHECK(a.state_machine->wait_commands(2));
}

TEST(NodeRestart, S5_an_install_cut_off_before_the_state_never_was) {
  a.start();
  a.found();
  a.write("x");
  a.stop();
  WORKS(write_install_marker(posix_disk(), a.options.directory, {{100, 9}, {}, 50}));
  a.start();
  LONGS_EQUAL(0, a.node->status().log_start);
  CHECK(a.state_machine->wait_commands(1));
  Result<std::optional<LogStart>> note = read_install_marker(posix_disk(), a.options.directory);
  CHECK(note.is_ok() && !*note);
}

TEST(NodeRestart, a_preface_is_applied_before_its_entry_and_is_no_own_proposal) {
  a.start();
  a.found();
  const auto letter = [](uint8_t it) { return std::make_shared<const Bytes>(1, it); };
  a.node->propose({.id = 7, .payload = letter('e'), .preface = letter('p')});
  CHECK(a.state_machine->wait_event("own 7"));
  LONGS_EQUAL(1, a.state_machine->count_events("own"));
  a.stop();
  a.start();
  CHECK((a.state_machine->commands() == Commands{"p", "e"}));
}

TEST(NodeRestart, a_member_knows_which_term_is_led_only_from_the_others) {
  found_two();
  CHECK(eventually([this] { return b.node->leader_term() == a.node->status().term; }));
  a.kill();
  b.kill();
  b.start();
  LONGS_EQUAL(0, b.node->leader_term());
}

TEST(NodeRestart, a_node_that_has_left_gives_its_directory_and_address_to_the_next) {
  a.start();
  a.found();
  write_many(a, 10);
  a.options.listen = a.address();
  CHECK(a.node->stop(timeout()));
  FAILS_WITH(Code::kBusy, "in use", IdentityFile::open(posix_disk(), a.options.directory).status());
  a.node->release_directory();
  const std::unique_ptr<FakeStateMachine> former_state_machine = std::move(a.state_machine);
  const std::unique_ptr<Node> former = std::move(a.node);
  a.start();
  LONGS_EQUAL(10, a.state_machine->commands().size());
  former->release_directory();
  former->tell_commit();
  CHECK(former->status().node_state == NodeState::kStopped);
  LONGS_EQUAL(0, former->leader_term());
  FAILS_WITH(Code::kPoisoned, "shut down", former->read_barrier(timeout()));
}

TEST(NodeRestart, G29_the_lock_stays_while_a_thread_may_still_write) {
  std::promise<void> entered;
  std::promise<void> let_go;
  // The thread that prepares segments asks this before it writes one.
  a.options.log_leaves_free = [&, gate = let_go.get_future().share(),
                               once = std::make_shared<std::once_flag>()] {
    std::call_once(*once, [&] { entered.set_value(); });
    gate.wait();
    return uint64_t{0};
  };
  a.start();
  a.found();
  entered.get_future().wait();
  const bool has_left = a.node->stop(Clock::now() + std::chrono::milliseconds(200));
  a.node->release_directory();
  const Status opened = IdentityFile::open(posix_disk(), a.options.directory).status();
  let_go.set_value();
  CHECK_FALSE(has_left);
  FAILS_WITH(Code::kBusy, "in use", opened);
  a.node->stop(timeout());
  a.node->release_directory();
  WORKS(IdentityFile::open(posix_disk(), a.options.directory).status());
}

TEST(NodeRestart, a_node_that_is_alone_leads_before_its_first_tick) {
  a.options.tick_ms = 3'600'000;
  a.start();
  a.found();
  a.kill();
  a.start();
  WORKS(a.node->wait_leader(timeout()));
  a.write("at once");
}
