#include "vfs/sqlite/commit_group.h"

#include "tests/vfs/sqlite/parts_fixture.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

TEST_GROUP_BASE(CommitGroup, ConnectionFixture) {
  std::unique_ptr<Sql> second;
  std::unique_ptr<Parts> a;
  std::unique_ptr<Parts> b;
  size_t proposals = 0;

  void setup() override {
    ConnectionFixture::setup();
    second = std::make_unique<Sql>(*node, "second.db");
    second->run(kTables);
    a = std::make_unique<Parts>(*node);
    b = std::make_unique<Parts>(*node, "second.db");
    b->raw = a->raw;  // both databases belong to one handle
    proposals = node->cluster().proposals();
  }
  void teardown() override {
    a.reset();
    b.reset();
    second.reset();
    ConnectionFixture::teardown();
  }

  CommitGroup group() {
    return {a->write, {&a->write, &b->write}, a->handle.get(), a->handle, Parts::kTimeoutMs};
  }
  static void change(Parts & own, uint32_t sealed_frames = 1) {
    own.begin_write();
    own.update(2, "new");
    own.seal(sealed_frames);
  }
  std::string values() {
    return other->value("SELECT x FROM t") + " " + second->value("SELECT x FROM t");
  }
};

TEST(CommitGroup, B14_two_databases_are_one_entry_and_both_learn_the_outcome) {
  change(*a);
  change(*b);
  a->write.unlock_write();
  CHECK_EQUAL(SQLITE_OK, group().commit());
  CHECK_EQUAL(proposals + 1, node->cluster().proposals());
  STRCMP_EQUAL("new new", values().c_str());
  CHECK_TRUE(a->write.is_idle());
  CHECK(b->write.phase() == PendingWrite::Phase::kCommitted);
  CHECK(b->write.outcome() == SQLITE_OK);
  CHECK_TRUE(a->view.is_tip());
}

TEST(CommitGroup, frames_that_differ_from_the_header_in_one_database_fail_both) {
  change(*a);
  change(*b, 2);
  CHECK_EQUAL(codec::kNotCommitted, group().commit());
  CHECK_EQUAL(proposals, node->cluster().proposals());
  CHECK(a->lock_state() == LockState::kIdle && b->lock_state() == LockState::kIdle);
  STRCMP_EQUAL("old old", values().c_str());
}

TEST(CommitGroup, a_database_that_was_only_locked_is_released_with_the_entry) {
  b->begin_write();
  CHECK_FALSE(group().has_changes());
  change(*a);
  CHECK_TRUE(group().has_changes());
  CHECK_EQUAL(SQLITE_OK, group().commit());
  CHECK(b->lock_state() == LockState::kIdle);
  CHECK(b->write.outcome() == SQLITE_OK);
  STRCMP_EQUAL("new old", values().c_str());
}

TEST(CommitGroup, B14_the_first_database_keeps_its_lock_for_the_entry_of_the_second) {
  a->begin_write();
  a->write.begin_commit();
  change(*b);
  a->write.unlock_write();
  CHECK(a->lock_state() == LockState::kHolding);

  CHECK_EQUAL(SQLITE_OK, group().commit());
  CHECK_EQUAL(SQLITE_OK, a->write.end_phase_two());
  CHECK_TRUE(a->write.is_idle());
  CHECK(a->lock_state() == LockState::kIdle);
  STRCMP_EQUAL("old new", values().c_str());
}

TEST(CommitGroup, V_A3_only_a_single_database_commits_in_phase_one) {
  a->begin_write();
  a->update(2, "new");
  b->begin_write();
  CHECK_EQUAL(codec::kNotCommitted, group().commit_early({.hide_error = true}));
  CHECK_EQUAL(SQLITE_OK, group().commit_early({.would_stay = true}));
  STRCMP_EQUAL("old old", values().c_str());
  b->write.unlock_write();
  CHECK_EQUAL(SQLITE_OK, group().commit_early({.would_stay = true}));
  STRCMP_EQUAL("new old", values().c_str());
  a->seal();
  CHECK_FALSE(group().has_changes());
}

TEST(CommitGroup, a_super_journal_names_its_handle_once) {
  open_super_journal("one");
  CHECK(take_super_journal("one") == nullptr);
  join_super_journal(a->raw);
  CHECK(take_super_journal("two") == nullptr);
  CHECK(take_super_journal("one") == a->raw);
  CHECK(take_super_journal("one") == nullptr);
}
