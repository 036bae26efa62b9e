// What becomes of the proposals on a follower's tip, and what their COMMITs are told.

#include <cstdlib>

#include "tests/vfs/failing_new.h"
#include "tests/vfs/replica/sent_snapshot.h"
#include "tests/vfs/sharing/rounds.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

TEST_GROUP_BASE(FollowerTip, Rounds){Database & copy(){return follower.node().database();
}

// Returns when the proposal of the first writer is on the tip and was lost with its link. The route stays closed.
void lose_proposal(const std::string& text) {
  follower.route.hold_next(Kind::kProposal);
  writer(0).start(text);
  eventually([&] { return follower.route.is_holding(); });
  follower.route.close();
}

// The link of a round of three breaks. The leader reads `whole` proposals and `bytes` of the next one, but only after
// the follower has begun to retry. Returns false if that proposal has no more bytes.
bool break_round(int whole, size_t bytes, bool has_rival) {
  set_counter(1);
  std::atomic<bool> has_more{false};
  follower.route.edit([&, left = whole](Kind kind, Bytes& frame) mutable {
    if (kind != Kind::kProposal || left-- != 0) return true;
    has_more = bytes + 1 < frame.size();
    frame.resize(std::min(bytes, frame.size() - 1));
    return false;
  });
  follower.route.hold_next(Kind::kProposal);
  begin_round_of_three();
  await_sent(3);
  eventually([&] { return follower.route.is_holding(); });
  if (has_rival) rival.start(append_digit(9));
  await_waiting(host, has_rival ? 1 : 0);
  follower.route.cut_caller();
  await_waiting(host, has_rival ? 2 : 1);
  follower.route.release();

  const auto code = [&](int number) {
    return number < whole || !has_rival ? SQLITE_OK : codec::kNotCommitted;
  };
  check_codes({code(0), code(1), code(2)});
  if (has_rival) LONGS_EQUAL(SQLITE_OK, rival.code.get());
  LONGS_EQUAL(has_rival ? (std::array{19, 119, 1129, 11239}[whole]) : 1123, counter_on(host));
  follower.route.edit(nullptr);
  return has_more;
}

// Lets the leader commit one entry, and grant a lease that lists the proposals of `texts`. Returns when all of them
// are committed, the grant is held back, and the follower has applied `applied` entries.
void hold_grant(const std::vector<std::string>& texts, size_t applied) {
  set_counter(10);
  follower.replicator().pause();
  Session(host).run(kRaise);
  std::deque<RoundWriter> proposers;
  for (const std::string& text : texts) {
    RoundWriter& proposer = proposers.emplace_back(host, false);
    proposer.code = proposer.sql.propose(host, text);
  }
  follower.route.hold_next(Kind::kGrant);
  writer(0).start("BEGIN IMMEDIATE");
  eventually([&] { return follower.route.is_holding(); });
  host.replicator().resume();
  for (RoundWriter& proposer : proposers) LONGS_EQUAL(SQLITE_OK, proposer.code.get());
  for (size_t i = 0; i < applied; i++) follower.replicator().commit_one();
}

void check_adoption(const std::vector<std::string>& texts, long counter) {
  for (size_t applied = 0; applied <= texts.size() + 1; applied++) {
    const uint64_t epoch = copy().committed().epoch;
    hold_grant(texts, applied);
    follower.route.release();
    if (applied == 0) {
      CHECK_TRUE(writer(0).keeps_waiting());
      follower.replicator().commit_one();
    }
    check_codes({SQLITE_OK});
    LONGS_EQUAL(texts.size() + 1 - std::max<size_t>(applied, 1), proposals_on(follower));
    CHECK_TRUE(is_same_content(host.node().database().tip().mark, copy().tip().mark));
    LONGS_EQUAL(counter, writer(0).sql.number(kCounter));
    follower.replicator().resume();
    writer(0).sql.run(append_digit(5) + "COMMIT");
    LONGS_EQUAL(10 * counter + 5, counter_on(host));
    LONGS_EQUAL(epoch, copy().committed().epoch);  // nothing was discarded
  }
  LONGS_EQUAL(0, follower.route.count(Kind::kCommit));
}

void install_snapshot() {
  host.checkpoint();
  follower.replicator().wait_idle();
  STRCMP_EQUAL("", receive(follower.node(), snapshot_of(host.node())).message().c_str());
}

long counter_in_file() {
  follower.checkpoint();
  return std::stol(Sql(stock_uri(follower.node()) + "?mode=ro").value(kCounter));
}

// Memory runs out at each allocation of a COMMIT that has another writer behind it.
void exhaust_commit(const std::function<void()>& prepare) {
  require_own_new();
  bool has_failed = true;
  for (int granted = 0; has_failed; granted++) {
    set_counter(10);
    begin_round({"BEGIN; UPDATE counter SET v = v + 1", "UPDATE counter SET v = v + 100"});
    check_codes({SQLITE_OK});
    prepare();
    fail_new_after(granted);
    const int code = writer(0).sql.attempt("COMMIT");
    has_failed = new_has_failed();
    fail_new_after(-1);
    writer(0).sql.attempt("ROLLBACK");
    const int next = writer(1).code.get();
    const long added = Session(host).number("UPDATE counter SET v = v + 1 RETURNING v - 11");
    const std::string place = "allocation " + std::to_string(granted) + ": " + std::to_string(code) + ", " +
                              std::to_string(next) + ", added " + std::to_string(added);
    CHECK_TEXT(has_failed || (code == SQLITE_OK && next == SQLITE_OK), place.c_str());
    CHECK_TEXT(
        added % 100 == (code == SQLITE_OK ? 1 : 0) || (code == codec::kLeadershipLost && added % 100 == 1),
        place.c_str());
    CHECK_TEXT(added / 100 == (next == SQLITE_OK ? 1 : 0), place.c_str());
  }
  writer(0).sql.check_integrity();
}
}
;

