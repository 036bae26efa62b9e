// The names of locks, the mark of a claim, and the fences that a COMMIT carries.
#include "vfs/sqlite/lock_claim.h"

#include <fstream>
#include <set>

#include "tests/vfs/fixture.h"
#include "vfs/sqlite/connection_registry.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

TEST_GROUP(LockNames){};

TEST(LockNames, a_name_that_fits_stays_readable) {
  STRCMP_EQUAL("sql.Tenant-7_a.db", lock_name_for_application("Tenant-7_a.db").c_str());
  const std::string longest(60, 'a');
  CHECK_EQUAL("sql." + longest, lock_name_for_application(longest));
}

// Members of different versions must agree on these. The numbers are XXH3 hashes.
TEST(LockNames, hashed_names_never_change) {
  STRCMP_EQUAL("sql..name-10852623241045989915", lock_name_for_application("tenants/7.db").c_str());
  STRCMP_EQUAL("sql..database-11970947992123556441", lock_name_for_database("app.db").c_str());
}

TEST(LockNames, all_names_are_valid_and_distinct) {
  const std::string of_database = lock_name_for_database("app.db");
  const std::vector<std::string> given{"app.db",
                                       "App.db",
                                       "a b",
                                       "a/b",
                                       "\xc3\xa4",
                                       ".",
                                       std::string("a\0b", 3),
                                       std::string(61, 'a'),
                                       std::string(1000, 'a'),
                                       of_database,
                                       of_database.substr(codec::kConnectionLockPrefix.size())};
  std::set<std::string> names;
  for (const std::string& name : given)
    names.insert({lock_name_for_application(name), lock_name_for_database(name)});

  LONGS_EQUAL(2 * given.size(), names.size());
  for (const std::string& name : names)
    CHECK_TEXT(codec::is_lock_name(name) && codec::is_connection_lock(name), name.c_str());
}

TEST_GROUP(LockClaim) {
  using Outcome = LockClaim::Attempt::Outcome;

  TemporaryDirectory directory;
  TestNode node{directory.path()};
  FakeLocks& locks = node.cluster().locks;
  Sql sql{node};
  Connection& connection = *connection_of(sql.handle(), "main");

  void setup() override {
    sql.run(kSchema);
  }
  std::unique_ptr<LockClaim> new_claim() {
    return std::make_unique<LockClaim>(connection.access(), "sql.jobs", "the jobs are lost");
  }
  // Does what dqlite_lock() does.
  LockClaim& lock() {
    connection.named_lock() = new_claim();
    CHECK(connection.named_lock()->attempt().outcome == Outcome::kGranted);
    return *connection.named_lock();
  }
  void check_fenced(const char* statement) {
    LONGS_EQUAL(codec::kNotCommitted, sql.attempt(statement));
    STRCMP_CONTAINS("transaction not committed: the jobs are lost", sql.message().c_str());
  }
};

TEST(LockClaim, an_attempt_tells_why_it_has_failed) {
  const auto outcome_after = [this](Status refusal) {
    locks.refuse(std::move(refusal));
    return new_claim()->attempt().outcome;
  };
  CHECK(outcome_after({Code::kNoQuorum, "no leader"}) == Outcome::kOutage);
  CHECK(outcome_after({Code::kRefused, "too many locks: 64"}) == Outcome::kNoFreeName);
  CHECK(outcome_after({Code::kRefused, "not a member"}) == Outcome::kFailed);
  CHECK(outcome_after(Status::ok()) == Outcome::kGranted);

  lock();
  CHECK(outcome_after(Status::ok()) == Outcome::kHeldHere);
  locks.expire("sql.jobs");
  locks.hold_on("10.0.0.2:9001", "sql.jobs");
  CHECK(outcome_after(Status::ok()) == Outcome::kHeldElsewhere);
}

TEST(LockClaim, the_mark_lasts_as_long_as_the_claim) {
  std::ofstream(base::node_file_in(directory.path(), base::kGenerationFile)).flush();
  const uint64_t number = lock().fence().claim;
  CHECK(LockMark::is_set(directory.path(), number) == true);
  CHECK(LockMark::is_set(directory.path(), ~number) == false);

  connection.named_lock().reset();
  CHECK(LockMark::is_set(directory.path(), number) == false);
  CHECK_FALSE(LockMark::is_set(directory.path() + "/missing", number).has_value());
}

TEST(LockClaim, only_an_answer_of_the_leader_makes_a_lock_lost) {
  LockClaim& claim = lock();
  locks.refuse({Code::kNoQuorum, "no leader"});
  locks.expire("sql.jobs");
  CHECK_FALSE(claim.confirm().is_ok());
  CHECK_FALSE(claim.is_lost());

  locks.refuse(Status::ok());
  CHECK(claim.confirm().is_ok());
  CHECK(claim.is_lost() && !claim.is_valid());
  LONGS_EQUAL(0, locks.count());
}

TEST(LockClaim, a_former_holder_commits_nothing_until_it_gives_up_the_claim) {
  lock();
  sql.run("INSERT INTO t(x) VALUES('held')");
  locks.expire("sql.jobs");
  check_fenced("INSERT INTO t(x) VALUES('lost')");
  check_fenced("DROP TABLE t");
  sql.run("BEGIN IMMEDIATE; COMMIT");
  Sql(node).run("INSERT INTO t(x) VALUES('other')");

  connection.named_lock().reset();
  sql.run("INSERT INTO t(x) VALUES('free')");
  STRCMP_EQUAL("held\nother\nfree\n", sql.rows("SELECT x FROM t").c_str());
}

TEST(LockClaim, the_fence_covers_attached_databases) {
  sql.run("ATTACH 'file:" + directory.path() + "/other.db?vfs=dqlite' AS other; CREATE TABLE other.u(x)");
  lock();
  locks.expire("sql.jobs");
  check_fenced("INSERT INTO other.u VALUES(1)");
  STRCMP_EQUAL("0", sql.value("SELECT count(*) FROM other.u").c_str());
}

TEST(LockClaim, a_commit_carries_the_fences_of_both_locks) {
  sql.run("PRAGMA locking_mode = EXCLUSIVE");
  lock();
  sql.run("BEGIN; INSERT INTO t(x) VALUES(1)");
  locks.expire(lock_name_for_database("app.db"));
  LONGS_EQUAL(codec::kNotCommitted, sql.attempt("COMMIT"));
  STRCMP_CONTAINS("exclusive lock", sql.message().c_str());

  sql.run("INSERT INTO t(x) VALUES(2)");
  locks.expire("sql.jobs");
  check_fenced("INSERT INTO t(x) VALUES(3)");
  STRCMP_EQUAL("2\n", sql.rows("SELECT x FROM t").c_str());
}
