// Members that have lost the majority of their cluster are made a cluster of one by force: what they keep,
// when they refuse, and that the old cluster is another one from then on [B7, C2].
#include <algorithm>
#include <filesystem>
#include <fstream>
#include <iterator>

#include "raft/recovery/force_new_cluster.h"
#include "tests/raft/node/test_node.h"

using namespace dqlite;
using namespace dqlite::raft;

namespace {

std::vector<std::string> paths_of(const TestNode& node, const std::string& beginning) {
  std::vector<std::string> found;
  for (const auto& item : std::filesystem::directory_iterator(node.options.directory)) {
    if (item.path().filename().string().starts_with(beginning)) found.push_back(item.path());
  }
  std::sort(found.begin(), found.end());
  return found;
}

// Damages the first record in the log that has this command.
void corrupt_command(const TestNode& node, const std::string& command) {
  for (const std::string& path : paths_of(node, "log-")) {
    std::fstream file(path, std::ios::binary | std::ios::in | std::ios::out);
    const std::string bytes{std::istreambuf_iterator<char>(file), std::istreambuf_iterator<char>()};
    const size_t at = bytes.find(command);
    if (at == std::string::npos) continue;
    file.clear();
    file.seekp(static_cast<std::streamoff>(at));
    file.put('?');
    return;
  }
  FAIL("the command is not in the log");
}

void corrupt_votes(const TestNode& node) {
  for (const std::string& path : paths_of(node, "state-")) {
    std::fstream file(path, std::ios::binary | std::ios::in | std::ios::out);
    for (std::streamoff at = 40; at < static_cast<std::streamoff>(std::filesystem::file_size(path));
         at += 4096) {
      file.seekp(at);
      file.put('?');
    }
  }
}

std::string recovered_text(TestNode& node, bool force) {
  Result<std::string> text = node.node->recover(force, timeout());
  CHECK_TEXT(text.is_ok(), text.status().message().c_str());
  return *text;
}

}  // namespace

TEST_GROUP(NodeRecovery) {
  TestNode a, b, c;

  // Writes an entry, and waits until all members know that it is committed.
  void write_everywhere(const std::string& command) {
    write_somewhere({&a, &b, &c}, command);
    for (TestNode* node : {&a, &b, &c}) CHECK(node->state_machine->wait_event("applied " + command));
  }
  // Makes `a` the only voter, and `b` its standby.
  void found_two() {
    a.start();
    a.found();
    b.start();
    b.join(a);
    a.write("x");
    CHECK(b.state_machine->wait_event("applied x"));
  }
  void wait_fenced() {
    CHECK(eventually([this] {
      return !a.node->status().departure.empty() && !a.leads() &&
             std::filesystem::exists(a.options.directory + "/departed");
    }));
  }
  static std::string cluster_of(TestNode & node) {
    return node.node->status().identity.cluster_id.text();
  }
};

TEST(NodeRecovery, C2_a_survivor_becomes_a_cluster_of_one_and_others_join_it) {
  found_three(a, b, c);
  for (int i = 0; i < 20; i++) write_everywhere("command " + std::to_string(i));
  const std::string old_cluster = cluster_of(a);
  const NodeId id = c.node->status().identity.node_id;
  const Term old_term = c.node->status().term;
  a.kill();
  b.kill();
  const std::string report = recovered_text(c, true);
  CHECK(c.leads());
  CHECK(cluster_of(c) != old_cluster);
  CHECK(c.node->status().identity.node_id == id);
  CHECK(c.node->status().term > old_term + 1);
  LONGS_EQUAL(1, c.voters());
  STRCMP_CONTAINS(("new id " + cluster_of(c)).c_str(), report.c_str());
  STRCMP_CONTAINS("It removed 1 (", report.c_str());
  STRCMP_CONTAINS("that other members committed after entry", report.c_str());
  leader_of({&c}).write("alone");
  LONGS_EQUAL(21, c.state_machine->commands().size());
  // After a restart it is the same, with a log that has segments of both clusters.
  CHECK(eventually([this] { return !c.node->status().identity.forces_new_cluster; }));
  c.stop();
  c.start();
  leader_of({&c}).write("alone again");
  // The new cluster refuses a member of the old one, which shows why.
  b.start();
  CHECK(eventually([this] {
    const NodeStatus status = b.node->status();
    return std::any_of(status.members.begin(), status.members.end(), [](const MemberStatus& member) {
      return member.problem.find("became a new cluster") != std::string::npos;
    });
  }));
  b.kill();
  TestNode fresh;
  fresh.start();
  fresh.join(c);
  write_somewhere({&c}, "for both");
  CHECK(fresh.state_machine->wait_event("applied for both"));
  CHECK(fresh.state_machine->commands() == c.state_machine->commands());
}

