// A writer outlasts its busy timeout while the leader changes.
#include <atomic>
#include <future>
#include <list>

#include "tests/vfs/sharing/confirming_leases.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

TEST_GROUP_BASE(LeaderChange, ConfirmingLeases) {
  const LockOwner transfer{"a leadership transfer", false};

  // Returns the result of a writer whose busy handler gives up before the transfer releases the leader's lock.
  int write_during_transfer(Process & process) {
    eventually([&] { return host.write_lock().acquire(&transfer); });

    std::atomic<bool> has_given_up{false};
    const auto give_up = [](void* flag, int) {
      *static_cast<std::atomic<bool>*>(flag) = true;
      return 0;
    };
    Session sql(process);
    sqlite3_busy_handler(sql.handle(), give_up, &has_given_up);
    std::future<int> code = sql.start("BEGIN IMMEDIATE; ROLLBACK");
    eventually([&] { return has_given_up.load(); });

    host.write_lock().release(&transfer);
    return code.get();
  }
};

TEST(LeaderChange, a_writer_waits_beyond_its_busy_timeout_only_while_the_leader_changes) {
  for (const Place& place : places) {
    LONGS_EQUAL_TEXT(SQLITE_BUSY, write_during_transfer(place.process), place.name);

    place.machine.read_lease().leader_changes_until = boot_time() + kLongTime;
    LONGS_EQUAL_TEXT(SQLITE_OK, write_during_transfer(place.process), place.name);
    place.machine.read_lease().leader_changes_until = Deadline();
  }
}

TEST(LeaderChange, a_transfer_that_gets_no_lock_prolongs_no_further_wait) {
  cluster.timings->transfer_timeout = 10 * kLongTime;
  Session holder(guest);
  holder.run("BEGIN IMMEDIATE");

  std::list<LeasedLock> locks;
  CHECK_FALSE(host.lease_server().hold_write_locks(locks, Clock::now()));
  CHECK(host.read_lease().leader_changes_until.load() < boot_time() + kLongTime);
  holder.run("ROLLBACK");
}
