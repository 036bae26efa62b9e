// A LinkHandler and the messages of a process of another version, or of one that makes mistakes.

#include "tests/vfs/sharing/machines.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

TEST_GROUP_BASE(LinkHandler, HostAndGuest) {
  std::unique_ptr<Link> link;

  void dial(Route & route) {
    link = std::move(*route.dial(far_deadline()));
  }
  // kIo: the link was ended instead.
  template <typename Answer>
  Result<Answer> ask(const auto& request) {
    (void)link->send(request, far_deadline());
    Result<sharing::Frame> frame = link->receive(far_deadline());
    while (frame && frame->kind == Kind::kWaiting) frame = link->receive(far_deadline());
    return frame ? sharing::decode<Answer>(*frame) : frame.status();
  }
  Code refusal(const auto& request) {
    return ask<sharing::Done>(request).status().code();
  }
  // Acquires a lease on a new link, and returns a request whose base is the tip.
  sharing::Commit acquire() {
    dial(guest.route);
    const uint64_t lease = ask<sharing::Grant>(sharing::Acquire{"app.db", kLongMs})->lease;
    const CommitMark tip = host.node().database().tip().mark;
    return {{{lease, tip.checksum, tip.page_count, tip.page_count}}, kLongMs, codec::kNameBit};
  }
  // Returns a proposal that fits the tip, and raises the counter from 10 to 11.
  sharing::Proposal valid_proposal() {
    Session own(host);
    own.run("UPDATE counter SET v = 10; UPDATE counter SET v = 11");
    const SharedBytes entry = host.replicator().log().back().payload;
    own.run("UPDATE counter SET v = 10");
    return {codec::kNameBit | 1, 0, *entry};
  }
  void acquire_as_member() {
    dial(host.route);
    CHECK_TRUE(ask<sharing::Grant>(sharing::Acquire{.database = "app.db", .takes_tip = 1})->takes_proposals ==
               1);
  }
  // Returns when all earlier requests are served.
  bool is_link_open() {
    return refusal(sharing::Outcome{}) == Code::kUnsupported;
  }
  void check_refused(const sharing::Proposal& proposal) {
    const size_t before = host.replicator().proposals();
    link->queue(proposal);
    CHECK_FALSE(is_link_open());
    LONGS_EQUAL(before, host.replicator().proposals());
    CHECK_FALSE(host.node().database().has_proposed());
  }
  void check_accepted(const sharing::Proposal& proposal) {
    acquire_as_member();
    link->queue(proposal);
    link->queue(sharing::Release{});
    CHECK_TRUE(is_link_open());
    host.replicator().wait_idle();
    LONGS_EQUAL(11, Session(host).number(kCounter));
  }
  void check_unharmed() {
    Session own(host);
    own.run(kRaise);
    LONGS_EQUAL(2, own.number(kCounter));
    own.check_integrity();
  }
};

TEST(LinkHandler, another_version_is_refused_with_advice) {
  guest.route.version++;
  Sql sql(guest.uri());
  LONGS_EQUAL(SQLITE_CANTOPEN, sql.open_result());
  STRCMP_CONTAINS("stop the programs that use the older version first", sql.message().c_str());
}

TEST(LinkHandler, a_guest_refuses_a_host_without_a_read_lease) {
  host.offers_read_lease = false;
  host.restart();
  Sql sql(guest.uri());
  LONGS_EQUAL(SQLITE_CANTOPEN, sql.open_result());
  STRCMP_CONTAINS("dqlite version too old", sql.message().c_str());
}

TEST(LinkHandler, a_guest_reads_no_old_memory_after_a_change_to_a_host_without_a_read_lease) {
  Session reader(guest);
  reader.run(kCounter);
  host.offers_read_lease = false;
  host.restart();
  Session(host).run(kRaise);
  LONGS_EQUAL(codec::kSnapshotLost, reader.attempt(kCounter));
  STRCMP_CONTAINS("dqlite version too old", reader.message().c_str());

  host.offers_read_lease = true;
  host.restart();
  LONGS_EQUAL(2, reader.number(kCounter));
}

TEST(LinkHandler, an_unknown_request_is_refused_and_the_link_stays_open) {
  dial(guest.route);
  CHECK_TRUE(refusal(sharing::Outcome{}) == Code::kUnsupported);
  CHECK_TRUE(refusal(sharing::Acquire{"../app.db"}) == Code::kInvalid);
  CHECK_TRUE(refusal(sharing::Read{.mapping = 7}) == Code::kBusy);
  CHECK_TRUE(refusal(sharing::Call{}) == Code::kOk);
}

TEST(LinkHandler, a_member_gets_nothing_that_is_for_guests) {
  dial(host.route);
  CHECK_TRUE(refusal(sharing::Map{"app.db"}) == Code::kIo);
  dial(host.route);
  CHECK_TRUE(refusal(sharing::Call{}) == Code::kIo);
}