TEST(NodeRecovery, C2_without_the_word_force_nothing_is_changed) {
  found_three(a, b, c);
  write_everywhere("x");
  a.kill();
  b.kill();
  CHECK(eventually([this] { return c.node->node_state() == NodeState::kLeaderless; }));
  const std::string before = cluster_of(c);
  const std::string text = recovered_text(c, false);
  STRCMP_CONTAINS("Nothing was changed", text.c_str());
  STRCMP_CONTAINS("would make this node, member", text.c_str());
  STRCMP_CONTAINS("It would remove 1 (", text.c_str());
  STRCMP_EQUAL(before.c_str(), cluster_of(c).c_str());
  LONGS_EQUAL(3, c.voters());
  a.start();
  write_somewhere({&a, &c}, "y");
}

TEST(NodeRecovery, C2_what_only_the_lost_majority_may_have_acknowledged_is_kept) {
  found_three(a, b, c);
  write_everywhere("x");
  TestNode& leader = leader_of({&a, &b, &c});
  std::vector<TestNode*> others;
  for (TestNode* node : {&a, &b, &c}) {
    if (node != &leader) others.push_back(node);
  }
  // The surviving member writes an entry, and never learns whether it is committed.
  others[0]->kill();
  others[1]->kill();
  const Index before = leader.node->status().last_index;
  leader.propose("perhaps acknowledged", leader.node->status().term);
  CHECK(eventually([&] { return leader.node->status().last_index > before; }));
  CHECK(eventually([&] { return leader.node->node_state() == NodeState::kLeaderless; }));
  const std::string report = recovered_text(leader, true);
  STRCMP_CONTAINS("including entries that are not known to be committed", report.c_str());
  CHECK(leader.state_machine->wait_one_of({"applied perhaps acknowledged"}) ||
        leader.state_machine->commands().back() == "perhaps acknowledged");
}

TEST(NodeRecovery, C2_a_long_tail_of_a_deposed_leader_loses_to_the_newer_term_of_a_standby) {
  found_three(a, b, c);
  TestNode standby;
  standby.start();
  standby.join(a);
  write_everywhere("x");
  TestNode& deposed = leader_of({&a, &b, &c});
  std::vector<TestNode*> lost = {&a, &b, &c};
  std::erase(lost, &deposed);
  const NodeStatus before = deposed.node->status();
  for (TestNode* node : {&standby, lost[0], lost[1]}) node->kill();
  for (int i = 0; i < 50; i++) deposed.propose("never committed", before.term);
  CHECK(eventually([&] { return !deposed.leads(); }));
  deposed.stop();
  for (TestNode* node : {&standby, lost[0], lost[1]}) node->start();
  write_somewhere(lost, "acknowledged");
  CHECK(standby.state_machine->wait_event("applied acknowledged"));
  for (TestNode* node : {&standby, lost[0], lost[1]}) node->kill();
  deposed.start();
  const std::string loss =
      "other members committed after entry " + std::to_string(deposed.node->status().commit_index) + " ";
  STRCMP_CONTAINS(loss.c_str(), recovered_text(deposed, false).c_str());
  standby.start();
  FAILS_WITH(Code::kRefused, (standby.address() + ") has newer data").c_str(),
             deposed.node->recover(true, timeout()).status());
  recovered_text(standby, true);
  FAILS_WITH(Code::kRefused, "has already been recovered", deposed.node->recover(true, timeout()).status());
}

TEST(NodeRecovery, C2_survivors_are_compared_by_term_and_then_by_index) {
  const auto check = [](std::optional<EntryId> second, std::optional<EntryId> third) {
    NewClusterPlan plan;
    plan.committed = 10;
    plan.last = {50, 3};
    plan.survivors = {{{2, 0, "b:1"}, second}, {{15, 0, "c:1"}, third}};
    return check_best_survivor(plan);
  };
  WORKS(check(EntryId{50, 3}, EntryId{90, 2}));
  WORKS(check(std::nullopt, EntryId{14, 4}));  // it ends before the join
  FAILS_WITH(Code::kRefused, "b:1", check(EntryId{51, 3}, EntryId{50, 3}));
  FAILS_WITH(Code::kRefused, "c:1", check(EntryId{51, 3}, EntryId{20, 4}));
  FAILS_WITH(Code::kRefused, "b:1", check(EntryId{11, 5}, EntryId{20, 4}));
}

TEST(NodeRecovery, C2_refused_while_a_majority_answers) {
  found_three(a, b, c);
  write_everywhere("x");
  TestNode& leader = leader_of({&a, &b, &c});
  FAILS_WITH(Code::kRefused, "nothing to recover", leader.node->recover(true, timeout()).status());
  TestNode& follower = &leader == &a ? b : a;
  FAILS_WITH(Code::kRefused, "a leader, member", follower.node->recover(true, timeout()).status());
  STRCMP_CONTAINS("would be refused: nothing to recover: the cluster has a leader",
                  recovered_text(follower, false).c_str());
  leader.kill();
  CHECK(!follower.node->recover(true, timeout()).is_ok());
  LONGS_EQUAL(3, follower.voters());
  write_somewhere({&a, &b, &c}, "y");
}