TEST(FollowerTip, an_equal_update_of_another_node_does_not_commit_a_proposal_W2) {
  Machine other(cluster);
  for (Machine* winner : {&host, &other}) {  // the entry of the leader's own thread has no name
    set_counter(1);
    lose_proposal(kRaise);
    const CommitMark proposed = copy().tip().mark;
    Session(*winner).run(kRaise);
    host.replicator().wait_idle();
    LONGS_EQUAL(2, counter_on(follower));
    CHECK_TRUE(is_same_content(proposed, copy().committed().mark));
    CHECK_FALSE(copy().has_proposed());
    follower.route.reopen();
    check_codes({codec::kNotCommitted});
    LONGS_EQUAL(2, counter_on(host));
  }
}

TEST(FollowerTip, G71_the_retry_of_a_lost_proposal_is_held_until_the_leader_has_applied_it) {
  const size_t held = host.replicator().held_entries();
  lose_proposal(kRaise);
  follower.route.reopen();
  check_codes({SQLITE_OK});
  LONGS_EQUAL(1, follower.route.count(Kind::kCommit));
  LONGS_EQUAL(held + 1, host.replicator().held_entries());
}

TEST(FollowerTip, a_proposal_that_arrives_after_its_lease_has_ended_is_refused_W2) {
  writer(0).sql.run(std::string("BEGIN;") + kRaise);
  follower.route.freeze();
  writer(0).start("COMMIT");
  await_sent(1);
  host.lead();
  rival.sql.run(kRaise);
  follower.route.release();
  check_codes({codec::kNotCommitted});
  LONGS_EQUAL(2, counter_on(host));
}

TEST(FollowerTip, G48_each_proposal_of_a_broken_link_is_committed_once_or_refused_W3) {
  const size_t step = std::getenv("DQLITE_LONG") != nullptr ? 1 : 64;
  for (const bool has_rival : {false, true}) {
    for (int whole = 0; whole <= 3; whole++) {
      for (size_t bytes = 0; break_round(whole, bytes, has_rival);) bytes += step;
    }
  }
}

// Each transaction has two entries: its name and its pages.
TEST(FollowerTip, proposals_that_are_lost_with_the_leader_are_retried_in_their_order_W4) {
  for (const bool is_behind : {false, true}) {
    for (int committed = 0; committed <= 6; committed++) {
      set_counter(1);
      propose_three();
      if (is_behind) follower.fall_behind();
      for (int i = 0; i < committed; i++) host.replicator().commit_one();
      host.restart();
      eventually([&] { return counter_on(host) == 1123; });
      if (is_behind) follower.follow();
      check_codes({SQLITE_OK, SQLITE_OK, SQLITE_OK});
      LONGS_EQUAL(1123, counter_on(follower));
    }
  }
}

