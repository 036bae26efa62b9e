// Bootstrap, join and identity: one cluster must never become two [B7].
#include <filesystem>

#include "codec/base/clock.h"
#include "raft/net/exchange.h"
#include "tests/lib/directory_copy.h"
#include "tests/raft/net/silent_listener.h"
#include "tests/raft/node/test_node.h"

using namespace dqlite;
using namespace dqlite::raft;

using Commands = std::vector<std::string>;

namespace {

Deadline soon() {
  return Clock::now() + std::chrono::milliseconds(600);
}

// Tries to join until the time-out gives this reason. On a slow disk, storing the target alone may take
// longer than one attempt.
bool times_out_with(const TestNode& node, const std::string& target, const std::string& reason) {
  return eventually([&] {
    const Status asked = node.node->join(target, soon());
    CHECK(asked.code() == Code::kTimeout);
    return asked.message().find(reason) != std::string::npos;
  });
}

// Leaves the node as if it had been killed between its request and the answer.
void begin_join(const TestNode& node, const std::string& target) {
  Result<std::unique_ptr<IdentityFile>> file = IdentityFile::open(posix_disk(), node.options.directory);
  WORKS(file.status());
  Identity identity = (*file)->identity();
  identity.join_target = target;
  WORKS((*file)->save(identity));
}

// Sends a join request for a node that does not run.
net::JoinReply ask_to_join(const std::string& target, uint64_t instance, const std::string& address,
                           uint32_t feature_level = kSupportedFeatureLevel) {
  uv_loop_t loop;
  uv_loop_init(&loop);
  net::JoinReply answer;
  {
    net::Context context;
    context.loop = &loop;
    net::Hello hello;
    hello.instance = instance;
    hello.address = address;
    hello.feature_level = feature_level;
    bool done = false;
    net::JoinExchange exchange(context, *base::parse_address(target), 0, hello, {instance, address, target},
                               10000, [&](const Result<net::JoinReply>& reply) {
                                 done = true;
                                 if (reply) answer = *reply;
                               });
    while (!done) {
      context.flush_all();
      uv_run(&loop, UV_RUN_ONCE);
    }
    uv_run(&loop, UV_RUN_DEFAULT);
  }
  uv_loop_close(&loop);
  return answer;
}

}  // namespace

TEST_GROUP(NodeJoin) {
  TestNode a, b, c;
};

TEST(NodeJoin, B7_a_join_waits_for_a_target_that_is_new_until_somebody_writes_there) {
  a.start();
  b.start();
  CHECK(times_out_with(b, a.address(), "yet; write to that node first"));
  CHECK(b.node->node_state() == NodeState::kJoining);
  a.found();
  a.write("x");
  b.join(a);
  CHECK(b.state_machine->wait_event("applied x"));  // the entry may come after the join has returned
  CHECK(b.state_machine->commands() == Commands{"x"});
}

TEST(NodeJoin, B7_a_join_once_begun_forbids_to_found_a_cluster) {
  a.start();
  b.start();
  FAILS_WITH(Code::kTimeout, a.address().c_str(), b.node->join(a.address(), soon()));
  FAILS_WITH(Code::kRefused, "has started to join", b.node->bootstrap(false, soon()));
  b.kill();
  b.start();
  FAILS_WITH(Code::kRefused, "has started to join", b.node->bootstrap(false, soon()));
}

TEST(NodeJoin, B7_a_join_cut_off_by_a_crash_continues_by_itself) {
  a.start();
  b.start();
  FAILS_WITH(Code::kTimeout, a.address().c_str(), b.node->join(a.address(), soon()));
  b.kill();
  b.start();
  CHECK(b.node->node_state() == NodeState::kJoining);
  a.found();
  a.write("x");
  CHECK(b.state_machine->wait_commands(1));
  LONGS_EQUAL(2, a.node->status().members.size());
}

TEST(NodeJoin, B7_a_node_that_died_before_it_stored_its_id_gets_the_same_id_again) {
  a.start();
  a.found();
  a.write("x");
  b.start();
  const uint64_t instance = b.node->status().identity.instance;
  b.kill();
  const net::JoinReply reply = ask_to_join(a.address(), instance, b.options.listen);
  CHECK(reply.code == net::JoinCode::kMember);
  begin_join(b, a.address());
  b.start();
  CHECK(b.state_machine->wait_commands(1));
  LONGS_EQUAL(reply.node_id, b.node->status().identity.node_id);
  LONGS_EQUAL(2, a.node->status().members.size());
}

