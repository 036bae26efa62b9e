// Writers on a follower send proposals under one lease, and something happens to the link, the leader or the follower.
#include <utility>
#include <vector>

#include "tests/sim/scenario.h"
#include "tests/sim/sim_lease_client.h"

using dqlite::Code;

TEST_GROUP_BASE(SimProposals, SimScenario) {
  using Writer = std::shared_ptr<SimLeaseClient>;

  SimHost* leader = nullptr;
  SimHost* follower = nullptr;
  SimHost* other = nullptr;
  SimNetwork& network = cluster.world.network;
  Counters& counters = cluster.world.counters;

  void setup() override {
    cluster.form(3);
    recover();
  }
  // Ends all faults, checks that no proposal is left, and assigns the roles.
  void recover() {
    network.heal();
    network.unclog();
    cluster.run_for(100 * kMillisecond);  // for the failover grace to end
    for (const auto& [number, host] : cluster.hosts()) {
      if (!host->is_up()) host->start();
    }
    CHECK(cluster.settle());
    check_acked_writes();
    leader = cluster.leader();
    follower = &cluster.follower();
    for (const auto& [number, host] : cluster.hosts()) {
      CHECK(database(host.get()).is_drained());
      if (host.get() != leader && host.get() != follower) other = host.get();
    }
  }
  static SimDatabase& database(SimHost * host) {
    return host->process()->database();
  }
  static size_t proposals_on(SimHost * host) {
    return database(host).proposals().all().size();
  }
  // Begins three writers on the follower. Each reads a content that only its predecessor leaves.
  std::vector<Writer> begin_round() {
    std::vector<Writer> writers(3);
    for (Writer& writer : writers) writer = SimLeaseClient::begin(*follower, {});
    return writers;
  }
  void cut(const SimHost* from, const SimHost* to) {
    network.cut_one_way(from->number(), to->number());
  }
  // Raft's messages stay behind the first one that is held up, while the links of leases are not affected.
  void hold_up_the_log() {
    // Without a read lease, the leader would grant no write lock [G46].
    leader->process()->reads().read();
    CHECK(cluster.run_until([this] { return leader->process()->reads().has_lease(); }));

    for (const SimHost* host : {follower, other})
      network.clog(leader->number(), host->number(), 20 * kSecond);
    leader->process()->write(0, 0);
    cluster.run_for(5 * kMillisecond);
    network.unclog();
  }
  void check_outcome(Code expected, const Writer& writer) {
    CHECK(cluster.run_until([&] { return writer->outcome().has_value(); }));
    CHECK(writer->outcome() == expected);
  }
  void check_committed_in_order(const std::vector<Writer>& writers) {
    Index previous = 0;
    for (const Writer& writer : writers) {
      check_outcome(Code::kOk, writer);
      CHECK(std::exchange(previous, writer->index()) < writer->index());
    }
  }
};

TEST(SimProposals, heartbeats_keep_the_lease_of_an_active_transaction_and_the_place_of_the_next) {
  const Writer first = SimLeaseClient::begin(*follower, {.think_time = 2 * kSecond, .is_active = true});
  cluster.run_for(50 * kMillisecond);
  const Writer second = SimLeaseClient::begin(*other, {});
  cluster.run_for(50 * kMillisecond);
  check_committed_in_order({first, second, SimLeaseClient::begin(*leader, {})});
  LONGS_EQUAL(0, counters[Count::kProposalsRetried]);
}

TEST(SimProposals, an_inactive_transaction_loses_its_lease_to_the_next_writer) {
  const Writer inactive = SimLeaseClient::begin(*follower, {.think_time = 2 * kSecond});
  cluster.run_for(50 * kMillisecond);
  check_outcome(Code::kOk, SimLeaseClient::begin(*other, {}));
  CHECK_FALSE(inactive->outcome().has_value());
  check_outcome(Code::kNotCommitted, inactive);
  LONGS_EQUAL(1, counters[Count::kLeasesInactive]);
}

