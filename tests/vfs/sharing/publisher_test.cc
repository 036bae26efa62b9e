// The shared memory that a host spends on a database, and when it frees that memory.

#include "vfs/sharing/publisher.h"

#include <sys/stat.h>

#include "tests/lib/memory_limit.h"
#include "tests/vfs/sharing/machines.h"
#include "vfs/sharing/mapping.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

namespace {

constexpr size_t kMiB = 1 << 20;
constexpr const char* kRaiseWide = "UPDATE wide SET v = v + 1";
constexpr const char* kSumOfWide = "SELECT sum(v) FROM wide";

}  // namespace

TEST_GROUP_BASE(Publisher, HostAndGuest) {
  Session own{host};
  Session sql{guest};
  std::list<Session> tenants;

  // The rings of idle databases are freed only if there are many.
  void open_tenants() {
    for (const char* name : {"t1.db", "t2.db", "t3.db", "t4.db"}) tenants.emplace_back(guest, "", name);
  }
  std::shared_ptr<Publisher> publisher(const std::string& name = "app.db") {
    Database& database = host.node().database(name);
    MutexLock lock(database.mutex());
    return std::static_pointer_cast<Publisher>(database.readers().observer());
  }
  size_t resident_bytes(const std::string& name = "app.db") {
    struct stat memory {};
    LONGS_EQUAL(0, ::fstat(publisher(name)->descriptor(), &memory));
    return static_cast<size_t>(memory.st_blocks) * 512;
  }
  int questions() {
    return guest.route.count(Kind::kRead);
  }
};

TEST(Publisher, a_checkpoint_frees_the_ring_of_an_idle_database) {
  open_tenants();
  for (const std::string page_size : {"512", "4096", "65536"}) {
    Session reader(guest, "", page_size);
    Session writer(host, "&page_size=" + page_size, page_size);
    writer.fill("wide", 700);
    host.checkpoint();
    CHECK(resident_bytes(page_size) < kMiB);

    writer.run("UPDATE wide SET v = 2 WHERE id = 1");
    LONGS_EQUAL(701, reader.number(kSumOfWide));
    writer.run("UPDATE wide SET v = 2 WHERE id = 2");
    reader.run("BEGIN; SELECT v FROM wide WHERE id = 1; UPDATE wide SET v = 2 WHERE id = 700; COMMIT");
    LONGS_EQUAL(703, reader.number(kSumOfWide));
  }
  LONGS_EQUAL(0, questions());
}

TEST(Publisher, the_only_database_keeps_its_ring_for_the_next_commits) {
  own.fill("wide", 700);
  host.checkpoint();
  CHECK(resident_bytes() > 2 * kMiB);
}

TEST(Publisher, frames_stay_in_the_ring_until_their_last_snapshot_ends) {
  open_tenants();
  own.fill("wide", 700);
  sql.run("BEGIN; SELECT v FROM counter");
  host.checkpoint();
  LONGS_EQUAL(700, sql.number(kSumOfWide));
  LONGS_EQUAL(0, questions());

  sql.run("COMMIT");
  host.node().database().release_unread();
  CHECK(resident_bytes() < kMiB);
}

// The guest checks only `high_water` after its copy, as the guests of all versions do.
TEST(Publisher, a_freed_frame_is_lost_and_not_wrong_for_a_snapshot_that_the_host_does_not_see) {
  open_tenants();
  const std::shared_ptr<Mapping> mapping = *guest.node.map("app.db", 0, far_deadline());
  const Mapping::Slot slot = Mapping::take_slot(mapping);
  own.run(kRaiseAll);
  const PublishedState state = mapping->state();
  CHECK_TRUE(mapping->hold(*slot, state, state.newest.sequence));
  slot->active = false;
  own.run(kRaise);
  host.checkpoint();

  FrameRun run;
  const Result<PageImage> frame = mapping->frame(run, *slot, state.newest.sequence, state.page_size, kLongMs);
  LONGS_EQUAL(1, questions());
  LONGS_EQUAL(0, frame->number);
}

TEST(Publisher, the_last_checkpoint_of_an_exiting_host_frees_nothing) {
  open_tenants();
  own.fill("wide", 700);
  sql.run("BEGIN; SELECT v FROM counter");
  CHECK_TRUE(host.lease_server().close(far_deadline()));
  host.checkpoint();
  LONGS_EQUAL(700, sql.number(kSumOfWide));
}

TEST(Publisher, busy_databases_keep_their_rings_only_up_to_a_total) {
  // Fills the ring, and makes a checkpoint that leaves one commit behind.
  const auto keep_busy = [this](const std::string& name) {
    Session writer(host, "&page_size=65536", name);
    writer.fill("wide", 16, 60000);
    while (resident_bytes(name) < 3 * Published::kFrameBytes / 4) writer.run(kRaiseWide);
    Database& database = host.node().database(name);
    const uint64_t index = database.committed().mark.index;
    writer.run("UPDATE wide SET v = 0 WHERE id = 1");
    CHECK_TRUE(database.checkpoint(index, far_deadline()).status().is_ok());
  };
  host.replicator().hold_durable(1);
  std::list<Session> readers;
  for (const char* name : {"a.db", "b.db", "c.db"}) {
    readers.emplace_back(guest, "", name);
    keep_busy(name);
  }

  CHECK(resident_bytes("b.db") > Published::kFrameBytes / 2);
  CHECK(resident_bytes("c.db") < kMiB);
  LONGS_EQUAL(0, readers.back().number("SELECT v FROM wide WHERE id = 1"));
  LONGS_EQUAL(0, questions());
}

TEST(Publisher, the_table_of_a_large_database_is_kept_for_the_next_guest_but_not_for_ever) {
  constexpr int kPages = 40000;
  const auto read_as_short_guest = [this] {
    Guest visitor(host);
    const long sum = Session(visitor, "", "large.db").number(kSumOfAll);
    LONGS_EQUAL(0, visitor.route.count(Kind::kRead));
    return sum;
  };
  const auto wait_until_it_has_left = [this] {
    eventually([&] { return host.lease_server().guest_count() == 1; });
  };
  Session writer(host, "&page_size=512", "large.db");
  writer.fill("t", 20);
  writer.fill("wide", 1, kPages * 512);
  host.checkpoint();

  LONGS_EQUAL(20, read_as_short_guest());
  wait_until_it_has_left();
  const std::shared_ptr<Publisher> first = publisher("large.db");
  CHECK(first != nullptr);

  writer.run(kRaiseAll);
  host.checkpoint();
  writer.run("UPDATE t SET v = 0 WHERE id = 1");
  LONGS_EQUAL(38, read_as_short_guest());
  wait_until_it_has_left();
  CHECK(first == publisher("large.db"));

  writer.fill("wider", 1, kPages * 600);
  CHECK(publisher("large.db") == nullptr);
  host.checkpoint();
  LONGS_EQUAL(38, read_as_short_guest());
}

TEST(Publisher, under_a_memory_limit_an_open_snapshot_does_not_let_the_ring_grow) {
  const MemoryLimit limit(64 * kMiB);
  own.fill("wide", 200);
  sql.run("BEGIN; SELECT v FROM counter");
  for (int round = 0; round < 15; round++) own.run(kRaiseWide);

  CHECK(resident_bytes() < 5 * kMiB);
  LONGS_EQUAL(200, sql.number(kSumOfWide));
  sql.run("COMMIT");
  LONGS_EQUAL(3200, sql.number(kSumOfWide));
}