TEST(FollowerTip, A10_what_depends_on_a_lost_proposal_of_the_leader_is_not_committed_W5) {
  Machine next(cluster);
  RoundWriter own(host, false);
  own.code = own.sql.propose(host, append_digit(9));
  begin_round({append_digit(1), "BEGIN;" + append_digit(2)});
  LONGS_EQUAL(SQLITE_OK, writer(1).code.get());
  LONGS_EQUAL(1912, writer(1).sql.number(kCounter));
  LONGS_EQUAL(1, counter_on(follower));
  LONGS_EQUAL(1, writer(2).sql.number(kCounter));
  next.lead();
  host.follow();
  writer(1).start("COMMIT");
  check_codes({codec::kNotCommitted, codec::kNotCommitted});
  LONGS_EQUAL(codec::kNotCommitted, own.code.get());
  for (RoundWriter& each : writers) LONGS_EQUAL(1, each.sql.number(kCounter));
  LONGS_EQUAL(1, counter_on(next));
}

TEST(FollowerTip, G46_nothing_is_committed_under_the_lease_of_a_deposed_leader_W6) {
  Machine next(cluster);
  follower.fall_behind();
  follower.route.ignore_elections();
  next.lead();
  propose_three();
  follower.follow();
  CHECK_FALSE(copy().has_proposed());
  CHECK_TRUE(writer(0).keeps_waiting());
  Session(next).run(append_digit(9));
  follower.route.learn_leader();
  check_codes({codec::kNotCommitted, codec::kNotCommitted, codec::kNotCommitted});
  host.follow();
  LONGS_EQUAL(19, counter_on(follower));
}

TEST(FollowerTip, an_elected_follower_commits_its_proposals_once_W7) {
  for (int committed = 0; committed <= 3; committed++) {
    set_counter(1);
    propose_three();
    follower.fall_behind();
    for (int i = 0; i < 2 * committed; i++) host.replicator().commit_one();
    follower.lead();
    check_codes({SQLITE_OK, SQLITE_OK, SQLITE_OK});
    writer(0).sql.run(append_digit(4));
    LONGS_EQUAL(11234, counter_on(follower));
    host.follow();
    follower.follow();
    host.lead();
  }
}

TEST(FollowerTip, writers_that_wait_for_a_lease_write_when_their_node_is_elected_and_when_it_is_deposed_W7) {
  queue_round({append_digit(1), append_digit(2), append_digit(3)});
  follower.lead();
  check_codes({SQLITE_OK, SQLITE_OK, SQLITE_OK});
  LONGS_EQUAL(0, follower.route.count(Kind::kProposal));
  grant_lease();
  host.follow();
  follower.follow();
  host.lead();
  follower.replicator().wait_idle();
  begin_round_of_three();
  check_codes({SQLITE_OK, SQLITE_OK, SQLITE_OK});
  LONGS_EQUAL(1123123, counter_on(host));
  LONGS_EQUAL(3, follower.route.count(Kind::kProposal));
}

TEST(FollowerTip, guests_learn_their_outcomes_from_the_next_host_and_an_open_transaction_continues_W8) {
  cluster.timings->grace_for_lease = kLongTime;
  is_first_a_guest = true;
  host.replicator().pause();
  begin_round({append_digit(1), append_digit(2), "BEGIN;" + append_digit(3)});
  LONGS_EQUAL(SQLITE_OK, writer(2).code.get());
  eventually([&] { return proposals_on(host) == 2; });
  rival.start(append_digit(9));
  await_waiting(host, 1);
  for (const size_t number : {0, 1}) writer(number).guest->route.freeze();
  follower.route.close(Code::kPoisoned);  // a killed process releases nothing
  follower.restart();
  host.replicator().resume();
  writer(2).start("COMMIT");
  writer(2).code.wait();
  for (const size_t number : {0, 1}) writer(number).guest->route.cut();
  check_codes({SQLITE_OK, SQLITE_OK, SQLITE_OK});
  LONGS_EQUAL(SQLITE_OK, rival.code.get());
  LONGS_EQUAL(11239, counter_on(host));
}

TEST(FollowerTip, a_proposal_that_is_refused_during_a_transfer_is_retried_with_those_behind_it_W9) {
  follower.route.hold_next(Kind::kProposal);
  begin_round_of_three();
  await_sent(3);
  host.replicator().refuse_proposal(2);
  follower.route.release();
  check_codes({SQLITE_OK, SQLITE_OK, SQLITE_OK});
  LONGS_EQUAL(1123, counter_on(host));
}

