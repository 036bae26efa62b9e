// A member whose log writer runs only when the test says so: what the member tells others, and when.
#include "raft/node/member_runtime.h"

#include <map>
#include <ranges>

#include "codec/base/clock.h"
#include "tests/raft/node/member_fixture.h"

using namespace dqlite;
using namespace dqlite::raft;

TEST_GROUP_BASE(MemberRuntime, MemberFixture){
    void lead(NodeId before, Term term){member->step({before, 1, term - 1, TimeoutNow{}});
settle();
member->step({3, 1, term, VoteResponse{.pre_vote = false, .granted = true}});
settle();
}
void propose(ProposalId id) {
  Proposal proposal;
  proposal.id = id;
  proposal.payload = command("own");
  member->propose(std::move(proposal));
}
template <typename T>
const T* last_sent() const {
  // A follower also reports its read lease whenever it has stored a new term.
  for (const Message& message : network.sent | std::views::reverse) {
    if (!std::holds_alternative<LeaseReport>(message.body)) return std::get_if<T>(&message.body);
  }
  return nullptr;
}
}
;

TEST(MemberRuntime, E7_a_vote_leaves_when_the_log_writer_is_done_and_not_before) {
  member->step({2, 1, 5, VoteRequest{.pre_vote = false, .transfer = false, .last = {}}});
  iterate();
  CHECK(network.sent.empty());
  LONGS_EQUAL(0, log->hard_state().term);
  CHECK_TRUE(writer_executor->run());
  LONGS_EQUAL(2, log->hard_state().vote);
  iterate();
  CHECK(last_sent<VoteResponse>() != nullptr && last_sent<VoteResponse>()->granted);
}

TEST(MemberRuntime, a_feature_level_is_not_reported_stored_or_applied_before_the_directory_is_marked) {
  const auto check = [this](uint32_t level, Index last) {
    iterate();
    applier_executor->run();
    NodeStatus status;
    member->fill(status);
    LONGS_EQUAL(level, status.feature_level);
    LONGS_EQUAL(last, log->last_index());
    LONGS_EQUAL(last, shared.applied.load());
  };
  bool is_marked = false;
  raise_level = [&](uint32_t) {
    LONGS_EQUAL(0, log->last_index());
    is_marked = true;
    return Status::ok();
  };
  Configuration raised = Cluster(3).first_configuration;
  raised.feature_level = kFeatureLevelEndedStreams;
  const Entry raise{4, 5, EntryKind::kConfiguration, std::make_shared<const Bytes>(encode(raised))};
  member->step(
      append(3, 1, 5, {0, 0},
             {command_entry(1, 5), command_entry(2, 5), command_entry(3, 5), raise, command_entry(5, 5)}, 5));
  member->expect_entry(5);
  LONGS_EQUAL(5, member->commit_index());
  check(kFirstFeatureLevel, 0);  // the log writer is stalled
  CHECK_TRUE(writer_executor->run());
  CHECK(is_marked);
  check(kFeatureLevelEndedStreams, 5);
}

// The member joins with entry 4, and is a spare from entry 6 until entry 10. It starts with `stored` entries on its disk.
static void check_replay_of_history(MemberFixture& node, Index stored) {
  constexpr NodeId kSelf = 4;
  const std::map<Index, MemberRole> roles = {{kSelf, MemberRole::kStandby},
                                             {6, MemberRole::kSpare},
                                             {8, MemberRole::kSpare},
                                             {10, MemberRole::kStandby}};
  const auto entry_at = [&](Index index) -> Entry {
    if (!roles.contains(index)) return {index, 5, EntryKind::kNoop, nullptr};
    Configuration changed = Cluster(3).first_configuration;
    changed.members.push_back({kSelf, 1004, "here:1", roles.at(index)});
    return {index, 5, EntryKind::kConfiguration, std::make_shared<const Bytes>(encode(changed))};
  };
  Persist persist;
  persist.token = 1;
  persist.hard_state = HardState{5, 0};
  for (Index index = 1; index <= stored; index++) persist.entries.push_back(entry_at(index));
  WORKS(node.log->append({persist}));
  WORKS(node.log->append_commit(stored));
  node.start_member(kSelf);
  for (Index index = stored; index <= 11; index++) {
    if (index > stored) node.member->step(append(2, kSelf, 5, {index - 1, 5}, {entry_at(index)}, index));
    node.settle();
    node.member->soon();
    node.settle();
    LONGS_EQUAL(index, node.shared.applied.load());
    CHECK_EQUAL(index < kSelf || (index > 6 && index < 10), index < node.shared.admitted_at.load());
  }
}

