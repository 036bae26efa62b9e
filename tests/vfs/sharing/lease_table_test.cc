#include "vfs/sharing/lease_table.h"

#include "tests/vfs/sharing/machines.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

TEST_GROUP(LeaseTable) {
  TemporaryDirectory directory{TemporaryDirectory::Place::kMemory};
  TestNode node{directory.path()};
  const std::shared_ptr<HostWriter> owned =
      node.access().writer(**node.storage().database_set().open_database("app.db", true));
  HostWriter& writer = *owned;
  LeaseTable table;

  std::unique_ptr<LeasedLock> acquire() {
    auto leased = std::make_unique<LeasedLock>(table, owned, LockOwner{"a guest"});
    CHECK_TRUE(writer.write_lock().acquire(leased.get()));
    return leased;
  }
};

TEST(LeaseTable, a_lease_is_taken_once_and_its_lock_is_released_with_it) {
  const uint64_t lease = table.add(acquire());
  CHECK_TRUE(writer.write_lock().holder().is_remote);
  CHECK_TRUE(table.take(lease) != nullptr);
  CHECK_FALSE(writer.write_lock().holder().exists);
  CHECK_TRUE(table.take(lease) == nullptr);
}

TEST(LeaseTable, a_use_that_fails_or_throws_ends_the_lease) {
  uint64_t lease = table.add(acquire());
  CHECK_TRUE(table.use(lease, [](LeasedLock&) { return true; }));
  CHECK_FALSE(table.use(lease, [](LeasedLock&) { return false; }));
  CHECK_FALSE(table.use(lease, [](LeasedLock&) { return true; }));
  CHECK_TRUE(table.take(lease) == nullptr);

  lease = table.add(acquire());
  CHECK_THROWS(std::bad_alloc, table.use(lease, [](LeasedLock&) -> bool { throw std::bad_alloc(); }));
  CHECK_FALSE(writer.write_lock().holder().exists);
  CHECK_TRUE(table.take(lease) == nullptr);
}

TEST(LeaseTable, a_kept_lock_goes_to_its_member_alone) {
  auto keeper = std::async(std::launch::async, [&, leased = acquire()]() mutable {
    table.keep_for(7, std::move(leased), far_deadline());
  });
  std::unique_ptr<LeasedLock> kept;
  eventually([&] {
    return table.take_kept(8, writer) == nullptr && (kept = table.take_kept(7, writer)) != nullptr;
  });
  keeper.get();
  CHECK_TRUE(writer.write_lock().is_holder(kept.get()));
}

TEST(LeaseTable, closing_ends_the_time_for_which_a_lock_is_kept_and_waits_for_its_release) {
  auto keeper = std::async(std::launch::async, [&, leased = acquire()]() mutable {
    table.keep_for(7, std::move(leased), Deadline::max());
  });
  table.close(far_deadline());
  CHECK_FALSE(writer.write_lock().holder().exists);
}