TEST(NodeRecovery, C2_a_node_that_holds_nothing_is_not_recovered) {
  a.start();
  FAILS_WITH(Code::kRefused, "does not belong to a cluster yet", a.node->recover(true, timeout()).status());
  a.found();
  FAILS_WITH(Code::kRefused, "nothing to recover", a.node->recover(true, timeout()).status());
  b.start();
  b.join(a);
  CHECK(eventually([this] { return b.node->status().last_index >= b.node->status().identity.node_id; }));
  MemberChange change;
  change.action = MemberAction::kRemove;
  change.id = b.node->status().identity.node_id;
  WORKS(a.node->change_members(change, timeout()).status());
  CHECK(eventually([this] { return b.node->node_state() == NodeState::kRemoved; }));
  a.kill();
  FAILS_WITH(Code::kRefused, "was removed from its cluster", b.node->recover(true, timeout()).status());
}

TEST(NodeRecovery, C2_a_standby_whose_only_voter_is_lost_continues_alone) {
  a.start();
  a.found();
  b.start();
  b.join(a);
  LONGS_EQUAL(1, a.voters());
  a.write("x");
  CHECK(b.state_machine->wait_event("applied x"));
  FAILS_WITH(Code::kRefused, "the cluster has a leader", b.node->recover(true, timeout()).status());
  a.kill();
  recovered_text(b, true);
  leader_of({&b}).write("y");
}

TEST(NodeRecovery, C2_the_only_voter_does_not_lead_beside_its_recovered_standby_until_it_is_recovered_too) {
  found_two();
  a.kill();
  recovered_text(b, true);
  a.start();
  wait_fenced();
  CHECK(eventually(
      [this] { return b.node->status().warning.starts_with("the former cluster is still running"); }));
  b.kill();
  a.kill();
  a.start();
  CHECK(!a.node->status().departure.empty());
  recovered_text(a, true);  // a leader would refuse
  leader_of({&a}).write("y");
  CHECK(a.node->status().departure.empty());
}

TEST(NodeRecovery,
     C2_a_leader_steps_down_for_a_recovered_copy_at_the_address_of_its_standby_until_the_original_is_back) {
  found_two();
  const std::string address = b.address();
  b.stop();
  a.kill();
  std::filesystem::copy(b.options.directory, c.options.directory);
  c.start();
  recovered_text(c, true);
  a.start();
  leader_of({&a}).write("beside a copy at another address");
  c.stop();
  c.options.listen = address;
  c.start();
  wait_fenced();
  c.stop();
  b.start();
  write_somewhere({&a}, "with the original");
  CHECK(eventually([this] { return paths_of(a, "departed").empty(); }));
}

TEST(NodeRecovery, C2_a_majority_that_returns_does_not_lead_until_an_operator_chooses_it) {
  found_three(a, b, c);
  write_everywhere("x");
  a.kill();
  b.kill();
  recovered_text(c, true);
  for (TestNode* node : {&a, &b}) {
    node->start();
    CHECK(eventually([node] { return !node->node->status().departure.empty(); }));
  }
  CHECK(eventually([this] { return !a.leads() && !b.leads(); }));
  b.stop();
  c.stop();
  recovered_text(a, true);
  leader_of({&a}).write("y");
}

TEST(NodeRecovery, C2_a_damaged_log_without_other_members_is_cut_at_the_damage) {
  a.start();
  a.found();
  for (int i = 0; i < 10; i++) a.write("command " + std::to_string(i));
  a.stop();
  corrupt_command(a, "command 6");
  a.start();
  CHECK(a.node->node_state() == NodeState::kPoisoned);
  STRCMP_CONTAINS("dqlite_recover('force')", a.node->status().fault.c_str());
  const std::string proposal = recovered_text(a, false);
  STRCMP_CONTAINS("Nothing was changed", proposal.c_str());
  STRCMP_CONTAINS("are affected", proposal.c_str());
  const std::string report = recovered_text(a, true);
  STRCMP_CONTAINS("takes effect after a restart", report.c_str());
  STRCMP_CONTAINS("are affected", report.c_str());
  STRCMP_EQUAL(report.c_str(), recovered_text(a, true).c_str());
  a.stop();
  a.start();
  leader_of({&a}).write("after");
  LONGS_EQUAL(7, a.state_machine->commands().size());
  LONGS_EQUAL(1, paths_of(a, "damaged-log-").size());
  a.stop();
  a.start();
  leader_of({&a}).write("and again");
}