TEST(FollowerTip, nothing_is_committed_behind_a_proposal_for_which_the_log_has_no_space_W9) {
  follower.route.hold([seen = 0](Kind kind) mutable { return kind == Kind::kProposal && ++seen == 2; });
  begin_round_of_three();
  writer(0).code.wait();
  await_sent(2);
  host.replicator().fill_log(true);
  follower.route.release();
  check_codes({SQLITE_OK, SQLITE_FULL, codec::kNotCommitted});
  CHECK_FALSE(copy().has_proposed());
  host.replicator().fill_log(false);
  writer(2).sql.run(append_digit(4));
  LONGS_EQUAL(114, counter_on(host));
}

TEST(FollowerTip, the_tip_is_that_of_the_leader_wherever_the_applier_is_W10) {
  check_adoption({append_digit(2), append_digit(3)}, 1123);
}

TEST(FollowerTip, a_checkpoint_within_the_list_lets_the_writer_wait_for_the_rest_W10) {
  hold_grant({append_digit(2), append_digit(3)}, 2);
  follower.checkpoint();
  follower.route.release();
  const bool has_waited = writer(0).keeps_waiting();
  follower.replicator().resume();
  check_codes({SQLITE_OK});
  CHECK_TRUE(has_waited);
  LONGS_EQUAL(1123, writer(0).sql.number(kCounter));
}

TEST(FollowerTip, a_checksum_may_occur_twice_in_the_list_W11) {
  const std::string lower = "UPDATE counter SET v = v - 1";
  check_adoption({kRaise, lower, kRaise, lower}, 11);
}

TEST(FollowerTip, a_commit_that_times_out_takes_its_proposal_off_the_tip_W12) {
  Session sql(follower, "&timeout=50ms");
  sql.run("BEGIN;" + append_digit(1));
  follower.route.freeze();
  LONGS_EQUAL(codec::kLeadershipLost, sql.attempt("COMMIT"));
  CHECK_FALSE(copy().has_proposed());
  LONGS_EQUAL(1, counter_in_file());
  follower.route.cut();
  writer(0).sql.run(append_digit(2));
  LONGS_EQUAL(12, counter_on(host));
}

TEST(FollowerTip, the_next_lease_discards_a_proposal_that_the_leader_does_not_have_W12) {
  lose_proposal(append_digit(1));
  follower.route.hold_next(Kind::kAcquire);
  follower.route.reopen();
  eventually([&] { return follower.route.is_holding(); });
  LONGS_EQUAL(1, proposals_on(follower));
  writer(1).sql.run("BEGIN IMMEDIATE");
  LONGS_EQUAL(0, proposals_on(follower));
  writer(1).sql.run(append_digit(2) + "COMMIT");
  follower.route.release();
  check_codes({codec::kNotCommitted});
  LONGS_EQUAL(12, counter_on(host));
}

TEST(FollowerTip, a_checkpoint_writes_only_commits_to_the_file_W13) {
  propose_three();
  for (int i = 0; i < 2; i++) host.replicator().commit_one();
  LONGS_EQUAL(11, counter_in_file());
  LONGS_EQUAL(2, proposals_on(follower));
  host.replicator().resume();
  check_codes({SQLITE_OK, SQLITE_OK, SQLITE_OK});
  LONGS_EQUAL(1123, counter_in_file());
}

TEST(FollowerTip, commits_whose_proposals_a_snapshot_discards_learn_their_outcomes_W13) {
  propose_three();
  follower.fall_behind();
  for (int i = 0; i < 2; i++) host.replicator().commit_one();
  install_snapshot();
  CHECK_FALSE(copy().has_proposed());
  LONGS_EQUAL(11, counter_in_file());
  host.replicator().resume();
  follower.follow();
  check_codes({SQLITE_OK, SQLITE_OK, SQLITE_OK});
  LONGS_EQUAL(1123, counter_on(follower));
}

TEST(FollowerTip, commits_whose_proposals_a_quarantine_discards_learn_their_outcomes_W13) {
  propose_three();
  follower.replicator().set_other(&host.node().storage());
  {
    const MutexLock applying(follower.node().databases().applying());  // delays the new copy
    follower.node().storage().database_set().quarantine(copy(), {Code::kCorrupt, "a test"});
    CHECK_FALSE(copy().has_proposed());
    host.replicator().resume();
    host.replicator().wait_idle();
  }
  check_codes({SQLITE_OK, SQLITE_OK, SQLITE_OK});
  eventually([&] { return !copy().is_quarantined(); });
  LONGS_EQUAL(1123, counter_on(follower));
}

