// The ordered queue into the state machine, without a node around it [A1 iv].
#include "raft/pipeline/applier.h"

#include "tests/raft/node/test_node.h"

using namespace dqlite;
using namespace dqlite::raft;

using Events = std::vector<std::string>;

TEST_GROUP(Applier) {
  Checkpoint file;
  FakeStateMachine state_machine{file};
  SharedNodeState shared;
  std::mutex mutex;
  std::vector<std::pair<uint64_t, Result<Index>>> decided;
  Status failure;
  Applier applier{std::make_unique<ThreadExecutor>(),
                  state_machine,
                  shared,
                  {[] {},
                   [this](const Status& reason) {
                     std::lock_guard lock(mutex);
                     failure = reason;
                   },
                   [this](uint64_t ticket, const Result<Index>& outcome) {
                     std::lock_guard lock(mutex);
                     decided.emplace_back(ticket, outcome);
                   }}};

  void setup() override {
    WORKS(applier.start());
    applier.begin(nullptr, 0);
  }
  // Waits until everything in the queue has been handled.
  void settle() {
    applier.close();
    CHECK(applier.wait_ended(timeout()));
  }
  static Entry command(Index index, Term term, const std::string& text) {
    return {index, term, EntryKind::kCommand, std::make_shared<const Bytes>(text.begin(), text.end())};
  }
  static Entry noop(Index index, Term term) {
    return {index, term, EntryKind::kNoop, nullptr};
  }
  static LeadershipEvent gained(Term term, Index at) {
    return {true, term, at};
  }
  static LeadershipEvent lost() {
    return {false, 0, 0};
  }
};

TEST(Applier, leadership_is_gained_right_behind_its_noop) {
  applier.allow_writes(3);
  applier.change_leadership(gained(3, 2));
  applier.apply({command(1, 1, "old")});
  applier.apply({noop(2, 3), command(3, 3, "new")});
  settle();
  CHECK(state_machine.events() == (Events{"applied old", "gained 3", "applied new"}));
}

TEST(Applier, A7_leadership_is_gained_only_when_writes_are_allowed_in_its_term) {
  applier.allow_writes(2);
  applier.change_leadership(gained(3, 1));
  applier.apply({noop(1, 3), command(2, 3, "before")});
  applier.allow_writes(3);
  applier.apply({command(3, 3, "after")});
  settle();
  CHECK(state_machine.events() == (Events{"applied before", "gained 3", "applied after"}));
}

TEST(Applier, a_term_that_is_lost_before_writes_are_allowed_is_neither_gained_nor_lost) {
  applier.change_leadership(gained(3, 1));
  applier.apply({noop(1, 3)});
  applier.change_leadership(lost());
  applier.allow_writes(3);

  applier.change_leadership(gained(5, 3));
  applier.apply({command(2, 4, "theirs"), noop(3, 5)});
  applier.allow_writes(5);
  settle();
  CHECK(state_machine.events() == (Events{"applied theirs", "gained 5"}));
}

TEST(Applier, the_noop_shows_as_applied_only_after_leadership_is_gained) {
  struct Observer : FakeStateMachine {
    using FakeStateMachine::FakeStateMachine;
    void leadership_gained(Term) override { applied_then = state.applied.load(); }
    SharedNodeState state;
    Index applied_then = 0;
  } observer{file};
  Applier observed{std::make_unique<ThreadExecutor>(), observer, observer.state, {[] {}, {}, {}}};
  WORKS(observed.start());
  observed.begin(nullptr, 0);
  observed.change_leadership(gained(3, 2));
  observed.allow_writes(3);
  observed.apply({command(1, 1, "old"), noop(2, 3)});
  observed.close();
  CHECK(observed.wait_ended(timeout()));
  settle();
  LONGS_EQUAL(1, observer.applied_then);
  LONGS_EQUAL(2, observer.state.applied.load());
}

TEST(Applier, leadership_lost_before_its_noop_was_never_gained) {
  applier.change_leadership(gained(3, 2));
  applier.allow_writes(3);
  applier.apply({command(1, 1, "old")});
  applier.change_leadership(lost());
  applier.apply({noop(2, 4)});
  settle();
  CHECK(state_machine.events() == (Events{"applied old"}));
}

TEST(Applier, A1_the_loss_comes_before_what_the_next_leader_commits) {
  applier.change_leadership(gained(1, 1));
  applier.allow_writes(1);
  applier.apply({noop(1, 1)});
  applier.appended({2, 1}, {7, 0});
  applier.change_leadership(lost());
  applier.truncated(2);
  applier.apply({command(2, 2, "theirs")});
  settle();
  CHECK(state_machine.events() == (Events{"gained 1", "lost", "dropped 7", "applied theirs"}));
  CHECK(state_machine.drop_reason(7).code() == Code::kNotCommitted);
}

TEST(Applier, A1_an_entry_is_own_by_index_and_term_whoever_leads) {
  applier.appended({1, 1}, {7, 0});
  applier.appended({2, 1}, {8, 0});
  applier.change_leadership(lost());
  applier.apply({command(1, 1, "mine"), command(2, 2, "theirs")});
  settle();
  CHECK(state_machine.events() == (Events{"applied mine", "own 7", "dropped 8", "applied theirs"}));
}

TEST(Applier, refused_proposals_are_dropped_in_their_place) {
  applier.appended({1, 1}, {7, 0});
  applier.dropped({8, 0}, {Code::kBusy, "not now"});
  applier.apply({command(1, 1, "x")});
  settle();
  CHECK(state_machine.events() == (Events{"dropped 8", "applied x", "own 7"}));
  CHECK(state_machine.drop_reason(8).code() == Code::kBusy);
}

