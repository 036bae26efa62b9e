// A fault at each message of a transaction, one at a time. The transaction is committed once or not at all, in all of
// its databases, and its answer is true.

#include "tests/vfs/sharing/machines.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

namespace {

enum class Mishap : uint8_t {
  kLinkBreaks,
  kLinkBreaksBehindIt,  // the message still arrives, if it is a request
  kAnotherWrites,       // while the link is broken
  kServerDies,
  kClientDies,
};

struct Shape {
  const char* transaction;
  const char* counters;  // all of which it raises
  int least_messages;
};

constexpr Shape kShapes[] = {
    {"UPDATE counter SET v = v + 1", "SELECT v FROM counter", 3},
    {"UPDATE t SET v = v + 1; UPDATE s SET v = v + 1", "SELECT v FROM t UNION SELECT v FROM s", 8},
    {"UPDATE wide SET v = v + 1", "SELECT DISTINCT v FROM wide", 6},
};

bool is_of_transaction(Kind kind) {
  return kind == Kind::kAcquire || kind == Kind::kGrant || kind == Kind::kPages || kind == Kind::kCommit ||
         kind == Kind::kOutcome || kind == Kind::kProposal;
}

}  // namespace

TEST_GROUP_BASE(EveryMessage, HostAndGuest) {
  Machine follower{cluster};
  Guest far_guest{follower};

  void setup() override {
    Session own(host);
    own.attach("second");
    own.fill("second.s", 1);
    own.fill("wide", 70);
    own.fill("rival", 1);
    own.run("UPDATE t SET v = 2; UPDATE wide SET v = 2; UPDATE s SET v = 2");  // 1 has a shorter encoding
  }

  void strike(Mishap mishap, Route & route, Machine & lease_server) {
    if (mishap == Mishap::kLinkBreaksBehindIt) {
      route.cut_caller();
      return route.release();
    }
    route.close(mishap == Mishap::kClientDies ? Code::kPoisoned : Code::kTimeout);
    if (mishap == Mishap::kAnotherWrites) Session(host).run("UPDATE rival SET v = v + 1");
    if (mishap == Mishap::kServerDies) lease_server.restart();
    if (mishap != Mishap::kClientDies) route.reopen();
  }

  // Takes the write locks on the leader, so that none may have been left behind, and nothing is under way.
  std::string final_counters(const Shape& shape) {
    Session own(host);
    own.attach("second");
    own.run("BEGIN IMMEDIATE");
    return own.rows(shape.counters);
  }

  // False: the transaction has fewer messages.
  bool try_message(int number, Mishap mishap, const Shape& shape, Session& sql, Route& route,
                   Machine& lease_server) {
    follower.checkpoint();
    host.checkpoint();
    const long before = sql.number(shape.counters);
    route.hold([left = number](Kind kind) mutable { return is_of_transaction(kind) && --left == 0; });
    std::future<int> answer = sql.start(std::string("BEGIN; ") + shape.transaction + "; COMMIT");
    eventually([&] { return route.is_holding() || is_done(answer); });
    const bool is_reached = route.is_holding();
    if (is_reached) strike(mishap, route, lease_server);
    const int code = answer.get();
    const std::string place = std::string(shape.transaction) + ", mishap " +
                              std::to_string(static_cast<int>(mishap)) + " at " + std::to_string(number) +
                              ": " + std::to_string(code) + " " + sql.message();
    route.release();
    route.reopen();
    sql.attempt("ROLLBACK");

    const std::string raised = std::to_string(before + 1) + "\n";
    if (code == SQLITE_OK) CHECK_EQUAL_TEXT(raised, sql.rows(shape.counters), place.c_str());
    const bool may_fail =
        mishap == Mishap::kClientDies || (mishap == Mishap::kAnotherWrites && code == codec::kNotCommitted);
    CHECK_TEXT(code == SQLITE_OK || may_fail, place.c_str());
    const std::string after = final_counters(shape);
    const bool is_committed = code == SQLITE_OK || (code == codec::kLeadershipLost && after == raised);
    CHECK_EQUAL_TEXT(is_committed ? raised : std::to_string(before) + "\n", after, place.c_str());
    return is_reached;
  }

  void try_all(Process & writer, Route & route, Machine & lease_server) {
    cluster.limits.fragment_bytes = 600;
    host.restart();
    follower.checkpoint();
    Session sql(writer);
    sql.attach("second");
    for (const Shape& shape : kShapes) {
      for (const Mishap mishap : {Mishap::kLinkBreaks, Mishap::kLinkBreaksBehindIt, Mishap::kAnotherWrites,
                                  Mishap::kServerDies, Mishap::kClientDies}) {
        int number = 1;
        while (try_message(number, mishap, shape, sql, route, lease_server)) number++;
        CHECK(number > shape.least_messages);
      }
    }
    sql.check_integrity();
  }
};

TEST(EveryMessage, G16_between_a_guest_and_its_host) {
  try_all(guest, guest.route, host);
}

TEST(EveryMessage, G48_between_a_follower_and_the_leader) {
  try_all(follower, follower.route, host);
}

TEST(EveryMessage, G12_between_a_guest_and_its_host_that_follows) {
  try_all(far_guest, far_guest.route, follower);
}

TEST(EveryMessage, G48_between_the_host_of_a_guest_and_the_leader) {
  try_all(far_guest, follower.route, host);
}
