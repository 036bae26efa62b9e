// A connection on a follower whose thread is delayed after it gets the write lock, and before it requests a lease.
//
// Only the holder may request a lease, because the grant replaces the follower's tip. A request by a former holder could
// discard the proposal of the next one.

#include "tests/vfs/forwarding_node.h"
#include "tests/vfs/sharing/machines.h"
#include "tests/vfs/sqlite/parts_fixture.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

namespace {

// Intercepts `leads_here`, which LockClient calls between getting the lock and requesting a lease.
class ExpiringNode final : public ForwardingNode {
 public:
  ExpiringNode(NodeAccess& below, BlockingWriteLock& lock) : ForwardingNode(below), lock_(lock) {}

  // Ends the reservation of `owner` in that call, as an expiry does.
  void expire_reservation_of(WriteLock::Owner owner) { owner_ = owner; }

  bool leads_here() override {
    if (lock_.state(owner_) == LockState::kReserved) lock_.requeue(owner_);
    return ForwardingNode::leads_here();
  }

 private:
  BlockingWriteLock& lock_;
  WriteLock::Owner owner_ = nullptr;
};

struct ConnectionOnFollower : HostAndGuest {
  ConnectionOnFollower() {
    // No reservation expires by time, and a request for a lease returns only when the leader has answered.
    LockTimings& timings = *cluster.timings;
    timings.retry_reservation = timings.deferred_reservation = timings.first_reply = timings.catch_up =
        kLongTime;
    own.access.node = &node;
  }

  // Gets the lock in the busy handler of a statement that was refused.
  void lock_in_xsleep() {
    const LockOwner previous;
    CHECK_TRUE(follower.write_lock().acquire(&previous));
    CHECK_TRUE(own.lock.begin_request().is_ok());
    LONGS_EQUAL(SQLITE_BUSY, own.lock.refuse_statement(own.lock.try_acquire()));

    follower.write_lock().release(&previous);
    CHECK_TRUE(LockClient::sleep(kLongMs * 1000));
  }

  // Gets the lock for the retry of a deferred transaction.
  void lock_before_snapshot() {
    own.lock.queue_next_transaction();
    own.sql.run("BEGIN");
    CHECK_TRUE(own.lock.lock_before_snapshot());
  }

  Machine follower{cluster};
  ExpiringNode node{follower.node().access(), follower.write_lock()};
  Parts own{follower.node()};
};

}  // namespace

TEST_GROUP_BASE(LockClientDelay, ConnectionOnFollower){};

TEST(LockClientDelay, a_statement_that_has_its_reservation_requests_a_lease_in_xsleep) {
  lock_in_xsleep();
  LONGS_EQUAL(1, follower.route.count(Kind::kAcquire));
  CHECK(own.lock_state() == LockState::kReserved);
}

TEST(LockClientDelay, a_statement_whose_reservation_has_expired_requests_no_lease_until_its_retry) {
  node.expire_reservation_of(&own.lock);
  lock_in_xsleep();
  LONGS_EQUAL(0, follower.route.count(Kind::kAcquire));
  CHECK(own.lock_state() == LockState::kSkipped);

  CHECK(own.acquire().lease != nullptr);
}

TEST(LockClientDelay, a_transaction_that_has_its_reservation_requests_a_lease_before_it_reads) {
  lock_before_snapshot();
  LONGS_EQUAL(1, follower.route.count(Kind::kAcquire));
  CHECK(own.lock_state() == LockState::kReserved);
}

TEST(LockClientDelay, a_transaction_whose_reservation_has_expired_requests_no_lease_until_it_writes) {
  node.expire_reservation_of(&own.lock);
  lock_before_snapshot();
  LONGS_EQUAL(0, follower.route.count(Kind::kAcquire));
  CHECK(own.lock_state() == LockState::kSkipped);

  CHECK_TRUE(own.lock.acquire_after_reading().grant.is_ok());
}
