#include "vfs/sqlite/lock_client.h"

#include "tests/vfs/sqlite/parts_fixture.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

TEST_GROUP_BASE(LockClient, ConnectionFixture){};

TEST(LockClient, a_refused_statement_stays_in_the_queue_and_gets_the_lock_in_xsleep) {
  Parts holder(*node);
  Parts waiter(*node);
  holder.acquire();
  CHECK_FALSE(waiter.lock.may_want_lock());
  CHECK_TRUE(waiter.lock.begin_request().is_ok());
  const LockClient::Attempt attempt = waiter.lock.try_acquire();
  CHECK_FALSE(attempt.has_lock);
  CHECK_FALSE(LockClient::sleep(1));
  CHECK_EQUAL(SQLITE_BUSY, waiter.lock.refuse_statement(attempt));
  CHECK(waiter.lock_state() == LockState::kQueued);
  CHECK_TRUE(waiter.lock.may_want_lock());
  holder.lock.release();
  CHECK_TRUE(LockClient::sleep(Parts::kTimeoutMs * 1000));
  CHECK(waiter.lock_state() == LockState::kReserved);
  waiter.lock.begin_write(waiter.acquire());
  CHECK_FALSE(waiter.lock.may_want_lock());
  CHECK_FALSE(LockClient::sleep(1));
}

TEST(LockClient, B1_the_retry_of_a_deferred_transaction_has_the_lock_from_its_first_read_to_its_end) {
  node->timings().deferred_reservation = std::chrono::minutes(2);
  Parts own(*node);
  own.lock.queue_next_transaction();
  own.sql.run("BEGIN");
  CHECK_TRUE(own.lock.lock_before_snapshot());
  CHECK(own.lock_state() == LockState::kReserved);
  CHECK_TRUE(own.lock.open_snapshot().only_committed);
  own.view.end();
  own.lock.end_snapshot();
  CHECK(own.lock_state() == LockState::kReserved);
  own.sql.run("COMMIT");
  own.lock.end_snapshot();
  CHECK(own.lock_state() == LockState::kIdle);
}

TEST(LockClient, a_read_outside_a_transaction_never_takes_the_lock) {
  Parts own(*node);
  own.lock.queue_next_transaction();
  CHECK_FALSE(own.lock.lock_before_snapshot());
  CHECK(own.lock_state() == LockState::kSkipped);
}

TEST(LockClient, V_B1_a_deferred_transaction_does_not_wait_for_a_holder_on_its_own_thread) {
  Parts holder(*node);
  Parts waiter(*node);
  int calls = 0;
  void* busy_handler[2] = {
      reinterpret_cast<void*>(+[](void* count) { return ++*static_cast<int*>(count) * 0; }), &calls};
  waiter.handle.set_busy_handler(busy_handler);
  holder.acquire();
  const LockClient::Attempt attempt = waiter.lock.acquire_after_reading();
  CHECK_FALSE(attempt.has_lock);
  CHECK(attempt.grant.status().code() == Code::kTimeout);
  CHECK_EQUAL(0, calls);
}

TEST(LockClient, a_node_that_cannot_write_refuses_and_releases_the_lock) {
  Parts own(*node);
  own.lock.queue_next_transaction();
  node->cluster().lose_leadership(true);
  CHECK_EQUAL(codec::kNotLeader, own.lock.refuse(own.lock.begin_request()));
  CHECK(own.lock_state() == LockState::kIdle);
}
