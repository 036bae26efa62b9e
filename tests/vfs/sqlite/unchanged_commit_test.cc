// When the read lease confirms the COMMIT of a write transaction without changes, and what that COMMIT still waits for [A7].
#include <array>
#include <chrono>
#include <future>
#include <memory>
#include <string>
#include <vector>

#include "tests/vfs/sharing/confirming_leases.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

TEST_GROUP_BASE(UnchangedCommit, ConfirmingLeases) {
  static constexpr const char* kChangeNothing = "UPDATE t SET v = 0 WHERE id = 0";

  // A real promise could expire during any pause of the machine.
  void setup() override {
    for (Route* route : {&guest.route, &follower.route, &far_guest.route}) set_promises(*route, kLongTime);
  }
  // Changes for how long the client relies on a promise, if its server gives one.
  static void set_promises(Route & route, Clock::duration time) {
    route.alter<sharing::Grant>([time](sharing::Grant& grant) {
      if (grant.held_us != 0) grant.held_us = static_cast<uint64_t>(time / std::chrono::microseconds(1));
    });
  }

  int sent_commits() {
    return guest.route.count(Kind::kCommit) + follower.route.count(Kind::kCommit) +
           far_guest.route.count(Kind::kCommit);
  }
  size_t confirmations_of(Session & sql, const std::string& statement) {
    const size_t before = host.replicator().confirmations();
    sql.run(statement);
    return host.replicator().confirmations() - before;
  }

  // The second writer of a round begins after the proposal of the first has timed out. The leader commits that proposal.
  void check_fails_behind_timed_out_proposal(Process & process) {
    cluster.timings->lease_check = kLongTime;  // the round lasts while the follower's lock is free
    Session first(follower, "&timeout=50ms");
    Session second(process);
    BlockingWriteLock& lock = follower.write_lock();
    const LockOwner placeholder;

    host.replicator().pause();
    queue_round({});
    std::future<int> code = first.start(kRaise);
    await_waiting(host, 1);
    std::future<bool> has_lock = std::async(std::launch::async, [&] {
      return lock.acquire(&placeholder) ||
             lock.wait(&placeholder, far_deadline(), BlockingWriteLock::kUnlimited);
    });
    await_waiting(follower, 1);
    grant_lease();
    code.wait();
    has_lock.wait();
    lock.release(&placeholder);

    second.run("BEGIN IMMEDIATE");
    const long seen = second.number(kCounter);
    host.replicator().resume();
    LONGS_EQUAL(codec::kLeadershipLost, code.get());
    LONGS_EQUAL(1, seen);
    LONGS_EQUAL(codec::kNotCommitted, second.attempt("COMMIT"));
    LONGS_EQUAL(2, counter_on(host));
  }
};

TEST(UnchangedCommit, A7_under_a_confirming_lease_it_sends_no_commit_and_asks_no_majority) {
  for (const Place& place : places) {
    Session sql(place.process);
    for (const char* text : {kChangeNothing, "BEGIN IMMEDIATE; SELECT * FROM t; COMMIT"})
      LONGS_EQUAL_TEXT(0, confirmations_of(sql, text), place.name);
  }
  LONGS_EQUAL(0, sent_commits());
}

TEST(UnchangedCommit, real_promises_are_long_enough) {
  for (Route* route : {&guest.route, &follower.route, &far_guest.route}) route->edit(nullptr);
  for (const Place& place : places) {
    Session sql(place.process);
    eventually([&] { return confirmations_of(sql, kChangeNothing) == 0; });
  }
}

TEST(UnchangedCommit, A7_it_asks_a_majority_if_the_lease_has_expired_confirms_nothing_or_has_another_term) {
  using LeaseChange = void (*)(codec::ReadLease&);
  const LeaseChange changes[] = {
      [](codec::ReadLease& lease) { lease.valid_until = boot_time() - kLongTime; },
      [](codec::ReadLease& lease) { lease.confirms_until = boot_time() - kLongTime; },
      [](codec::ReadLease& lease) { lease.term++; }};
  for (const Place& place : places) {
    Session sql(place.process);
    for (const LeaseChange change : changes) {
      sql.run("BEGIN IMMEDIATE");
      change(place.machine.read_lease());
      LONGS_EQUAL_TEXT(1, confirmations_of(sql, "COMMIT"), place.name);
      renew_leases();
    }
  }
}

TEST(UnchangedCommit, A7_it_asks_a_majority_with_linearizable_reads) {
  for (const Place& place : places) {
    Session sql(place.process, "&read=linearizable");
    LONGS_EQUAL_TEXT(1, confirmations_of(sql, kChangeNothing), place.name);
  }
}