TEST(NodeJoin, a_node_before_the_previous_release_is_not_added) {
  a.start();
  a.found();
  const net::JoinReply reply = ask_to_join(a.address(), 77, "127.0.0.1:1", kFeatureLevelFiles);
  CHECK(reply.code == net::JoinCode::kRefused);
  STRCMP_CONTAINS("the joining node at 127.0.0.1:1 runs a version before", reply.message.c_str());
  LONGS_EQUAL(1, a.node->status().members.size());
}

TEST(NodeJoin, B7_two_new_nodes_that_join_each_other_are_told_so) {
  a.start();
  b.start();
  CHECK(times_out_with(b, a.address(), "yet; write to that node first"));
  // If two new nodes join each other, the first to ask is told so. It gives up, unless a cluster may count it
  // as a member already. After its restart `b` no longer knows that, and continues. So the test asks `a`.
  b.kill();
  b.start();
  FAILS_WITH(Code::kRefused, "are both new and are trying to join each other",
             a.node->join(b.address(), timeout()));
  // No cluster can count `a` as a member, so it may still found one.
  a.found();
  a.write("x");
  CHECK(b.state_machine->wait_commands(1));
}

TEST(NodeJoin, a_node_that_joins_itself_is_told_so) {
  a.start();
  FAILS_WITH(Code::kRefused, "is this node's own address", a.node->join(a.address(), timeout()));
  a.found();
}

TEST(NodeJoin, a_target_that_nobody_listens_at_is_named) {
  a.start();
  const std::string nobody = a.address();
  a.kill();
  b.start();
  FAILS_WITH(Code::kTimeout, nobody.c_str(), b.node->join(nobody, soon()));
  FAILS_WITH(Code::kInvalid, "expected host:port", b.node->join("no/where", soon()));
}

TEST(NodeJoin, B7_a_second_target_that_cannot_be_stored_leaves_the_join_with_the_first_under_way) {
  a.start();
  const std::string nobody = a.address();
  a.kill();
  b.start();
  FAILS_WITH(Code::kTimeout, nobody.c_str(), b.node->join(nobody, soon()));
  const std::string file = b.options.directory + "/identity";
  std::filesystem::rename(file, file + ".aside");
  std::filesystem::create_directory(file);  // a directory of this name makes the write fail
  FAILS_WITH(Code::kIo, "saving the join target", b.node->join("127.0.0.1:1", timeout()));
  CHECK(b.node->node_state() == NodeState::kJoining);
  std::filesystem::remove(file);
  std::filesystem::rename(file + ".aside", file);
  a.start();
  a.found();
  a.write("x");
  CHECK(b.state_machine->wait_commands(1));
}

TEST(NodeJoin, B7_a_join_given_up_before_its_answer_came_may_have_had_an_effect) {
  const SilentListener listener;
  b.start();
  FAILS_WITH(Code::kTimeout, "no answer yet", b.node->join(listener.address(), soon()));
  FAILS_WITH(Code::kRefused, "is this node's own address", b.node->join(b.address(), timeout()));
  CHECK(b.node->node_state() == NodeState::kJoining);
  FAILS_WITH(Code::kRefused, "has started to join", b.node->bootstrap(false, soon()));
}

TEST(NodeJoin, M12_a_member_of_another_cluster_is_refused) {
  a.start();
  a.found();
  b.start();
  b.found();
  FAILS_WITH(Code::kRefused, "is already a member of cluster", b.node->join(a.address(), timeout()));
  LONGS_EQUAL(1, a.node->status().members.size());
}

TEST(NodeJoin, M11_a_new_directory_cannot_replace_a_member) {
  a.start();
  a.found();
  b.start();
  b.join(a);
  c.start();
  c.join(a);
  CHECK(eventually([this] { return a.voters() == 3; }));
  c.kill();
  TestNode other;
  other.options.listen = c.options.listen;
  other.start();
  FAILS_WITH(Code::kRefused, "dqlite_remove(", other.node->join(a.address(), timeout()));
}