TEST(FollowerTip, a_round_whose_proposals_are_damaged_is_sent_again_as_pages_W19) {
  follower.route.alter<sharing::Proposal>([](sharing::Proposal& proposal) { proposal.entry.back() ^= 1; });
  follower.route.hold_next(Kind::kProposal);
  begin_round_of_three();
  await_sent(3);
  follower.route.release();
  check_codes({SQLITE_OK, SQLITE_OK, SQLITE_OK});
  LONGS_EQUAL(3, follower.route.count(Kind::kCommit));
  LONGS_EQUAL(1123, counter_on(host));
  writer(0).sql.check_integrity();
}

// The frames of the entry are decoded in the order of their pages, although the entry was on the tip here.
TEST(FollowerTip, G50_an_open_statement_reads_on_after_its_pages_came_back_with_a_later_lease) {
  for (const size_t number : {0, 1}) {
    Session& sql = writer(number).sql;
    sql.run("BEGIN");
    for (int id = 20; id > 0; id--) {
      sql.run("UPDATE t SET v = id, x = randomblob(3000) WHERE id = " + std::to_string(id));
      if (id > 1) sqlite3_db_cacheflush(sql.handle());
    }
    sqlite3_stmt* cursor = nullptr;
    sqlite3_prepare_v2(sql.handle(), "SELECT v FROM t", -1, &cursor, nullptr);
    LONGS_EQUAL(SQLITE_ROW, sqlite3_step(cursor));
    host.lead();  // a transaction whose lease has ended is sent as pages
    follower.replicator().wait_idle();
    std::future<int> code = sql.propose(host, "COMMIT");
    LONGS_EQUAL(0, proposals_on(follower));
    writer(2).sql.run("BEGIN IMMEDIATE");
    LONGS_EQUAL(1, proposals_on(follower));
    host.replicator().resume();
    LONGS_EQUAL(SQLITE_OK, code.get());
    writer(2).sql.run("ROLLBACK");
    sql.run("PRAGMA shrink_memory");
    for (int id = 2; id <= 20; id++) {
      LONGS_EQUAL(SQLITE_ROW, sqlite3_step(cursor));
      LONGS_EQUAL(id, sqlite3_column_int(cursor, 0));
    }
    sqlite3_finalize(cursor);
    STRCMP_EQUAL("210", sql.value(kSumOfAll).c_str());
    sql.check_integrity();
  }
}

TEST(FollowerTip, a_lack_of_memory_in_a_commit_gives_true_answers_to_the_whole_round) {
  exhaust_commit([] {});
}

TEST(FollowerTip, a_lack_of_memory_in_the_retry_of_a_proposal_gives_true_answers_to_the_whole_round) {
  exhaust_commit([&] {
    follower.route.edit([is_due = true](Kind kind, Bytes& frame) mutable {
      if (kind != Kind::kProposal || !std::exchange(is_due, false)) return true;
      frame.clear();
      return false;
    });
  });
}

TEST(FollowerTip, a_lack_of_memory_while_the_tip_is_adopted_leaves_a_tip_that_the_log_commits) {
  require_own_new();
  const std::shared_ptr<HostWriter> owned = follower.node().access().writer(copy());
  HostWriter& access = *owned;
  RoundWriter own(host, false);
  const LockOwner owner;
  bool has_failed = true;
  for (int granted = 0; has_failed; granted++) {
    own.code = own.sql.propose(host, "UPDATE t SET v = v + 1 WHERE id < 3");
    rival.code = rival.sql.propose(host, kRaise);
    CHECK_TRUE(access.write_lock().acquire(&owner));
    fail_new_after(granted);
    try {
      (void)access.request_grant(far_deadline(), kLongMs);
    } catch (const std::bad_alloc&) {
      // The statement fails with SQLITE_NOMEM.
    }
    has_failed = new_has_failed();
    fail_new_after(-1);
    CHECK_TRUE(access.request_grant(far_deadline(), kLongMs).is_ok());
    LONGS_EQUAL(2, proposals_on(follower));
    access.release(&owner);
    host.replicator().resume();
    LONGS_EQUAL(SQLITE_OK, own.code.get() | rival.code.get());
    LONGS_EQUAL(granted + 2, counter_on(follower));
    CHECK_FALSE(copy().has_proposed());
  }
}
