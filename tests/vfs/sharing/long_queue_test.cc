// Guests that wait behind many writers are not woken before their turn.

#include "tests/vfs/sharing/rounds.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

TEST_GROUP_BASE(LongQueue, HostAndGuest){};

TEST(LongQueue, a_guest_behind_it_gets_no_report_and_does_not_retry_its_statement) {
  LockTimings& timings = *cluster.timings;
  timings.long_queue_wait = kLongTime;
  timings.overtaking = Clock::duration::zero();
  timings.first_reply = timings.queue_report = std::chrono::milliseconds(1);
  RoundWriter last(host, true);
  last.sql.run(kCounter);
  last.sql.busy_timeout(0);
  Session first(host);
  first.run("BEGIN;" + append_digit(1));
  std::promise<void> opening;
  std::vector<std::future<void>> others(WriteLock::kLongQueue + 1);
  const auto wait_in_queue = [&, opened = opening.get_future().share()] {
    const LockOwner owner;
    host.write_lock().acquire(&owner);
    host.write_lock().wait(&owner, far_deadline(), BlockingWriteLock::kUnlimited);
    opened.wait_until(far_deadline());
    host.write_lock().release(&owner);
  };
  for (std::future<void>& other : others) other = std::async(std::launch::async, wait_in_queue);
  Rounds::await_waiting(host, others.size());
  first.run("COMMIT");
  last.start(append_digit(2));
  Rounds::await_waiting(host, others.size());
  const bool has_waited = last.keeps_waiting();
  opening.set_value();
  LONGS_EQUAL(SQLITE_OK, last.code.get());
  CHECK_TRUE(has_waited);
  LONGS_EQUAL(0, last.guest->route.count(Kind::kWaiting));
}
