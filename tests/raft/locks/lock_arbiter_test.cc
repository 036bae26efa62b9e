// Who gets a lock, and when. tests/sim/scenario_lock_test.cc tests the arbiter in a cluster.
#include "raft/locks/lock_arbiter.h"

#include <CppUTest/TestHarness.h>

namespace dqlite::raft {

TEST_GROUP(LockArbiter) {
  using Request = codec::LockRequest;

  Deadline now{std::chrono::hours(1)};
  std::unique_ptr<LockArbiter> arbiter;
  Configuration configuration;
  Index last_index = 10;

  void setup() override {
    for (NodeId id = 1; id <= 4; id++) configuration.members.push_back({id, id, "n" + std::to_string(id)});
    elect();
    now += LockArbiter::kIdleGatherTime;
  }
  void elect() {
    arbiter = std::make_unique<LockArbiter>(now, configuration);
  }
  // Elects member 1 before the others have joined.
  void found() {
    arbiter = std::make_unique<LockArbiter>(now, Configuration{{configuration.members.front()}});
    now += LockArbiter::kGatherTime;
  }
  static Request with_data_from_1(Request claim) {
    claim.successor = 1;
    return claim;
  }
  // Sends the claims after `pause`, and returns the holder.
  NodeId settle_after(Clock::duration pause, std::initializer_list<Request> claims) {
    now += pause;
    for (const Request& claim : claims) accept(with_data_from_1(claim));
    return settle();
  }
  void pass(int milliseconds) {
    now += std::chrono::milliseconds(milliseconds);
  }
  static Request claim_of(NodeId member, uint64_t waited_ms = 0, uint64_t weight = 0) {
    return {.action = Request::Action::kClaim,
            .name = "app",
            .fence = {0, 100 + member},
            .takeover_ms = 10000,
            .waited_ms = waited_ms,
            .is_ready = true,
            .member = member,
            .weight = weight};
  }
  static Request connection_claim_of(NodeId member, const std::string& name = "sql.jobs") {
    Request claim = claim_of(member);
    claim.name = name;
    claim.details.is_tool = true;
    return claim;
  }
  static Request unready(Request claim) {
    claim.is_ready = false;
    return claim;
  }
  static Request release_of(Request claim) {
    claim.action = Request::Action::kRelease;
    return claim;
  }
  static Request finish_of(const Request& holder) {
    Request release = release_of(holder);
    release.comes_last = true;
    return release;
  }
  static Request after_run_on(NodeId member, Request claim) {
    claim.last_run = {member, 5};
    return claim;
  }
  Status handle(const Request& request) {
    return arbiter->handle(request, configuration, now);
  }
  void accept(const Request& request) {
    const Status handled = handle(request);
    CHECK_TEXT(handled.is_ok(), handled.message().c_str());
  }
  Status switch_over(const Request& holder, NodeId successor) {
    return handle({.action = Request::Action::kSwitchover,
                   .name = "app",
                   .fence = holder.fence,
                   .successor = successor,
                   .member = 1});
  }
  // Makes the change that is due, as the core would. Returns the member that holds the lock then, or 0.
  NodeId settle() {
    if (std::optional<HeldLock> change = arbiter->next_change(configuration, now)) {
      const std::string name = change->name;
      std::erase_if(configuration.locks, [&name](const HeldLock& lock) { return lock.name == name; });
      change->fence.epoch = ++last_index;
      if (change->fence.claim != 0) configuration.locks.push_back(*change);
    }
    return view().member;
  }
  // Sends the claim, and returns the member that holds its lock then, or 0.
  NodeId holder_after(const Request& claim) {
    accept(claim);
    settle();
    const HeldLock* held = configuration.find_lock(claim.name);
    return held != nullptr ? held->member : 0;
  }
  // Returns the renewal of a program that has started on `member`.
  Request start_on(NodeId member) {
    Request renewal = claim_of(member);
    accept(renewal);
    LONGS_EQUAL(member, settle());
    renewal.fence = view().fence;
    accept(renewal);
    return renewal;
  }
  codec::LockView view() {
    return codec::lock_named(arbiter->views(configuration, now), "app");
  }
  void check_queue(const char* expected) {
    std::string addresses;
    for (const codec::LockView::Waiter& waiter : view().waiters) addresses += waiter.address;
    STRCMP_EQUAL(expected, addresses.c_str());
  }
};

// --- the first start ---

TEST(LockArbiter, member_with_the_data_is_first_despite_its_weight_and_a_late_claim) {
  found();
  LONGS_EQUAL(0, settle_after({}, {claim_of(2, 9000)}));
  LONGS_EQUAL(1, settle_after(LockArbiter::kFirstClaimTime / 2, {claim_of(2, 9000), claim_of(1, 0, 5)}));
}

TEST(LockArbiter, member_with_the_data_does_not_block_a_lock_that_it_does_not_claim) {
  found();
  Request other_lock = unready(claim_of(1));
  other_lock.name = "other";
  LONGS_EQUAL(0, settle_after({}, {claim_of(2), other_lock}));
  LONGS_EQUAL(2, settle_after(LockArbiter::kFirstClaimTime, {claim_of(2), other_lock}));
}

TEST(LockArbiter, earlier_use_of_another_lock_does_not_end_the_first_start) {
  found();
  Request migration = claim_of(3);
  migration.name = "migrate";
  accept(migration);
  LONGS_EQUAL(0, settle_after(2 * LockArbiter::kFirstStartTime, {claim_of(2)}));
  LONGS_EQUAL(1, settle_after({}, {claim_of(1, 0, 5)}));
}

TEST(LockArbiter, unready_member_with_the_data_is_awaited_for_a_limited_time) {
  found();
  LONGS_EQUAL(0, settle_after({}, {claim_of(2)}));
  LONGS_EQUAL(0, settle_after(LockArbiter::kFirstClaimTime, {claim_of(2), unready(claim_of(1))}));
  LONGS_EQUAL(2, settle_after(LockArbiter::kFirstStartTime, {claim_of(2), unready(claim_of(1))}));
}

TEST(LockArbiter, first_start_outlasts_a_long_copy_and_a_restart_of_the_founder) {
  for (int round = 0; round < 3; round++) {
    arbiter->postpone_first_start();
    LONGS_EQUAL(0, settle_after(LockArbiter::kFirstStartTime, {claim_of(2)}));
  }
  LONGS_EQUAL(1, settle_after({}, {claim_of(1)}));
}

TEST(LockArbiter, member_with_the_data_is_preferred_only_once) {
  found();
  accept(finish_of(start_on(1)));
  Request next_run = claim_of(1);
  next_run.fence.claim = 7;
  LONGS_EQUAL(2, settle_after({}, {next_run, claim_of(2)}));
}

TEST(LockArbiter, late_postponement_does_not_repeat_the_first_start) {
  found();
  const Request holder = start_on(3);
  arbiter->postpone_first_start();

  accept(finish_of(holder));
  LONGS_EQUAL(2, settle_after({}, {claim_of(2, 9000)}));
}

TEST(LockArbiter, weight_decides_in_a_new_cluster_without_data) {
  found();
  accept(claim_of(1, 0, 5));
  accept(claim_of(2));
  LONGS_EQUAL(2, settle());
}

TEST(LockArbiter, weight_decides_in_an_established_cluster) {
  LONGS_EQUAL(2, settle_after({}, {claim_of(1, 0, 5), claim_of(2)}));
}

// --- the order of waiters ---

TEST(LockArbiter, lowest_weight_wins_and_then_the_longest_wait) {
  accept(claim_of(1, 9000, 2));
  accept(claim_of(2, 100, 1));
  accept(claim_of(3, 500, 1));
  check_queue("n3n2n1");
  LONGS_EQUAL(3, settle());
  check_queue("n2n1");
}

TEST(LockArbiter, delayed_first_claim_does_not_shorten_the_wait) {
  accept(claim_of(1, 500));
  accept(claim_of(2, 100));  // was sent 900 ms ago
  accept(claim_of(2, 1000));
  check_queue("n2n1");
}

TEST(LockArbiter, absurd_waiting_time_does_not_overflow) {
  accept(claim_of(1, 9000));
  accept(claim_of(2, UINT64_MAX));
  check_queue("n2n1");
}

TEST(LockArbiter, member_whose_program_has_exited_comes_last) {
  const Request holder = start_on(1);
  Request second_launcher = claim_of(1, 9000);
  second_launcher.fence.claim = 7;
  accept(second_launcher);
  accept(claim_of(2, 0, 5));

  accept(finish_of(holder));
  accept(holder);  // a delayed renewal
  LONGS_EQUAL(2, settle());
}

TEST(LockArbiter, previous_holder_is_first_among_equal_weights_unless_it_was_moved) {
  Request release = release_of(start_on(1));
  Request second_launcher = claim_of(1, 0, 1);
  second_launcher.fence.claim = 7;
  for (const Request& claim : {second_launcher, claim_of(2, 9000, 1), claim_of(3)}) accept(claim);
  check_queue("n3n1n2");

  release.comes_last = true;
  accept(release);
  check_queue("n3n2n1");
}

TEST(LockArbiter, restart_awaits_an_unready_previous_holder_for_a_limited_time) {
  const Request other = after_run_on(3, claim_of(2));
  const std::chrono::seconds step{1};
  for (int i = 0; i < LockArbiter::kRestartReadyTime / step; i++)
    LONGS_EQUAL(0, settle_after(step, {other, unready(claim_of(3))}));
  LONGS_EQUAL(2, settle_after(step, {other, unready(claim_of(3))}));
}

TEST(LockArbiter, restart_awaits_a_lower_weight_than_that_of_the_previous_holder) {
  LONGS_EQUAL(0, settle_after({}, {after_run_on(2, claim_of(2, 9000, 1))}));
  arbiter = std::make_unique<LockArbiter>(now, configuration, [](NodeId id) { return id == 3 ? 0 : 1; });
  LONGS_EQUAL(0, settle_after(LockArbiter::kIdleGatherTime, {after_run_on(2, claim_of(2, 9000, 1))}));
  LONGS_EQUAL(3, settle_after({}, {claim_of(3)}));
}

TEST(LockArbiter, nobody_is_awaited_long_after_the_election) {
  LONGS_EQUAL(2, settle_after(LockArbiter::kRestartTime, {after_run_on(3, claim_of(2))}));
}

TEST(LockArbiter, only_waiter_gets_the_lock_that_its_member_has_released) {
  accept(release_of(start_on(1)));
  LONGS_EQUAL(0, settle());

  Request next_run = claim_of(1);
  next_run.fence.claim = 7;
  accept(next_run);
  LONGS_EQUAL(1, settle());
}

TEST(LockArbiter, unready_node_gets_no_lock) {
  accept(unready(claim_of(1, 9000)));
  LONGS_EQUAL(0, settle());

  accept(claim_of(2));
  check_queue("n2n1");
  LONGS_EQUAL(1, view().ready_waiters());
  LONGS_EQUAL(2, settle());
}

TEST(LockArbiter, silent_or_removed_waiter_is_forgotten) {
  start_on(1);
  accept(claim_of(2));
  now += LockArbiter::kWaiterTimeout;
  accept(claim_of(3));
  accept(claim_of(4));
  check_queue("n2n3n4");

  pass(1);
  configuration.members.pop_back();
  check_queue("n3");
  CHECK(handle(claim_of(4)).code() == Code::kRefused);
}

// A waiter may not know yet that the lock is free, and then claims only at the long interval.
TEST(LockArbiter, new_leader_gathers_the_waiters_first) {
  elect();
  accept(claim_of(1));
  pass(699);
  LONGS_EQUAL(0, settle());

  accept(claim_of(2, 9000));
  pass(1);
  LONGS_EQUAL(2, settle());
}

// --- expiry and release ---

TEST(LockArbiter, lock_expires_a_period_after_the_last_renewal) {
  const Request holder = start_on(1);
  pass(9000);
  accept(holder);
  pass(9999);
  accept(claim_of(2));
  LONGS_EQUAL(1, settle());

  pass(1);
  LONGS_EQUAL(2, settle());
  pass(10000);
  LONGS_EQUAL(0, settle());
}

TEST(LockArbiter, new_leader_gives_the_holder_a_full_period) {
  start_on(1);
  pass(9000);
  elect();
  LONGS_EQUAL(1, settle());
  pass(9999);
  LONGS_EQUAL(1, settle());
  pass(1);
  LONGS_EQUAL(0, settle());
}

TEST(LockArbiter, unready_node_renews_only_for_a_program_that_has_started) {
  const Request holder = start_on(1);
  pass(9000);
  accept(unready(holder));
  pass(9000);
  LONGS_EQUAL(1, settle());

  accept(release_of(holder));
  accept(claim_of(2));
  LONGS_EQUAL(2, settle());
  pass(9000);
  accept(unready(claim_of(2)));
  pass(1000);
  LONGS_EQUAL(0, settle());
}

TEST(LockArbiter, refused_change_is_proposed_again) {
  accept(claim_of(1));
  const std::optional<HeldLock> refused = arbiter->next_change(configuration, now);
  CHECK(refused.has_value());
  CHECK(arbiter->next_change(configuration, now) == refused);
  CHECK_FALSE(view().fence.is_set());
}

TEST(LockArbiter, another_run_neither_renews_nor_releases) {
  const Request holder = start_on(1);
  Request other_epoch = holder;
  other_epoch.fence.epoch--;
  Request other_claim = holder;
  other_claim.fence.claim++;

  pass(9999);
  for (const Request& stale : {other_epoch, other_claim}) {
    accept(stale);
    check_queue("");
    accept(release_of(stale));
    LONGS_EQUAL(1, settle());
  }
  pass(1);
  LONGS_EQUAL(0, settle());
}

TEST(LockArbiter, claim_that_arrives_after_its_release_gets_no_lock) {
  const Request holder = start_on(1);
  accept(claim_of(2));
  accept(release_of(claim_of(2)));
  accept(release_of(holder));
  LONGS_EQUAL(0, settle());

  accept(claim_of(1));
  accept(claim_of(2));
  LONGS_EQUAL(0, settle());
}

TEST(LockArbiter, withdrawal_releases_a_grant_that_the_launcher_has_not_seen) {
  accept(claim_of(1));
  LONGS_EQUAL(1, settle());
  accept(release_of(claim_of(1)));
  LONGS_EQUAL(0, settle());
}

TEST(LockArbiter, view_shows_whether_the_program_has_started) {
  Request claim = claim_of(1);
  claim.forward = ":3000";
  claim.unix_time_ms = 77;
  accept(claim);
  settle();
  CHECK(!view().is_running && view().forward.empty());

  claim.fence = view().fence;
  accept(claim);
  CHECK(view().is_running);
  STRCMP_EQUAL(":3000", view().forward.c_str());
  STRCMP_EQUAL("n1", view().address.c_str());
  LONGS_EQUAL(77, view().since_unix_ms);
}

TEST(LockArbiter, obstacle_with_which_the_holder_runs_does_not_count_for_a_waiter) {
  const auto with_obstacle = [](Request claim, const std::string& obstacle) {
    claim.details.obstacle = obstacle;
    return claim;
  };
  Request holder = with_obstacle(claim_of(1), "port 80 is taken");
  accept(holder);
  now += ServiceMemory::kDownTime;
  accept(holder);
  LONGS_EQUAL(1, settle());

  accept(with_obstacle(claim_of(2), "port 25 is taken"));
  accept(with_obstacle(claim_of(3), "port 80 is taken"));
  accept(holder);
  CHECK(std::ranges::none_of(view().waiters, &std::string::empty, &codec::LockView::Waiter::obstacle));

  holder.fence = view().fence;
  accept(holder);
  LONGS_EQUAL(3, view().waiters.front().member);
  CHECK(view().waiters.front().obstacle.empty() && view().waiters.back().obstacle == "port 25 is taken");
}

TEST(LockArbiter, tool_neither_runs_the_program_nor_hides_that_its_service_is_down) {
  Request service = unready(claim_of(2));
  service.report.service = codec::RunReport::Service::kStarting;
  accept(service);
  now += ServiceMemory::kDownTime;

  Request tool = claim_of(1);
  tool.details.is_tool = true;
  accept(tool);
  CHECK(view().waiters.empty());
  LONGS_EQUAL(1, settle());

  tool.fence = view().fence;
  accept(tool);
  CHECK(view().is_tool && !view().is_running && view().is_failing());
  STRCMP_CONTAINS("a tool has the lock on n1", view().report.problem.c_str());

  accept(release_of(tool));
  LONGS_EQUAL(0, settle());
  CHECK(view().is_failing());
}

TEST(LockArbiter, view_has_the_forward_problem_of_the_holder_or_else_of_a_waiter) {
  Request holder = start_on(1);
  Request waiter = claim_of(2);
  waiter.forward_problem = "waiter";
  accept(waiter);
  holder.forward_problem = "holder";
  accept(holder);
  STRCMP_EQUAL("holder", view().forward_problem.c_str());

  holder.forward_problem.clear();
  accept(holder);
  STRCMP_EQUAL("waiter", view().forward_problem.c_str());
}

TEST(LockArbiter, returned_connections_are_listed_briefly) {
  Request release = release_of(start_on(1));
  accept(claim_of(2));

  release.returned = {7, 8};
  accept(release);
  LONGS_EQUAL(2, settle());
  CHECK(view().returned == release.returned);
  now += LockArbiter::kReturnTime;
  CHECK(view().returned.empty());
}

// --- switchover ---

TEST(LockArbiter, switchover_prefers_the_successor_after_the_release) {
  const Request holder = start_on(1);
  accept(claim_of(2, 9000));
  accept(claim_of(3, 0, 5));
  CHECK(switch_over(holder, 3).is_ok());
  CHECK(view().is_switching);
  LONGS_EQUAL(1, settle());

  accept(release_of(holder));
  LONGS_EQUAL(3, settle());
  CHECK(switch_over(holder, 2).is_ok());  // a repeated order does not concern the next run
  CHECK_FALSE(view().is_switching);
}

TEST(LockArbiter, force_keeps_the_successor) {
  const Request holder = start_on(1);
  accept(claim_of(3));
  CHECK(switch_over(holder, 3).is_ok());
  accept({.action = Request::Action::kSwitchover,
          .name = "app",
          .fence = holder.fence,
          .member = 1,
          .is_forced = true});
  CHECK(view().is_forced);
  LONGS_EQUAL(3, view().successor);
}

TEST(LockArbiter, switchover_needs_a_ready_waiter) {
  const Request holder = start_on(1);
  STRCMP_CONTAINS("any machine", switch_over(holder, 0).message().c_str());

  accept(claim_of(2));
  accept(unready(claim_of(3)));
  for (const NodeId successor : {3, 4}) CHECK(switch_over(holder, successor).code() == Code::kRefused);
  CHECK_FALSE(view().is_switching);
  CHECK(switch_over(holder, 0).is_ok());

  elect();
  CHECK(switch_over(holder, 2).code() == Code::kBusy);
}

TEST(LockArbiter, release_tells_a_new_leader_the_successor) {
  Request release = release_of(start_on(1));
  release.successor = 3;
  elect();
  accept(release);
  LONGS_EQUAL(0, settle());

  accept(claim_of(2, 9000));
  accept(claim_of(3));
  pass(699);
  LONGS_EQUAL(0, settle());  // a waiter of a held lock may claim only now
  pass(1);
  LONGS_EQUAL(3, settle());
}

// --- the locks of connections ---

TEST(LockArbiter, new_leader_grants_the_lock_of_a_connection_at_once) {
  elect();
  LONGS_EQUAL(0, holder_after(claim_of(1)));
  LONGS_EQUAL(2, holder_after(connection_claim_of(2)));
}

TEST(LockArbiter, connection_awaits_neither_the_first_start_nor_a_restart) {
  LONGS_EQUAL(2, holder_after(after_run_on(3, connection_claim_of(2, "sql.restart"))));
  found();
  LONGS_EQUAL(2, holder_after(with_data_from_1(connection_claim_of(2))));
}

TEST(LockArbiter, new_leader_gives_a_connection_a_full_period) {
  LONGS_EQUAL(1, holder_after(connection_claim_of(1)));
  pass(9000);
  elect();
  LONGS_EQUAL(1, holder_after(connection_claim_of(2)));
  pass(9999);
  LONGS_EQUAL(1, holder_after(connection_claim_of(2)));
  pass(1);
  LONGS_EQUAL(2, holder_after(connection_claim_of(2)));
}

TEST(LockArbiter, longest_waiting_connection_is_next_whatever_its_machine) {
  Request holder = connection_claim_of(1);
  LONGS_EQUAL(1, holder_after(holder));
  holder.fence = configuration.locks.front().fence;
  accept(holder);

  Request heavy = connection_claim_of(2);
  heavy.weight = 5;
  accept(heavy);
  pass(1);
  Request neighbor = connection_claim_of(1);
  neighbor.fence.claim = 7;
  accept(neighbor);
  LONGS_EQUAL(2, holder_after(release_of(holder)));
}

TEST(LockArbiter, connections_leave_names_to_the_launchers) {
  for (size_t i = 0; i < LockArbiter::kMaxConnectionLocks; i++)
    LONGS_EQUAL(1, holder_after(connection_claim_of(1, "sql." + std::to_string(i))));
  STRCMP_CONTAINS("too many locks: the connections of the cluster already use 48 names",
                  handle(connection_claim_of(2)).message().c_str());
  accept(connection_claim_of(2, "sql.0"));  // a name in use takes waiters

  Request launcher = claim_of(2);
  for (size_t i = LockArbiter::kMaxConnectionLocks; i < LockArbiter::kMaxLocks; i++) {
    launcher.name = std::to_string(i);
    LONGS_EQUAL(2, holder_after(launcher));
  }
}

TEST(LockArbiter, released_name_does_not_count) {
  for (size_t i = 0; i < 2 * LockArbiter::kMaxLocks; i++) {
    const Request claim = connection_claim_of(1, "sql." + std::to_string(i));
    LONGS_EQUAL(1, holder_after(claim));
    LONGS_EQUAL(0, holder_after(release_of(claim)));
  }
}

// --- limits ---

TEST(LockArbiter, number_of_names_is_limited) {
  Request claim = claim_of(1);
  for (size_t i = 0; i < LockArbiter::kMaxLocks; i++) {
    claim.name = std::to_string(i);
    accept(claim);
    settle();
  }
  LONGS_EQUAL(LockArbiter::kMaxLocks, configuration.locks.size());
  STRCMP_CONTAINS("too many locks", handle(claim_of(2)).message().c_str());
  accept(claim);

  accept(release_of(claim));
  settle();
  now += LockArbiter::kWaiterTimeout;
  pass(1);
  accept(claim_of(2));
}

TEST(LockArbiter, claim_without_a_number_is_refused) {
  Request claim = claim_of(1);
  claim.fence.claim = 0;
  CHECK(handle(claim).code() == Code::kInvalid);
  CHECK_FALSE(arbiter->next_change(configuration, now).has_value());
}

}  // namespace dqlite::raft
