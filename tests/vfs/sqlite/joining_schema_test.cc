#include "vfs/sqlite/joining_schema.h"

#include "tests/vfs/sqlite/parts_fixture.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

TEST_GROUP_BASE(JoiningSchema, PausedNode){void setup() override{PausedNode::setup();
node->cluster().set_node_state(NodeState::kJoining);
node->cluster().await_first_state(true);
CHECK_TRUE(node->storage().database_set().open_database("app.db", true).is_ok());
}
}
;

TEST(JoiningSchema, the_second_check_gets_a_placeholder_and_the_third_is_refused) {
  Parts own(*node);
  CHECK_EQUAL(SQLITE_OK, own.schema.lock_read());
  CHECK_FALSE(own.schema.shows_placeholder());
  CHECK_EQUAL(SQLITE_OK, own.schema.lock_read());
  CHECK_TRUE(own.schema.shows_placeholder());
  CHECK_FALSE(own.view.is_valid());
  CHECK_EQUAL(codec::kNoQuorum, own.schema.lock_read());
}

TEST(JoiningSchema, only_page_1_of_the_placeholder_can_be_read_and_it_goes_when_the_data_arrive) {
  Parts own(*node);
  for (int check = 0; check < 2; check++) CHECK_EQUAL(SQLITE_OK, own.schema.lock_read());
  Bytes page(Parts::kPageSize);
  CHECK_EQUAL(SQLITE_OK, own.schema.read_placeholder(page, 0));
  CHECK_EQUAL(0xf0, page[40]);  // the highest byte of the schema version
  CHECK_EQUAL(codec::kNoQuorum, own.schema.read_placeholder(page, Parts::kPageSize));
  node->cluster().await_first_state(false);
  CHECK_EQUAL(SQLITE_OK, own.schema.lock_read());
  CHECK_FALSE(own.schema.shows_placeholder());
}
