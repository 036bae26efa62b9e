#include "vfs/sqlite/wal_view.h"

#include "tests/vfs/sqlite/parts_fixture.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

TEST_GROUP_BASE(WalView, ConnectionFixture){};

TEST(WalView, a_snapshot_stays_while_others_commit_and_the_next_one_has_another_header) {
  Parts own(*node);
  own.begin_read();
  const uint32_t change = own.index->change;
  other->run("UPDATE t SET x = 'new'");
  STRCMP_EQUAL("old", own.value(2).c_str());
  CHECK_FALSE(own.view.is_tip());
  own.end_read();
  CHECK_FALSE(own.view.begin_same());
  own.begin_read();
  CHECK(own.index->change != change);
  STRCMP_EQUAL("new", own.value(2).c_str());
}

TEST(WalView, the_same_state_keeps_its_header_unless_sqlite_has_to_drop_its_cache) {
  Parts own(*node);
  own.begin_read();
  const uint32_t change = own.index->change;
  own.end_read();
  CHECK_TRUE(own.view.begin_same());
  own.end_read();
  CHECK_EQUAL(change, own.index->change);
  own.view.drop_cache();
  CHECK_FALSE(own.view.begin_same());
  own.begin_read();
  CHECK(own.index->change != change);
}

TEST(WalView, V_B5_the_second_attempt_gets_the_state_of_the_first) {
  Parts own(*node);
  other->run("UPDATE t SET x = 'one'");
  CHECK_FALSE(own.view.begin_again());
  own.view.set_read_lock(true);
  CHECK_TRUE(own.view.begin(own.access.state->begin_read(), false));
  CHECK_TRUE(own.view.is_second_attempt());
  own.view.end();
  other->run("UPDATE t SET x = 'two'");
  CHECK_TRUE(own.view.begin_again());
  CHECK_FALSE(own.view.is_second_attempt());
  STRCMP_EQUAL("one", own.value(2).c_str());
}

TEST(WalView, V_D2_frame_numbers_begin_again_with_another_salt) {
  Parts usual(*node);
  Parts early(*node, "app.db", 2);
  const WalIndexHeader before = *early.index;
  node->checkpoint();
  usual.begin_read();
  early.begin_read();
  CHECK_EQUAL(before.max_frame, usual.index->max_frame);
  CHECK_EQUAL(1U, early.index->max_frame);
  CHECK(early.index->salt[0] != before.salt[0]);
  STRCMP_EQUAL("old", early.value(2).c_str());
}

TEST(WalView, a_header_that_sqlite_changed_in_a_checkpoint_is_built_anew) {
  Parts own(*node);
  own.view.begin_checkpoint();
  own.view.end_checkpoint();
  CHECK_TRUE(own.view.is_valid());
  own.view.begin_checkpoint();
  own.index->max_frame = 0;
  own.view.end_checkpoint();
  CHECK_FALSE(own.view.is_valid());
}
