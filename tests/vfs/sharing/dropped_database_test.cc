// What guests and followers see of a drop. The new database has the same content as the old one, and so its checksum.
#include <sys/resource.h>

#include "codec/command.h"
#include "tests/vfs/sharing/machines.h"
#include "vfs/sharing/guest_database.h"

namespace dqlite::vfs::test {

TEST_GROUP(DroppedDatabase) {
  Cluster cluster;
  Machine host{cluster};
  Machine follower{cluster};
  Guest guest{host};

  void setup() override {
    create();
  }
  void create() {
    Session(host).fill("counter", 1, 0);
    follower.replicator().wait_idle();
  }
  void drop() {
    ReplicatedProposal proposal;
    proposal.id = Committer::next_proposal_id();
    proposal.term = host.replicator().term();
    proposal.payload = std::make_shared<const Bytes>(
        codec::encode(codec::Command(codec::DropDatabase{host.node().database().id()})));
    host.replicator().propose(std::move(proposal));
    host.replicator().wait_idle();
    follower.replicator().wait_idle();
  }
  void check_dropped(Session & old) {
    for (const char* sql : {kCounter, kRaise, kCounter}) {
      LONGS_EQUAL(codec::kDropped, old.attempt(sql));
      STRCMP_CONTAINS("app.db was dropped", old.message().c_str());
    }
  }
  // Drops the database while `route` holds a message of this kind back, and then loses the message.
  int commit_across_drop(Process & process, Route & route, Kind held) {
    Session writer(process);
    route.hold_next(held);
    std::future<int> code = writer.start(kRaise);
    eventually([&] { return route.is_holding(); });
    drop();
    create();
    route.cut();
    const int result = code.get();
    LONGS_EQUAL(1, Session(host).number(kCounter));
    return result;
  }
};

TEST(DroppedDatabase, a_guest_never_uses_the_next_database_through_an_old_connection) {
  Session old(guest);
  old.run(kCounter);
  drop();
  check_dropped(old);
  CHECK_FALSE(host.node().databases().knows("app.db"));
  create();
  check_dropped(old);
  Session(guest).run(kRaise);
  LONGS_EQUAL(2, Session(guest).number(kCounter));
  check_dropped(old);
}

TEST(DroppedDatabase, a_node_that_replays_the_past_shows_only_the_database_that_has_the_name_at_its_end) {
  Session(host).run("UPDATE counter SET v = 77");
  host.replicator().await_first_state(true);
  Session own(host);
  Session other(guest);
  for (Session* early : {&own, &other}) {
    early->busy_timeout(0);
    for (const char* sql :
         {kCounter, kRaise, "SELECT v AS dqlite_v FROM counter", "SELECT * FROM sqlite_schema"})
      LONGS_EQUAL_TEXT(codec::kNoQuorum, early->attempt(sql), sql);
    LONGS_EQUAL(0, early->number("SELECT count(*) AS dqlite_count FROM sqlite_schema"));
    LONGS_EQUAL(SQLITE_BUSY, early->attempt("CREATE TABLE more(x)") & 0xff);
  }
  drop();
  host.replicator().await_first_state(false);
  create();
  for (Session* early : {&own, &other}) LONGS_EQUAL(1, early->number(kCounter));
  drop();
  create();
  for (Session* early : {&own, &other}) check_dropped(*early);
}

TEST(DroppedDatabase, a_guest_that_has_missed_the_drop_learns_of_it_from_the_next_host) {
  Session old(guest);
  old.run(kCounter);
  host.restart();
  drop();
  create();
  LONGS_EQUAL(1, Session(guest).number(kCounter));
  check_dropped(old);
}

TEST(DroppedDatabase, a_connection_does_not_move_to_the_next_database_in_a_take_over) {
  Session old(guest);
  old.run(kCounter);
  host.restart();
  drop();
  create();
  guest.node.supersede(host.node().access());
  check_dropped(old);
}

TEST(DroppedDatabase, an_open_transaction_reads_on_and_is_not_committed) {
  Session old(guest);
  old.run("BEGIN; UPDATE counter SET v = 7");
  drop();
  create();
  LONGS_EQUAL(7, old.number(kCounter));
  LONGS_EQUAL(codec::kNotCommitted, old.attempt("COMMIT"));
  LONGS_EQUAL(1, Session(host).number(kCounter));
}

TEST(DroppedDatabase, queued_writers_are_refused_while_the_holder_is_idle) {
  Session holder(host);
  Session of_guest(guest);
  Session of_follower(follower);
  holder.run("BEGIN IMMEDIATE");
  std::future<int> first = of_guest.start(kRaise);
  std::future<int> second = of_follower.start(kRaise);
  eventually([&] { return host.write_lock().queue_size().waiting == 2; });
  drop();
  LONGS_EQUAL(codec::kDropped, first.get());
  LONGS_EQUAL(codec::kDropped, second.get());
}

TEST(DroppedDatabase, a_follower_that_is_behind_does_not_write_to_the_next_database) {
  Session old(follower);
  Session other(follower);
  follower.fall_behind();
  drop();
  LONGS_EQUAL(codec::kDropped, other.attempt(kRaise));
  check_dropped(other);
  CHECK_FALSE(host.node().databases().knows("app.db"));
  create();
  LONGS_EQUAL(codec::kDropped, old.attempt(kRaise));
  follower.follow();
  Session(follower).run(kRaise);
  LONGS_EQUAL(2, Session(host).number(kCounter));
}

TEST(DroppedDatabase, a_request_by_name_is_retried_until_both_nodes_have_applied_the_drop) {
  Session writer(follower, "", "new.db");
  follower.fall_behind();
  drop();
  std::future<int> code = writer.start("CREATE TABLE t(x)");
  eventually([&] { return follower.route.count(Kind::kAcquire) >= 2; });
  CHECK_FALSE(is_done(code));
  follower.follow();
  LONGS_EQUAL(SQLITE_OK, code.get());
}

TEST(DroppedDatabase, a_commit_whose_reply_was_lost_is_reported_as_committed) {
  LONGS_EQUAL(SQLITE_OK, commit_across_drop(guest, guest.route, Kind::kOutcome));
}

TEST(DroppedDatabase, a_commit_that_never_arrived_is_reported_as_not_committed) {
  LONGS_EQUAL(codec::kNotCommitted, commit_across_drop(guest, guest.route, Kind::kCommit));
}

TEST(DroppedDatabase, a_proposal_that_never_arrived_is_reported_as_not_committed) {
  LONGS_EQUAL(codec::kNotCommitted, commit_across_drop(follower, follower.route, Kind::kProposal));
}

TEST(DroppedDatabase, it_is_destroyed_with_its_last_connection) {
  const std::weak_ptr<Database> on_leader = host.node().database().weak_from_this();
  const std::weak_ptr<Database> on_follower = follower.node().database().weak_from_this();
  Session(guest).run(kRaise);
  Session(follower).run(kRaise);
  drop();
  eventually([&] {
    guest.node.release_unused(Clock::now());
    return on_leader.expired() && on_follower.expired();
  });
}

TEST_GROUP_BASE(GuestLifetime, HostAndGuest){bool is_published(){Database& database = host.node().database();
MutexLock lock(database.mutex());
return database.readers().observer() != nullptr;
}  // namespace dqlite::vfs::test
}
;

TEST(GuestLifetime, a_mapping_is_kept_for_a_moment_after_its_last_connection) {
  for (int i = 0; i < 3; i++) Session(guest).run(kCounter);
  LONGS_EQUAL(1, guest.route.count(Kind::kMap));
  eventually([&] {
    guest.node.release_unused(far_deadline());
    return !is_published();
  });
  CHECK_TRUE(guest.node.knows("app.db"));
  Session(host).run(kRaise);
  LONGS_EQUAL(2, Session(guest).number(kCounter));
}

TEST(GuestLifetime, many_mappings_are_kept_unless_the_host_is_short_of_descriptors) {
  // Returns how many of 40 databases stay mapped. The time does not pass, so none expires.
  const auto count_kept = [&](const std::string& prefix) {
    RecentDatabases recent;
    std::vector<std::weak_ptr<GuestDatabase>> databases;
    for (int i = 0; i < 40; i++) {
      const std::string name = prefix + std::to_string(i);
      Session(host, "", name).fill("t", 1);
      const auto database =
          std::make_shared<GuestDatabase>(guest.node, name, *guest.node.map(name, 0, far_deadline()));
      recent.add(database, Deadline());
      databases.push_back(database);
    }
    return std::ranges::count_if(databases, [](const auto& each) { return !each.expired(); });
  };
  rlimit usual{};
  ::getrlimit(RLIMIT_NOFILE, &usual);
  const rlimit few{200, usual.rlim_max};
  std::shared_ptr<rlimit> restorer(&usual, [](const rlimit* limit) { ::setrlimit(RLIMIT_NOFILE, limit); });
  ::setrlimit(RLIMIT_NOFILE, &few);
  const auto kept = static_cast<size_t>(count_kept("few"));
  restorer.reset();
  CHECK_TRUE(kept >= RecentDatabases::kAlwaysKept && kept <= 200 / 8 + RecentDatabases::kAlwaysKept);
  LONGS_EQUAL(40, count_kept("usual"));
}

TEST(GuestLifetime, the_memory_stays_while_another_guest_maps_it) {
  Guest other(host);
  Session open(other);
  Session(guest).run(kCounter);
  guest.route.cut();
  eventually([&] { return host.lease_server().guest_count() == 1; });
  other.node.release_unused(far_deadline());
  Session(host).run(kRaise);
  LONGS_EQUAL(2, open.number(kCounter));
  LONGS_EQUAL(1, other.route.count(Kind::kMap));
  other.route.cut();
  eventually([&] { return !is_published(); });
}

}  // namespace dqlite::vfs::test