TEST(SimProposals, G23_a_lease_that_is_granted_after_its_writer_has_given_up_is_released) {
  const Writer holder = SimLeaseClient::begin(*leader, {.think_time = 200 * kMillisecond});
  check_outcome(Code::kNotCommitted, SimLeaseClient::begin(*follower, {.timeout = 50 * kMillisecond}));
  check_committed_in_order({holder, SimLeaseClient::begin(*other, {})});
  LONGS_EQUAL(1, counters[Count::kLeasesUnwanted]);
}

TEST(SimProposals, of_two_equal_updates_of_one_base_only_one_succeeds_W2) {
  const Writer late = SimLeaseClient::begin(*follower, {});
  late->before_commit = [this] { network.clog(follower->number(), leader->number(), kSecond); };
  cluster.run_for(50 * kMillisecond);
  check_outcome(Code::kOk, SimLeaseClient::begin(*other, {}));
  check_outcome(Code::kNotCommitted, late);
  LONGS_EQUAL(1, counters[Count::kEqualUpdates]);
  LONGS_EQUAL(1, counters[Count::kProposalsRefused]);
  recover();
  LONGS_EQUAL(1, database(follower).committed().checksum);
}

TEST(SimProposals, proposals_that_are_read_after_their_retries_are_committed_once_W3) {
  for (size_t first_late = 0; first_late < 3; first_late++) {
    const uint64_t refused = counters[Count::kProposalsRefused];
    const std::vector<Writer> writers = begin_round();
    writers[first_late]->before_commit = [this] {
      network.clog(follower->number(), leader->number(), 2 * kSecond);
    };
    cluster.run_for(50 * kMillisecond);
    network.unclog();
    check_committed_in_order(writers);
    LONGS_EQUAL(refused, counters[Count::kProposalsRefused]);
    cluster.run_for(3 * kSecond);
    LONGS_EQUAL(refused + 3 - first_late, counters[Count::kProposalsRefused]);
    recover();
  }
}

TEST(SimProposals, retries_find_the_names_of_proposals_whose_entries_do_not_arrive_W3) {
  const std::vector<Writer> writers = begin_round();
  writers[0]->before_commit = [this] {
    network.clog(leader->number(), follower->number(), 20 * kSecond);
    cluster.world.timeline.after(50 * kMillisecond, [this] { network.unclog(); });
  };
  cluster.run_for(100 * kMillisecond);
  follower->process()->starve(20 * kSecond);  // so that it keeps its leader
  check_committed_in_order(writers);
  LONGS_EQUAL(3, counters[Count::kProposalsFound]);
  recover();
}

TEST(SimProposals, what_a_killed_leader_has_not_committed_is_retried_in_order_W4) {
  network.set_plan({.delay = 2 * kMillisecond});
  for (size_t committed = 0; committed <= 3; committed++) {
    const uint64_t absent = counters[Count::kNamesAbsent];
    const std::vector<Writer> writers = begin_round();
    for (size_t i = 0; i < writers.size(); i++) {
      writers[i]->before_commit = [this, is_lost = i >= committed] {
        cut(leader, follower);
        if (is_lost) network.clog(follower->number(), leader->number(), kSecond);
      };
    }
    cluster.run_for(50 * kMillisecond);
    LONGS_EQUAL(3, proposals_on(follower));
    leader->end(SimHost::End::kKill, false);
    check_committed_in_order(writers);
    LONGS_EQUAL(absent + 3 - committed, counters[Count::kNamesAbsent]);
    recover();
  }
}

TEST(SimProposals, what_depends_on_a_lost_proposal_of_the_leader_is_refused_W5) {
  hold_up_the_log();
  const Writer own = SimLeaseClient::begin(*leader, {});
  const Writer dependent = SimLeaseClient::begin(*follower, {});
  cluster.run_for(20 * kMillisecond);
  LONGS_EQUAL(1, counters[Count::kTipsAdopted]);
  LONGS_EQUAL(2, proposals_on(follower));
  LONGS_EQUAL(0, database(follower).committed().checksum);
  leader->end(SimHost::End::kKill, false);
  check_outcome(Code::kUnknown, own);
  check_outcome(Code::kNotCommitted, dependent);
  recover();
  LONGS_EQUAL(0, database(follower).committed().index);
}