TEST(LinkHandler, malformed_pages_commit_nothing_and_end_the_lease) {
  for (sharing::Pages pages : {sharing::Pages{0, {2}, Bytes(4095)}, sharing::Pages{0, {0}, Bytes(4096)},
                               sharing::Pages{0, {}, Bytes(4096)}, sharing::Pages{0, {2}, Bytes(512)}}) {
    const sharing::Commit commit = acquire();
    pages.lease = commit.parts[0].lease;
    link->queue(pages);
    CHECK_FALSE(ask<sharing::Outcome>(commit).is_ok());
  }
  check_unharmed();
}

TEST(LinkHandler, G15_a_lease_that_has_ended_commits_nothing) {
  const sharing::Commit ended = acquire();
  acquire();
  link->queue(sharing::Pages{ended.parts[0].lease, {2}, Bytes(4096)});
  CHECK_TRUE(refusal(ended) == Code::kBusy);
  check_unharmed();
}

TEST(LinkHandler, G24_a_silent_client_loses_its_place_in_the_queue) {
  {
    Session own(host);
    own.run("BEGIN IMMEDIATE");
    cluster.timings->lease_timeout = std::chrono::milliseconds(1);
    dial(guest.route);
    CHECK_TRUE(refusal(sharing::Acquire{"app.db", kLongMs}) == Code::kIo);
    eventually([&] { return host.write_lock().queue_size().owners == 0; });
  }
  check_unharmed();
}

TEST(LinkHandler, a_proposal_needs_the_lease_of_a_member_in_the_present_term_W2) {
  const sharing::Proposal proposal = valid_proposal();
  dial(host.route);
  check_refused(proposal);
  acquire_as_member();
  link->queue(sharing::Release{});
  check_refused(proposal);
  acquire();  // as a guest
  check_refused(proposal);
  acquire_as_member();
  host.lead();
  check_refused(proposal);
  check_accepted(proposal);
}

TEST(LinkHandler, the_link_is_closed_if_the_cluster_refuses_a_proposal_later_W9) {
  const sharing::Proposal proposal = valid_proposal();
  const size_t before = host.replicator().proposals();
  host.replicator().refuse_proposal(1);
  acquire_as_member();
  CHECK_TRUE(link->send(proposal, far_deadline()).is_ok());
  host.replicator().wait_proposed(before + 1);
  host.replicator().wait_idle();
  CHECK_FALSE(is_link_open());
  check_accepted(proposal);
}

TEST(LinkHandler, G45_a_proposal_that_is_damaged_or_made_on_another_copy_is_refused_W19) {
  const sharing::Proposal proposal = valid_proposal();
  using Damage = void (*)(codec::DatabaseChange&);
  for (const Damage damage : std::initializer_list<Damage>{
           [](codec::DatabaseChange& change) { change.checksum_before ^= 1; },
           [](codec::DatabaseChange& change) { change.checksum_after ^= 1; },
           [](codec::DatabaseChange& change) { change.database++; },
           [](codec::DatabaseChange& change) { change.page_count--; },
           [](codec::DatabaseChange& change) { change.pages[0].previous_hash ^= 1; },
           [](codec::DatabaseChange& change) { change.pages[0].page_number++; },
           [](codec::DatabaseChange& change) { change.pages.clear(); }}) {
    codec::Command command = *codec::decode(proposal.entry);
    damage(std::get<codec::Transaction>(command).changes[0]);
    acquire_as_member();
    check_refused({proposal.name, 0, codec::encode(command)});
  }
  for (const sharing::Proposal& invalid :
       {sharing::Proposal{1, 0, proposal.entry}, sharing::Proposal{proposal.name},
        sharing::Proposal{proposal.name, 0, codec::encode(codec::Command(codec::Checkpoint{}))}}) {
    acquire_as_member();
    check_refused(invalid);
  }
  check_accepted(proposal);
  Session(host).check_integrity();
}

TEST(LinkHandler, a_member_that_takes_no_tip_is_granted_the_lease_when_the_tip_is_committed) {
  cluster.timings->queue_report = std::chrono::milliseconds(1);
  Session own(host);
  std::future<int> code = own.propose(host, kRaise);
  dial(host.route);
  CHECK_TRUE(link->send(sharing::Acquire{.database = "app.db", .is_again = 1}, far_deadline()).is_ok());
  const Kind first = link->receive(far_deadline())->kind;
  host.replicator().resume();
  CHECK_TRUE(first == Kind::kWaiting);
  const sharing::Grant grant = *ask<sharing::Grant>(sharing::Heartbeat{});
  LONGS_EQUAL(SQLITE_OK, code.get());
  LONGS_EQUAL(host.node().database().tip().mark.index, grant.newest);
  CHECK_TRUE(grant.takes_proposals == 0 && grant.proposals.empty());
}