TEST(NodeJoin, A13_B7_a_directory_that_is_older_than_the_last_start_is_repaired) {
  a.start();
  a.found();
  b.start();
  b.join(a);
  c.start();
  c.join(a);
  CHECK(eventually([this] { return a.voters() == 3; }));
  c.stop();
  const std::string backup = c.directory.path() + "/backup";
  std::filesystem::copy(c.options.directory, backup, std::filesystem::copy_options::recursive);
  for (int i = 0; i < 2; i++) {
    c.start();
    const std::string command = "life " + std::to_string(i);
    write_somewhere({&a, &b, &c}, command);
    CHECK(c.state_machine->wait_event("applied " + command));
    c.stop();
  }
  std::filesystem::remove_all(c.options.directory);
  std::filesystem::rename(backup, c.options.directory);
  c.start();
  write_somewhere({&a, &b}, "after the restore");
  CHECK(c.state_machine->wait_event("applied after the restore"));
  CHECK(c.state_machine->commands() == a.state_machine->commands());
  CHECK(eventually([this] { return c.node->status().warning.empty(); }));
}

// Copies a node's directory, and returns the path of the copy.
static std::string copy_of(const TestNode& original) {
  const std::string path = original.directory.path() + "/copy";
  copy_directory(original.options.directory, path);
  return path;
}

static bool has_problem(const TestNode& node, const std::string& words) {
  const std::vector<MemberStatus> members = node.node->status().members;
  return std::any_of(members.begin(), members.end(), [&](const MemberStatus& member) {
    return member.problem.find(words) != std::string::npos;
  });
}

static uint64_t start_of(const TestNode& node, const TestNode& as_seen_by) {
  for (const MemberStatus& member : as_seen_by.node->status().members) {
    if (member.member.address == node.options.listen) return member.boot_counter;
  }
  return 0;
}

TEST(NodeJoin, B7_a_copy_gets_no_vote_also_from_a_member_that_never_met_the_original_since) {
  a.start();
  a.found();
  b.start();
  b.join(a);
  c.start();
  c.join(a);
  CHECK(eventually([this] { return a.voters() == 3 && b.voters() == 3; }));
  c.stop();
  const std::string copy = copy_of(c);
  b.kill();
  for (int i = 0; i < 2; i++) {
    const uint64_t before = start_of(c, a);
    c.start();
    CHECK(eventually([&] { return start_of(c, a) > before; }));
    c.kill();
  }
  b.start();
  CHECK(eventually([&] { return start_of(c, b) == start_of(c, a); }));
  a.kill();
  c.options.directory = copy;
  c.start();
  CHECK(eventually(
      [this] { return c.node->status().warning.find("is older than boot counter") != std::string::npos; }));
  // The copy must not vote, or there would be a leader.
  CHECK(eventually([this] { return b.node->node_state() == NodeState::kLeaderless; }));
  FAILS_WITH(Code::kNoQuorum, "", b.node->wait_leader(soon()));
}

TEST(NodeJoin, M13_a_copy_of_a_running_nodes_directory_is_refused_and_the_original_continues) {
  found_three(a, b, c);
  TestNode copy;
  copy.options.directory = copy_of(c);
  copy.start();
  CHECK(eventually([&] { return has_problem(copy, "running as another process"); }));
  write_somewhere({&a, &b, &c}, "with the original");
  CHECK(c.state_machine->wait_event("applied with the original"));
  FAILS_WITH(Code::kNoQuorum, "", copy.node->wait_leader(soon()));
}

TEST(NodeJoin, C10_a_member_without_its_log_must_not_vote_again) {
  a.start();
  a.found();
  a.stop();
  for (const auto& item : std::filesystem::directory_iterator(a.options.directory)) {
    const std::string name = item.path().filename();
    if (name.starts_with("log-") || name.starts_with("state-")) std::filesystem::remove(item.path());
  }
  a.start();
  CHECK(a.node->node_state() == NodeState::kPoisoned);
  STRCMP_CONTAINS("its Raft log is missing", a.node->status().fault.c_str());
  FAILS_WITH(Code::kPoisoned, "its Raft log is missing", a.node->bootstrap(false, soon()));
}