TEST(SimProposals, a_lease_of_a_leader_without_a_majority_commits_nothing_W6) {
  hold_up_the_log();
  const Term term = database(leader).write_term();
  const Writer writer = SimLeaseClient::begin(*follower, {});
  cluster.run_for(100 * kMillisecond);
  LONGS_EQUAL(1, proposals_on(leader));
  LONGS_EQUAL(1, proposals_on(follower));
  check_outcome(Code::kOk, writer);
  LONGS_EQUAL(1, counters[Count::kDiscardsAtTerm]);
  LONGS_EQUAL(1, counters[Count::kNamesAbsent]);
  recover();
  CHECK(database(follower).committed().term > term);
}

TEST(SimProposals, a_follower_that_is_elected_discards_its_proposals_before_it_writes_W7) {
  cut(leader, other);  // which then lacks an entry, and cannot be elected
  CHECK(cluster.write(1));
  const std::vector<Writer> writers = begin_round();
  writers[0]->before_commit = [this] { cut(follower, leader); };
  cluster.run_for(50 * kMillisecond);
  LONGS_EQUAL(3, proposals_on(follower));
  leader->end(SimHost::End::kKill, false);
  check_committed_in_order(writers);
  CHECK(cluster.leader() == follower);
  LONGS_EQUAL(1, counters[Count::kDiscardsAtTerm]);
  recover();
}

TEST(SimProposals, a_writer_that_waits_for_a_lease_goes_on_when_its_node_is_elected_W7) {
  cut(leader, other);
  CHECK(cluster.write(1));
  cut(follower, leader);
  const Writer writer = SimLeaseClient::begin(*follower, {});
  cluster.run_for(50 * kMillisecond);
  leader->end(SimHost::End::kKill, false);
  check_outcome(Code::kOk, writer);
  CHECK(cluster.leader() == follower);
  recover();
}

TEST(SimProposals, proposals_that_a_leader_refuses_while_it_hands_over_are_retried_in_order_W9) {
  const std::vector<Writer> writers = {SimLeaseClient::begin(*follower, {}),
                                       SimLeaseClient::begin(*follower, {.think_time = 3 * kMillisecond}),
                                       SimLeaseClient::begin(*follower, {})};
  writers[1]->before_commit = [this] { leader->process()->hand_over(); };
  check_committed_in_order(writers);
  CHECK(cluster.leader() != leader);
  CHECK(counters[Count::kProposalsLost] > 0);
  CHECK(counters[Count::kNamesAbsent] > 0);
  recover();
}

TEST(SimProposals, a_proposal_that_never_arrives_is_discarded_when_its_commit_times_out_W12) {
  const Writer writer = SimLeaseClient::begin(*follower, {.timeout = 400 * kMillisecond});
  writer->before_commit = [this] { cut(follower, leader); };
  check_outcome(Code::kUnknown, writer);
  LONGS_EQUAL(0, proposals_on(follower));
  network.heal();
  check_outcome(Code::kOk, SimLeaseClient::begin(*follower, {}));
  recover();
  LONGS_EQUAL(1, database(follower).committed().checksum);
}

TEST(SimProposals, a_checkpoint_omits_proposals_and_a_snapshot_discards_them_W13) {
  const Writer writer = SimLeaseClient::begin(*follower, {.timeout = 100 * kSecond});
  writer->before_commit = [this] { cut(leader, follower); };
  cluster.run_for(50 * kMillisecond);
  follower->process()->make_checkpoint();
  LONGS_EQUAL(1, proposals_on(follower));
  LONGS_EQUAL(0, follower->storage.checkpoint.content);
  CHECK(cluster.write(30, 50000));
  cluster.run_for(20 * kSecond);
  leader->process()->make_checkpoint();
  cluster.run_for(kSecond);
  network.heal();
  check_outcome(Code::kOk, writer);
  recover();
  LONGS_EQUAL(1, counters[Count::kDiscardsAtSnapshot]);
}
