#include "vfs/sqlite/snapshot_upgrade.h"

#include "tests/vfs/sqlite/parts_fixture.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

TEST_GROUP_BASE(SnapshotUpgrade, ConnectionFixture) {
  using Freedom = SnapshotUpgrade::Freedom;
  static constexpr const char* kGrow = "INSERT INTO u VALUES(zeroblob(9000))";
  std::optional<DatabaseView> tip;

  // Reads pages 1 and 2 in an explicit transaction, after which another connection commits `change`.
  void read_before(Parts & own, const char* change) {
    own.sql.run("BEGIN");
    own.begin_read();
    own.page(1);
    own.page(2);
    other->run(change);
  }
  void stay(Parts & own) {
    read_before(own, kGrow);
    const WriteGrant grant = own.acquire();
    own.lock.record_first_write({true, grant, std::chrono::milliseconds(1)}, true);
    CHECK_TRUE(own.upgrade.upgrade(Freedom::kMoveOrStay, tip));
    CHECK_TRUE(tip.has_value());
    CHECK_EQUAL(SQLITE_OK, own.write.begin(grant, tip));
  }
};

TEST(SnapshotUpgrade, P14_a_snapshot_moves_to_the_tip_once_if_only_unknown_pages_have_changed) {
  Parts own(*node);
  read_before(own, "UPDATE u SET x = 'new'");
  const uint32_t change = own.index->change;
  CHECK_FALSE(own.upgrade.upgrade(Freedom::kNone, tip));
  CHECK_TRUE(own.upgrade.upgrade(Freedom::kMove, tip));
  CHECK_FALSE(tip.has_value());
  CHECK_TRUE(own.view.is_tip());
  CHECK_EQUAL(change, own.index->change);
  other->run("UPDATE u SET x = 'two'");
  CHECK_FALSE(own.upgrade.upgrade(Freedom::kMove, tip));
  STRCMP_EQUAL("new", own.value(3).c_str());
}

TEST(SnapshotUpgrade, P14_a_change_of_a_known_page_is_refused_and_queues_the_retry) {
  Parts own(*node);
  read_before(own, "UPDATE t SET x = 'new'");
  CHECK_FALSE(own.upgrade.upgrade(Freedom::kMoveOrStay, tip));
  CHECK_EQUAL(SQLITE_BUSY_SNAPSHOT, own.upgrade.refuse_write());
  CHECK(own.lock_state() == LockState::kSkipped);
  STRCMP_EQUAL("old", own.value(2).c_str());
}

TEST(SnapshotUpgrade, P11_only_a_kind_that_has_written_stays_and_only_until_it_was_refused) {
  Parts own(*node);
  read_before(own, kGrow);
  CHECK_FALSE(own.upgrade.upgrade(Freedom::kMoveOrStay, tip));
  own.lock.record_first_write({true, WriteGrant(), std::chrono::milliseconds(1)}, true);
  CHECK_FALSE(own.upgrade.upgrade(Freedom::kMove, tip));
  own.upgrade.refuse_write();
  CHECK_FALSE(own.upgrade.upgrade(Freedom::kMoveOrStay, tip));
  own.upgrade.begin_snapshot();
  CHECK_TRUE(own.upgrade.upgrade(Freedom::kMoveOrStay, tip));
  CHECK_FALSE(own.view.is_tip());
}

TEST(SnapshotUpgrade, P11_one_that_stays_may_neither_write_page_1_nor_read_a_changed_page) {
  Parts own(*node);
  stay(own);
  own.update(2, "new");
  CHECK_FALSE(own.upgrade.has_write_conflict());
  CHECK_FALSE(own.upgrade.has_read_conflict());
  CHECK_EQUAL(SQLITE_OK, own.write_frame(2, 1, own.page(1), 3));
  CHECK_TRUE(own.upgrade.has_write_conflict());
  own.page(3);
  CHECK_TRUE(own.upgrade.has_read_conflict());
  CHECK_EQUAL(SQLITE_BUSY_SNAPSHOT, own.upgrade.refuse_commit());
  own.write.unlock_write();
  CHECK(own.lock_state() == LockState::kSkipped);
}