TEST(UnchangedCommit, A7_a_leader_whose_lease_confirms_nothing_gives_no_promise) {
  host.read_lease().confirms_until = Deadline();
  for (const Place& place : places) {
    Session sql(place.process);
    LONGS_EQUAL_TEXT(1, confirmations_of(sql, kChangeNothing), place.name);
  }
}

// The guest of the follower gets no promise, because that of the leader has ended.
TEST(UnchangedCommit, A7_it_asks_a_majority_after_the_promise) {
  for (Route* route : {&guest.route, &follower.route}) set_promises(*route, std::chrono::microseconds(1));
  for (Process* process : std::array<Process*, 3>{&guest, &follower, &far_guest}) {
    Session sql(*process);
    LONGS_EQUAL(1, confirmations_of(sql, kChangeNothing));
  }
}

TEST(UnchangedCommit, A7_it_passes_the_lock_on_and_fails_if_the_proposal_that_it_read_is_lost) {
  Session proposer(host);
  for (const Place& place : places) {
    Session sql(place.process);
    std::future<int> lost = proposer.propose(host, kRaise);
    sql.run("BEGIN IMMEDIATE");
    const long seen = sql.number(kCounter);
    std::future<int> code = sql.start("COMMIT");
    eventually([&] { return !host.write_lock().holder().exists; });

    host.lead();
    LONGS_EQUAL_TEXT(2, seen, place.name);
    LONGS_EQUAL_TEXT(codec::kNotCommitted, lost.get(), place.name);
    LONGS_EQUAL_TEXT(codec::kNotCommitted, code.get(), place.name);
    await_applied();
    renew_leases();
  }
  LONGS_EQUAL(0, sent_commits());
  LONGS_EQUAL(0, host.replicator().confirmations());
}

TEST(UnchangedCommit, it_waits_for_the_readers_unless_what_it_read_is_released) {
  for (const Place& place : places) {
    Session(host).run(kRaise);
    await_applied();
    const uint64_t index = host.node().database().committed().mark.index;
    Session sql(place.process);
    for (const uint64_t released : {index - 1, index}) {
      place.machine.read_lease().released = released;
      place.machine.replicator().awaited_index = 0;
      LONGS_EQUAL_TEXT(0, confirmations_of(sql, kChangeNothing), place.name);
      LONGS_EQUAL_TEXT(released < index ? index : 0, place.machine.replicator().awaited_index.load(),
                       place.name);
    }
  }
}

TEST(UnchangedCommit, a_round_continues_through_it) {
  const std::vector<std::string> texts = {kChangeNothing, append_digit(1), kChangeNothing, append_digit(2)};
  for (size_t i = 1; i < texts.size(); i++) set_promises(writer(i).guest->route, kLongTime);
  begin_round(texts);
  check_codes({SQLITE_OK, SQLITE_OK, SQLITE_OK, SQLITE_OK});

  LONGS_EQUAL(112, counter_on(host));
  LONGS_EQUAL(1, follower.route.count(Kind::kGrant));
  LONGS_EQUAL(0, sent_commits());
}

TEST(UnchangedCommit, A7_it_fails_on_a_follower_that_has_discarded_a_proposal_of_its_round) {
  check_fails_behind_timed_out_proposal(follower);
}

TEST(UnchangedCommit, A7_it_fails_in_the_guest_of_a_follower_that_has_discarded_a_proposal_of_its_round) {
  check_fails_behind_timed_out_proposal(far_guest);
}

// The last check compares two events, and holds at any speed.
TEST(UnchangedCommit, A7_a_server_keeps_a_promised_lock_when_the_link_is_cut) {
  for (Route* route :
       {&guest.route, &host.route, &far_guest.route}) {  // the second serves as that of a member
    route->edit(nullptr);
    const std::unique_ptr<Link> link = std::move(*route->dial(far_deadline()));
    const Deadline sent_at = Clock::now();
    CHECK(link->send(sharing::Acquire{"app.db", kLongMs}, far_deadline()).is_ok());
    const Result<sharing::Grant> grant = sharing::decode<sharing::Grant>(*link->receive(far_deadline()));
    CHECK(grant.is_ok() && grant->held_us != 0);

    route->cut();
    eventually([&] { return !host.write_lock().holder().exists; });
    CHECK(Clock::now() >= sent_at + std::chrono::microseconds(grant->held_us));
  }
}

TEST(UnchangedCommit, a_client_that_stops_waiting_gives_up_the_promise_of_a_grant_that_may_be_on_its_way) {
  Session holder(host);
  holder.run("BEGIN IMMEDIATE");
  const int releases = follower.route.count(Kind::kRelease);
  {
    Session sql(follower);
    sql.busy_timeout(1);
    LONGS_EQUAL(SQLITE_BUSY, sql.attempt("BEGIN IMMEDIATE"));
  }

  eventually([&] { return follower.route.count(Kind::kRelease) > releases; });
  holder.run("ROLLBACK");
}
