// What a leader's LeaseServer does for an automatic leadership transfer.

#include <future>
#include <list>
#include <memory>
#include <string>

#include "tests/vfs/sharing/rounds.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

TEST_GROUP_BASE(LeaseServerTransfer, Rounds){};

TEST(LeaseServerTransfer, the_listener_learns_which_transactions_begin_a_lease) {
  struct Heard {
    Mutex mutex;
    std::string letters;

    std::string text() {
      const MutexLock lock(mutex);
      return letters;
    }
  };
  const auto heard = std::make_shared<Heard>();
  host.lease_server().set_commit_listener([heard](const FollowerCommit& commit) {
    const MutexLock lock(heard->mutex);
    heard->letters += commit.begins_lease ? 'B' : '-';
  });

  begin_round_of_three();
  check_codes({SQLITE_OK, SQLITE_OK, SQLITE_OK});
  begin_round({append_digit(4)});
  check_codes({SQLITE_OK});
  eventually([&] { return heard->text().size() == 4; });
  CHECK_EQUAL(std::string("B--B"), heard->text());
}

TEST(LeaseServerTransfer, an_open_transaction_of_a_follower_counts_as_a_write) {
  begin_round({"BEGIN;" + append_digit(1)});
  check_codes({SQLITE_OK});
  eventually([&] { return host.lease_server().longest_write() > Clock::duration::zero(); });

  writer(0).sql.run("COMMIT");
  eventually([&] { return host.lease_server().longest_write() == Clock::duration::zero(); });
}

TEST(LeaseServerTransfer, a_database_that_is_created_during_the_wait_is_locked_too) {
  begin_round({"BEGIN;" + append_digit(1)});
  check_codes({SQLITE_OK});
  std::list<LeasedLock> locks;
  std::future<bool> is_held = std::async(
      std::launch::async, [&] { return host.lease_server().hold_write_locks(locks, far_deadline()); });
  await_waiting(host, 1);

  Session second(host, "", "second.db");
  second.run("CREATE TABLE s(x)");
  writer(0).sql.run("COMMIT");
  CHECK_TRUE(is_held.get());
  const bool is_second_held = host.write_lock("second.db").holder().exists;
  locks.clear();
  CHECK_TRUE(is_second_held);
}