TEST(MemberRuntime, history_is_replayed_until_the_own_join_and_until_the_promotion_of_a_spare) {
  check_replay_of_history(*this, 2);
}

TEST(MemberRuntime, a_promoted_spare_still_replays_history_after_a_restart) {
  check_replay_of_history(*this, 9);
}

// Member 4 joined and was elected while this one was away. The entries that name it are still to come.
TEST(MemberRuntime, a_follower_names_a_leader_that_its_configuration_lacks) {
  network.set_peer(4, *base::parse_address("newcomer:4"));
  member->step(append(4, 1, 5, {9, 5}, {}, 0));
  settle();
  NodeStatus status;
  member->fill(status);
  LONGS_EQUAL(4, status.leader);
  STRCMP_EQUAL("newcomer:4", status.leader_address.c_str());
  member->handle_request(7, net::MemberRequest{});
  LONGS_EQUAL(1, network.replies.size());
  STRCMP_EQUAL("member 4 (newcomer:4) is the leader", network.replies.front().status.message().c_str());
  STRCMP_EQUAL("newcomer:4", network.replies.front().leader_address.c_str());
}

TEST(MemberRuntime, a_leader_that_removes_itself_is_named_until_that_is_committed) {
  Configuration changed = Cluster(3).first_configuration;
  changed.members.pop_back();
  const Entry removal{4, 5, EntryKind::kConfiguration, std::make_shared<const Bytes>(encode(changed))};
  network.set_peer(3, *base::parse_address("leaver:3"));
  member->step(
      append(3, 1, 5, {0, 0}, {command_entry(1, 5), command_entry(2, 5), command_entry(3, 5), removal}, 3));
  settle();
  NodeStatus status;
  member->fill(status);
  LONGS_EQUAL(3, status.leader);
  STRCMP_EQUAL("leaver:3", status.leader_address.c_str());
  member->step(append(3, 1, 5, {4, 5}, {}, 4));
  settle();
  member->fill(status);
  LONGS_EQUAL(0, status.leader);
}

// The leader sends nothing to a spare, so nobody tells it that its newest entries are committed.
TEST(MemberRuntime, A2_a_spare_that_restarts_has_caught_up_with_what_it_knows_to_be_committed) {
  Configuration changed = Cluster(3).first_configuration;
  changed.members.front().role = MemberRole::kSpare;
  const Entry change{2, 5, EntryKind::kConfiguration, std::make_shared<const Bytes>(encode(changed))};
  Persist persist;
  persist.hard_state = {5, 0};
  persist.entries = {command_entry(1, 5), change, command_entry(3, 5)};
  persist.commit = 2;
  WORKS(log->append({persist}));
  WORKS(log->append_commit(2));
  start_member();
  CHECK_FALSE(shared.caught_up);
  for (int i = 0; i < 3; i++) settle();
  LONGS_EQUAL(2, shared.applied);
  CHECK(shared.caught_up);
}

TEST(MemberRuntime, an_acknowledgement_leaves_when_the_log_writer_is_done_and_not_before) {
  member->step(append(2, 1, 5, {0, 0}, {command_entry(1, 5), command_entry(2, 5)}, 2));
  iterate();
  LONGS_EQUAL(1, network.sent.size());
  CHECK(last_sent<ReadRequest>() != nullptr);  // see FirstSync
  LONGS_EQUAL(0, log->last_index());
  applier_executor->run();
  CHECK(state_machine.commands().empty());  // the leader has committed it, but it is not durable here
  CHECK_TRUE(writer_executor->run());
  LONGS_EQUAL(2, log->last_index());
  iterate();
  CHECK(last_sent<AppendResponse>() != nullptr);
  LONGS_EQUAL(2, last_sent<AppendResponse>()->match);
  member->soon();
  iterate();
  CHECK_TRUE(applier_executor->run());
  LONGS_EQUAL(2, state_machine.commands().size());
}