TEST(Applier, what_was_overwritten_is_dropped_when_an_entry_of_a_later_term_is_committed) {
  for (Index index = 1; index <= 4; index++) applier.appended({index, 1}, {index, 0});
  applier.truncated(3);
  applier.apply({command(1, 1, "x"), command(2, 1, "y")});
  applier.apply({noop(3, 2)});  // after this one, entry 4 of term 1 cannot come back
  settle();
  CHECK(state_machine.events() ==
        (Events{"applied x", "own 1", "applied y", "own 2", "dropped 3", "dropped 4"}));
  CHECK(state_machine.drop_reason(4).code() == Code::kNotCommitted);
}

// Entry 2 of term 1 is on two of five disks. The leader of term 2, which only one member hears, overwrites it
// on that member's disk. The other member with the entry leads term 3 and brings it back.
TEST(Applier, R2_an_entry_that_was_overwritten_and_comes_back_is_own) {
  applier.appended({1, 1}, {7, 0});
  applier.appended({2, 1}, {8, 0});
  applier.appended({3, 1}, {9, 0});
  applier.truncated(2);
  applier.truncated(2);
  applier.apply({command(1, 1, "x"), command(2, 1, "y"), noop(3, 3)});
  settle();
  CHECK(state_machine.events() == (Events{"applied x", "own 7", "applied y", "own 8", "dropped 9"}));
}

TEST(Applier, an_entry_in_the_place_of_one_that_was_overwritten_has_its_own_outcome) {
  applier.appended({1, 1}, {7, 0});
  applier.truncated(1);
  applier.appended({1, 3}, {8, 0});
  applier.apply({command(1, 3, "x")});
  settle();
  CHECK(state_machine.events() == (Events{"dropped 7", "applied x", "own 8"}));
}

TEST(Applier, a_ticket_is_the_nodes_own_business) {
  applier.appended({1, 1}, {0, 5});
  applier.dropped({0, 6}, {Code::kBusy, "not now"});
  applier.apply({command(1, 1, "x")});
  settle();
  CHECK(state_machine.events() == (Events{"applied x"}));
  LONGS_EQUAL(2, decided.size());
  LONGS_EQUAL(6, decided[0].first);
  CHECK(decided[0].second.status().code() == Code::kBusy);
  LONGS_EQUAL(5, decided[1].first);
  LONGS_EQUAL(1, *decided[1].second);
}

TEST(Applier, a_snapshot_leaves_the_outcome_of_what_it_covers_unknown) {
  Checkpoint state{{10, 2}, {"a", "b"}};
  Result<std::unique_ptr<SnapshotSink>> sink = state_machine.begin_install(state.last, 0);
  WORKS((*sink)->write(0, encode(state)));
  applier.appended({1, 1}, {7, 0});
  Status installed(Code::kUnknown, "never called");
  applier.install(std::move(*sink), state.last, [&](const Status& status) { installed = status; });
  applier.apply({command(11, 2, "c")});
  settle();
  WORKS(installed);
  CHECK(state_machine.events() == (Events{"installed", "dropped 7", "applied c"}));
  CHECK(state_machine.drop_reason(7).code() == Code::kUnknown);
  LONGS_EQUAL(11, shared.applied.load());
}

TEST(Applier, a_gap_is_refused_before_it_is_applied) {
  applier.apply({command(1, 1, "x"), command(3, 1, "z")});
  applier.apply({command(2, 1, "y")});
  settle();
  CHECK(state_machine.events() == (Events{"applied x"}));
  // The applier finds the gap itself, before the state machine sees the entry.
  FAILS_WITH(Code::kCorrupt, "cannot apply entry 3 after entry 1", failure);
}

TEST(Applier, the_entry_of_another_leader_is_not_applied_before_leadership_is_lost) {
  applier.change_leadership(gained(1, 1));
  applier.allow_writes(1);
  applier.apply({noop(1, 1), command(2, 2, "theirs")});
  applier.dropped({8, 0}, {Code::kBusy, "late"});
  settle();
  CHECK(state_machine.events() == (Events{"gained 1"}));
  FAILS_WITH(Code::kPoisoned, "internal check failed", failure);
  CHECK(Checks::take_process_failure() != nullptr);
}

TEST(Applier, nothing_is_applied_or_answered_after_the_poison) {
  applier.close();
  CHECK(applier.wait_ended(timeout()));
  Checkpoint empty;
  FakeStateMachine other(empty);
  SharedNodeState fresh;
  Applier second(std::make_unique<ThreadExecutor>(), other, fresh,
                 {[] {}, [](const Status&) {}, [](uint64_t, const Result<Index>&) {}});
  second.begin(nullptr, 0);
  second.apply({command(1, 1, "x")});
  second.appended({2, 1}, {7, 0});
  second.poison({Code::kPoisoned, "broken"});
  second.dropped({8, 0}, {Code::kBusy, "late"});
  WORKS(second.start());
  second.close();
  CHECK(second.wait_ended(timeout()));
  CHECK(other.events() == (Events{"poisoned"}));
}

TEST(Applier, an_exception_wakes_the_waiters_of_the_state_machine_and_tells_the_node) {
  state_machine.fail_by_exception();
  applier.appended({1, 1}, {7, 0});
  applier.apply({command(1, 1, "x")});
  settle();
  CHECK(state_machine.events() == (Events{"poisoned"}));
  CHECK(failure.code() == Code::kIo);
}