TEST(NodeRecovery, A5_C2_a_log_cut_below_the_databases_begins_anew_behind_them) {
  a.start();
  a.found();
  for (int i = 0; i < 10; i++) a.write("command " + std::to_string(i));
  a.checkpoint();
  a.stop();
  corrupt_command(a, "command 2");
  a.start();
  STRCMP_CONTAINS("everything up to entry 12", recovered_text(a, true).c_str());
  a.stop();
  a.start();
  leader_of({&a}).write("after");
  LONGS_EQUAL(11, a.state_machine->commands().size());
  b.start();
  b.join(a);
  CHECK(b.state_machine->wait_event("installed") && b.state_machine->wait_commands(11));
  CHECK(a.state_machine->commands() == b.state_machine->commands());
}

// Changes the machine id, as if the directory had come from another machine, or the machine had a new id.
static void came_from_elsewhere(const TestNode& node) {
  Result<std::unique_ptr<IdentityFile>> file = IdentityFile::open(posix_disk(), node.options.directory);
  WORKS(file.status());
  Identity identity = (*file)->identity();
  identity.machine_id = "another";
  WORKS((*file)->save(identity));
}

TEST(NodeRecovery, B7_a_copy_beside_its_original_is_a_cluster_of_its_own) {
  a.start();
  a.found();
  a.write("original");
  a.stop();
  std::filesystem::copy(a.options.directory, b.options.directory);
  b.start();
  leader_of({&b}).write("copy");
  CHECK(b.state_machine->commands() == (std::vector<std::string>{"original", "copy"}));
  const std::string own = cluster_of(b);
  b.stop();
  b.start();
  leader_of({&b}).write("again");
  CHECK(own == cluster_of(b));
  a.start();
  leader_of({&a}).write("the original goes on");
  CHECK(cluster_of(a) != own);
}

TEST(NodeRecovery, B7_a_node_that_is_alone_continues_under_another_machine_id) {
  a.start();
  a.found();
  const std::string before = cluster_of(a);
  a.stop();
  came_from_elsewhere(a);
  a.start();
  leader_of({&a}).write("after");
  CHECK(before == cluster_of(a));
}

TEST(NodeRecovery, B7_a_copy_on_another_machine_does_not_lead_until_it_is_told) {
  a.start();
  a.found();
  a.write("original");
  a.stop();
  std::filesystem::copy(a.options.directory, b.options.directory);
  came_from_elsewhere(b);
  b.start();
  CHECK(b.node->node_state() == NodeState::kPoisoned);
  STRCMP_CONTAINS("was copied, restored or moved", b.node->status().fault.c_str());
  CHECK(b.state_machine->has_event("applied original"));
  b.stop();
  b.start();
  CHECK(b.node->node_state() == NodeState::kPoisoned);
  recovered_text(b, true);
  b.stop();
  b.start();
  leader_of({&b}).write("copy");
  a.start();
  leader_of({&a}).write("the original goes on");
  CHECK(cluster_of(a) != cluster_of(b));
}

TEST(NodeRecovery, D10_a_node_without_term_and_vote_continues_alone_with_its_log) {
  found_three(a, b, c);
  for (int i = 0; i < 10; i++) write_everywhere("command " + std::to_string(i));
  const Term before = c.node->status().term;
  for (TestNode* node : {&a, &b, &c}) node->stop();
  corrupt_votes(c);
  c.start();
  STRCMP_CONTAINS("cannot read the term and vote", c.node->status().fault.c_str());
  STRCMP_CONTAINS("make sure that none is running", recovered_text(c, false).c_str());
  recovered_text(c, true);
  c.stop();
  c.start();
  leader_of({&c}).write("after");
  CHECK(c.node->status().term > before + 1);
  LONGS_EQUAL(11, c.state_machine->commands().size());
  c.stop();
  c.start();
  leader_of({&c}).write("again");
}

TEST(NodeRecovery, D3_C2_a_damaged_survivor_continues_with_what_it_can_read) {
  found_three(a, b, c);
  for (int i = 0; i < 10; i++) write_everywhere("command " + std::to_string(i));
  for (TestNode* node : {&a, &b, &c}) node->stop();
  corrupt_command(c, "command 6");
  c.start();
  const std::string report = recovered_text(c, true);
  STRCMP_CONTAINS("takes effect after a restart", report.c_str());
  STRCMP_CONTAINS("are affected", report.c_str());
  CHECK(eventually([this] { return c.node->node_state() == NodeState::kPoisoned; }));
  c.stop();
  c.start();
  leader_of({&c}).write("after");
  LONGS_EQUAL(7, c.state_machine->commands().size());
  CHECK(paths_of(c, "repairing").empty());
  CHECK(c.node->status().warning.empty());
}