TEST(MemberRuntime, the_loop_writes_the_log_itself_unless_others_answer_meanwhile) {
  member->step(append(2, 1, 5, {0, 0}, {command_entry(1, 5)}, 0));
  settle();
  CHECK(loop.attended == std::set<const SerialExecutor*>{writer_executor});
  lead(2, 6);
  loop.attended.clear();
  propose(1);
  settle();
  CHECK(loop.attended.empty());
}

TEST(MemberRuntime, the_loop_applies_the_last_entry_of_a_leader_itself) {
  member->step(append(2, 1, 5, {0, 0}, {command_entry(1, 5)}, 0));
  settle();
  lead(2, 6);
  propose(1);
  propose(2);
  settle();
  loop.attended.clear();
  const Index last = log->last_index();
  member->step({2, 1, 6, AppendResponse{.match = last - 1}});
  iterate();
  LONGS_EQUAL(last - 1, member->commit_index());
  CHECK(loop.attended.empty());
  member->step({2, 1, 6, AppendResponse{.match = last}});
  iterate();
  LONGS_EQUAL(last, member->commit_index());
  CHECK(loop.attended == std::set<const SerialExecutor*>{applier_executor});
}

TEST(MemberRuntime, C2_a_member_that_continues_alone_hears_and_tells_the_old_cluster_nothing_more) {
  member->step(append(2, 1, 5, {0, 0}, {command_entry(1, 5)}, 0));
  iterate();
  CHECK_TRUE(writer_executor->run());
  iterate();
  Identity alone = first_of_three();
  alone.cluster_id = {6, 6};
  alone.former_clusters = {{5, 5}};
  handshake.set_identity(alone, "here:1");
  net::Hello old;
  old.cluster_id = {5, 5};
  old.node_id = 2;
  network.accepted_hellos = {old};
  const Result<Index> at = member->force_new_cluster(alone, kFirstFeatureLevel);
  WORKS(at.status());
  LONGS_EQUAL(2, *at);
  CHECK(network.kept.has_value() && network.kept->empty());
  CHECK(network.accepted_hellos.empty());
  iterate();
  CHECK_TRUE(writer_executor->run());
  LONGS_EQUAL(2, log->last_index());
}

TEST(MemberRuntime, who_waits_for_the_logs_prefix_to_go_is_told_when_the_member_ends) {
  const auto waiting = std::make_shared<Completion<Result<uint64_t>>>();
  const auto served = std::make_shared<Completion<Result<uint64_t>>>();
  member->drop_prefix(served);
  iterate();
  member->drop_prefix(waiting);
  member->fail_all({Code::kPoisoned, "it has ended"});
  for (const auto& each : {waiting, served}) {
    const std::optional<Result<uint64_t>> told = each->wait(Clock::now());
    CHECK(told.has_value() && told->status().code() == Code::kPoisoned);
  }
}

TEST(MemberRuntime, A1_a_proposal_that_the_next_leader_cut_off_at_once_hides_none_of_a_later_term) {
  member->step(append(2, 1, 5, {0, 0}, {command_entry(1, 5)}, 1));
  settle();
  lead(2, 6);                                           // appends entry 2
  for (ProposalId id = 10; id < 14; id++) propose(id);  // appends entries 3 to 6
  settle();
  // Both happen in one iteration of the loop.
  propose(14);
  member->step(append(3, 1, 7, {2, 6}, {command_entry(3, 7, "theirs")}, 2));
  settle();
  lead(3, 8);  // appends entry 4
  propose(20);
  settle();
  member->step({3, 1, 8, AppendResponse{.match = 5, .last = 5}});
  settle();
  CHECK_TRUE(state_machine.has_event("applied theirs"));
  CHECK_TRUE(state_machine.has_event("own 20"));
}
