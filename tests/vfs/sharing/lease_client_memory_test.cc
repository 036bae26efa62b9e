// Memory runs out at each allocation of a guest or a follower in sequence. The answer is true, no lock is left
// behind, and the connection continues.

#include "tests/vfs/failing_new.h"
#include "tests/vfs/sharing/machines.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

TEST_GROUP_BASE(LeaseClientMemory,
                HostAndGuest){// `prepare` runs before each attempt.
                              void exhaust(const Process& process, const std::string& text,
                                           const std::function<void()>& prepare){Session sql(process);
require_own_new();
bool has_failed = true;
for (int granted = 0; has_failed; granted++) {
  prepare();
  const long before = Session(host).number(kCounter);
  fail_new_after(granted);
  const int code = sql.attempt(text);
  has_failed = new_has_failed();
  fail_new_after(-1);
  sql.attempt("ROLLBACK");
  const std::string place = "allocation " + std::to_string(granted) + ": " + std::to_string(code);
  CHECK_TEXT(has_failed || code == SQLITE_OK, place.c_str());
  const long added = Session(host).number("UPDATE counter SET v = v + 1 RETURNING v - 1") - before;
  CHECK_TEXT(added == (code == SQLITE_OK ? 1 : 0) || (code == codec::kLeadershipLost && added == 1),
             place.c_str());
}
sql.check_integrity();
}
}
;

TEST(LeaseClientMemory, in_a_guest) {
  exhaust(guest, kRaise, [] {});
  exhaust(guest, "BEGIN; SELECT v FROM t WHERE id = 1; UPDATE counter SET v = v + 1; COMMIT", [] {});
}

TEST(LeaseClientMemory, in_a_guest_that_reads_by_message) {
  host.node().databases().limits().memory_bytes = 0;
  exhaust(guest, kRaise, [] {});
}

TEST(LeaseClientMemory, in_a_guest_that_meets_a_new_host) {
  exhaust(guest, kRaise, [this] { host.restart(); });
}

TEST(LeaseClientMemory, on_a_follower) {
  Machine follower(cluster);
  exhaust(follower, kRaise, [&] { follower.replicator().wait_idle(); });
}
