// Compare and append: a proposal is appended only to the entries on which its content is based [A1].
#include <CppUTest/TestHarness.h>

#include "tests/raft/core/cluster.h"

namespace dqlite::raft {

namespace {

constexpr uint64_t kStream = 3;

struct Pipeline {
  explicit Pipeline(int voters) : cluster(voters) { cluster.elect(1); }

  Status propose(EntryId base, Term term = 0, uint64_t stream = kStream) {
    return cluster.try_propose(1, {.id = next_id++,
                                   .term = term == 0 ? cluster.core(1).term() : term,
                                   .bases = {{stream, base}},
                                   .payload = command("change")});
  }
  EntryId entry() { return cluster.member(1).proposals.front().entry; }

  Cluster cluster;
  uint64_t next_id = 1;
};

}  // namespace

TEST_GROUP(Proposals){};

TEST(Proposals, a_follower_refuses_and_names_the_leader) {
  Cluster cluster(3);
  cluster.elect(2);
  cluster.tick_all(3);
  const Status refused = cluster.try_propose(1, {.id = 9, .payload = command("a")});
  CHECK(refused.code() == Code::kNotLeader);
  CHECK(refused.message().find("member 2") != std::string::npos);
  CHECK_EQUAL(9, cluster.member(1).proposals.front().id);
}

TEST(Proposals, a_content_that_depends_on_nothing_is_accepted_in_any_term) {
  Cluster cluster(1);
  cluster.elect(1);
  CHECK(cluster.try_propose(1, {.id = 1, .payload = command("a")}).is_ok());
  CHECK_EQUAL(2, cluster.member(1).proposals.front().entry.index);
}

TEST(Proposals, fence_follows_the_newest_appended_holder) {
  Cluster cluster(3);
  cluster.elect(1);
  const auto propose = [&cluster](codec::Fence fence) {
    return cluster.try_propose(1, {.id = 1, .payload = command("a"), .fences = {fence}});
  };
  CHECK(cluster.core(1).set_lock({"app", {0, 7}, 1}).status().code() == Code::kRefused);
  CHECK(cluster.core(1).raise_feature_level(kFeatureLevelLocks).is_ok());
  cluster.tick_all();

  const codec::Fence fence{cluster.core(1).set_lock({"app", {0, 7}, 1}).value(), 7};
  CHECK(cluster.core(1).set_lock({"app"}).status().code() == Code::kBusy);
  cluster.tick_all();
  CHECK(propose(fence).is_ok());
  CHECK(propose({fence.epoch, 8}).code() == Code::kRefused);

  CHECK(cluster.core(1).set_lock({"app"}).is_ok());
  CHECK_FALSE(cluster.core(1).is_configuration_committed());
  STRCMP_CONTAINS("lost its --single lock", propose(fence).message().c_str());
  CHECK(propose({}).is_ok());
}

TEST(Proposals, each_fence_of_a_proposal_must_be_current) {
  Cluster cluster(3);
  cluster.elect(1);
  CHECK(cluster.core(1).raise_feature_level(kFeatureLevelLocks).is_ok());
  cluster.tick_all();
  const auto set_lock = [&cluster](const std::string& name, uint64_t claim) {
    const codec::Fence fence{cluster.core(1).set_lock({name, {0, claim}, 1}).value(), claim};
    cluster.tick_all();
    return fence;
  };
  const auto propose = [&cluster](codec::Fences fences) {
    return cluster.try_propose(1, {.id = 1, .payload = command("a"), .fences = std::move(fences)});
  };
  const codec::Fence run = set_lock("app", 7);
  const codec::Fence kept = set_lock("sql.kept", 8);
  const codec::Fence lost = set_lock("sql.lost", 9);
  CHECK(propose({run, {kept, lost}}).is_ok());

  set_lock("sql.lost", 10);
  CHECK_EQUAL(codec::fenced_off(lost).message(), propose({run, {kept, lost}}).message());
  CHECK_EQUAL(codec::fenced_off(lost).message(), propose({lost, {kept}}).message());
  CHECK(propose({run, {kept}}).is_ok());
}

TEST(Proposals, A1_each_entry_of_a_stream_depends_on_the_one_before) {
  Pipeline p(1);
  p.cluster.settle();
  CHECK(p.propose({0, 0}).is_ok());
  const EntryId first = p.entry();
  CHECK(p.propose(first).is_ok());
  const EntryId second = p.entry();
  CHECK(p.propose(first).code() == Code::kNotCommitted);  // `second` is newer
  CHECK(p.propose(second).is_ok());
  // Each stream has a newest entry of its own.
  CHECK(p.propose(second, 0, kStream + 1).code() == Code::kNotCommitted);
  CHECK(p.propose({0, 0}, 0, kStream + 1).is_ok());
}

TEST(Proposals, A1_i_reelected_with_uncommitted_entries_a_proposal_of_the_old_term_is_refused) {
  Cluster cluster(3);
  cluster.elect(1);
  cluster.tick_all(3);
  const Term old_term = cluster.core(1).term();
  const EntryId committed = cluster.propose(1, "10");
  cluster.settle();
  // Entries 11 to 15 of the first term are only in the log of member 1.
  cluster.isolate(1);
  EntryId newest = committed;
  for (int i = 0; i < 5; i++) {
    CHECK(cluster
              .try_propose(1, {.id = 1,
                               .term = old_term,
                               .bases = {{kStream, i == 0 ? EntryId{} : newest}},
                               .payload = command("speculative")})
              .is_ok());
    newest = cluster.member(1).proposals.front().entry;
  }
  cluster.tick_silently(1, 45);
  CHECK(cluster.core(1).role() != Role::kLeader);
  cluster.heal();
  cluster.drop_all();
  cluster.elect(1);
  const Term new_term = cluster.core(1).term();
  CHECK(new_term > old_term);
  // The writer has computed on the committed state of the first term. Its proposal is refused, whatever base
  // it names.
  for (EntryId base : {EntryId{}, committed, newest}) {
    const Status refused = cluster.try_propose(
        1, {.id = 2, .term = old_term, .bases = {{kStream, base}}, .payload = command("late")});
    CHECK(refused.code() == Code::kNotCommitted);
  }
  // A proposal that is computed after the no-op depends on the last of these entries.
  CHECK(
      cluster
          .try_propose(1, {.id = 3, .term = new_term, .bases = {{kStream, newest}}, .payload = command("b")})
          .is_ok());
}

TEST(Proposals, A1_ii_after_one_refusal_everything_built_on_it_is_refused) {
  Cluster cluster(3);
  cluster.set_options([](CoreOptions& options) { options.max_uncommitted_bytes = 250; });
  cluster.elect(1);
  cluster.isolate(1);
  const Term term = cluster.core(1).term();
  const SharedBytes large = command(std::string(100, 'x'));
  auto propose = [&](EntryId base) {
    return cluster.try_propose(1, {.id = 1, .term = term, .bases = {{kStream, base}}, .payload = large});
  };
  CHECK(propose({}).is_ok());
  const EntryId e11 = cluster.member(1).proposals.front().entry;
  CHECK(propose(e11).is_ok());
  const EntryId e12 = cluster.member(1).proposals.front().entry;
  CHECK(propose(e12).code() == Code::kBusy);  // 13: over the limit
  cluster.heal();
  cluster.tick_all(3);  // the limit clears
  const EntryId e13_that_never_was{e12.index + 1, term};
  CHECK(propose(e13_that_never_was).code() == Code::kNotCommitted);
  // The proposal is refused even if another entry has that index by now.
  CHECK_EQUAL(e13_that_never_was.index, cluster.propose(1, "unrelated").index);
  CHECK(propose(e13_that_never_was).code() == Code::kNotCommitted);
  cluster.settle();
  CHECK(propose(e12).is_ok());  // computed again on the newest entry
}

TEST(Proposals, A1_ii_a_pipeline_names_the_proposals_it_depends_on) {
  Cluster cluster(3);
  cluster.elect(1);
  cluster.tick_all(3);
  const Term term = cluster.core(1).term();
  const auto propose = [&](ProposalId id, ProposalId after, Term computed_in) {
    const Base base{kStream, {}, after};
    return cluster.try_propose(1, {.id = id, .term = computed_in, .bases = {base}, .payload = command("a")});
  };
  CHECK(propose(11, 0, term).is_ok());
  CHECK(propose(12, 11, term).is_ok());
  const EntryId of_12 = cluster.member(1).proposals.front().entry;
  CHECK(propose(13, 11, term).code() == Code::kNotCommitted);  // proposal 12 is newer
  CHECK(propose(14, 13, term).code() == Code::kNotCommitted);  // depends on a refused proposal
  CHECK(propose(15, 12, term).is_ok());
  cluster.settle();
  // The entry has an index by now. A proposal may name either that or the earlier proposal.
  const EntryId of_15 = cluster.member(1).proposals.front().entry;
  const auto on_entry = [&](EntryId entry) {
    return cluster.try_propose(
        1, {.id = 16, .term = term, .bases = {{kStream, entry}}, .payload = command("b")});
  };
  CHECK(on_entry(of_12).code() == Code::kNotCommitted);
  CHECK(on_entry(of_15).is_ok());
  // In a later term the proposals of this term are no valid base.
  cluster.isolate(1);
  cluster.tick_silently(1, 45);
  cluster.heal();
  cluster.drop_all();
  cluster.elect(1);
  CHECK(propose(17, 16, cluster.core(1).term()).code() == Code::kNotCommitted);
}

TEST(Proposals, A1_ii_the_same_for_the_first_entry_of_a_stream_in_the_term) {
  Pipeline p(1);
  p.cluster.settle();
  p.cluster.propose(1, "unrelated");
  const EntryId unrelated = p.entry();
  CHECK(p.propose(unrelated).code() == Code::kNotCommitted);
}

TEST(Proposals, A1_iii_a_proposal_of_another_term_is_refused_whatever_its_base) {
  Pipeline p(1);
  CHECK(p.propose({0, 0}, p.cluster.core(1).term() + 1).code() == Code::kNotCommitted);
  CHECK(p.propose({0, 0}, p.cluster.core(1).term() - 1 == 0 ? 99 : p.cluster.core(1).term() - 1).code() ==
        Code::kNotCommitted);
}

TEST(Proposals, A1_a_base_that_the_log_does_not_hold_is_refused) {
  Cluster cluster(1);
  cluster.set_log(1, {1, 1, 1}, 1);
  cluster.elect(1);
  const Term term = cluster.core(1).term();
  auto propose = [&](EntryId base) {
    return cluster.try_propose(1,
                               {.id = 1, .term = term, .bases = {{kStream, base}}, .payload = command("a")});
  };
  CHECK(propose({2, 7}).code() == Code::kNotCommitted);
  CHECK(propose({4, term}).code() == Code::kNotCommitted);  // the no-op
  CHECK(propose({2, 1}).is_ok());
}

TEST(Proposals, A1_a_stream_may_begin_on_the_entry_that_created_it_in_this_very_term) {
  Pipeline p(1);
  p.cluster.settle();
  const EntryId created = p.cluster.propose(1, "create");
  CHECK(p.propose(created, 0, created.index).is_ok());
  CHECK(p.propose(created, 0, created.index).code() == Code::kNotCommitted);
}

TEST(Proposals, A1_a_base_below_the_log_start_is_taken_from_the_applied_state) {
  Cluster cluster(1);
  cluster.set_log(1, {1, 1, 1, 1}, 1, 4);
  cluster.settle();
  cluster.compact(cluster.member(1), 0);
  cluster.elect(1);
  CHECK(cluster
            .try_propose(1, {.id = 1,
                             .term = cluster.core(1).term(),
                             .bases = {{kStream, {2, 1}}},
                             .payload = command("a")})
            .is_ok());
}

TEST(Proposals, B14_a_proposal_over_several_streams_moves_all_or_none) {
  Pipeline p(1);
  p.cluster.settle();
  CHECK(p.propose({0, 0}, 0, 1001).is_ok());
  const EntryId one = p.entry();
  const Term term = p.cluster.core(1).term();
  const std::vector<Base> wrong = {{1001, one}, {1002, one}};
  CHECK(p.cluster.try_propose(1, {.id = 1, .term = term, .bases = wrong, .payload = command("a")}).code() ==
        Code::kNotCommitted);
  const std::vector<Base> right = {{1001, one}, {1002, {}}};
  CHECK(p.cluster.try_propose(1, {.id = 1, .term = term, .bases = right, .payload = command("a")}).is_ok());
  const EntryId both = p.entry();
  CHECK(p.propose(both, 0, 1002).is_ok());
  CHECK(p.propose(both, 0, 1001).is_ok());
}

TEST(Proposals, leadership_is_told_with_its_noop_and_its_loss_with_the_term_that_was_led) {
  Cluster cluster(3);
  cluster.elect(1);
  const auto& events = cluster.member(1).leadership;
  CHECK_EQUAL(1, events.size());
  CHECK(events[0].gained);
  CHECK_EQUAL(1, events[0].noop);
  const Term led = events[0].term;
  cluster.isolate(1);
  cluster.tick_silently(1, 45);
  CHECK_EQUAL(2, events.size());
  CHECK_FALSE(events[1].gained);
  CHECK_EQUAL(led, events[1].term);
}

TEST(Proposals, a_preface_shares_the_write_and_the_message_of_its_entry) {
  Cluster cluster(3);
  cluster.elect(1);
  Core& leader = cluster.core(1);
  leader.propose({.id = 7, .payload = command("entry"), .preface = command("name")});
  const Output out = leader.take();
  CHECK_EQUAL(1, out.persist.size());
  const std::vector<Entry>& entries = out.persist[0].entries;
  CHECK_EQUAL(2, entries.size());
  CHECK(*entries[0].payload == *command("name"));
  CHECK_EQUAL(1, out.proposals.size());
  CHECK(out.proposals[0].entry == entries[1].id());
  CHECK_EQUAL(2, out.send.size());
  for (const Message& sent : out.send) CHECK_EQUAL(2, std::get<AppendRequest>(sent.body).entries.size());
}

TEST(Proposals, a_refused_proposal_leaves_no_preface) {
  Pipeline p(1);
  CHECK(p.propose({0, 0}).is_ok());
  const EntryId last = p.entry();
  const Proposal stale{.id = 9,
                       .term = last.term,
                       .bases = {{kStream, {}}},
                       .payload = command("entry"),
                       .preface = command("name")};
  CHECK(p.cluster.try_propose(1, stale).code() == Code::kNotCommitted);
  CHECK(p.cluster.core(1).last() == last);
}

TEST(Proposals, a_mark_comes_before_the_preface_and_is_not_repeated_within_a_term) {
  Cluster cluster(3);
  const auto entries_for = [&](NodeId leader, const std::string& mark, Term term = 0) {
    const Index before = cluster.core(leader).last().index;
    (void)cluster.try_propose(leader, {.id = before,
                                       .term = term,
                                       .payload = command("entry"),
                                       .preface = command("name"),
                                       .mark = command(mark)});
    return cluster.core(leader).last().index - before;
  };
  cluster.elect(1);
  cluster.core(1).propose(
      {.id = 99, .payload = command("entry"), .preface = command("name"), .mark = command("a")});
  const Output out = cluster.core(1).take();
  CHECK_EQUAL(1, out.persist.size());
  CHECK(*out.persist[0].entries.at(0).payload == *command("a"));
  CHECK(*out.persist[0].entries.at(1).payload == *command("name"));
  CHECK_EQUAL(2, entries_for(1, "a"));
  CHECK_EQUAL(0, entries_for(1, "b", 77));
  CHECK_EQUAL(3, entries_for(1, "b"));
}

TEST(Proposals, one_entry_with_its_mark_and_preface_on_the_way_does_not_hold_the_next_back) {
  Cluster cluster(3);
  cluster.elect(1);
  for (ProposalId id = 1; id <= 3; id++) {
    CHECK_EQUAL(id == 3, cluster.core(1).is_gathering());
    const Proposal marked{.id = id,
                          .payload = command("entry"),
                          .preface = command("name"),
                          .mark = command(std::to_string(id))};
    CHECK(cluster.try_propose(1, marked).is_ok());
  }
}

TEST(Proposals, one_entry_with_its_preface_on_the_way_does_not_hold_the_next_back) {
  Cluster cluster(3);
  cluster.elect(1);
  for (ProposalId id = 1; id <= 3; id++) {
    CHECK_EQUAL(id == 3, cluster.core(1).is_gathering());
    CHECK(
        cluster.try_propose(1, {.id = id, .payload = command("entry"), .preface = command("name")}).is_ok());
  }
  CHECK_EQUAL(2, cluster.in_flight([](const Message& m) { return m.to == 2; }).size());
}

}  // namespace dqlite::raft
