// A running member decides whether it may leave its cluster, and then leaves it step by step [C2].
#include "raft/node/forced_recovery.h"

#include "tests/raft/node/member_fixture.h"

using namespace dqlite;
using namespace dqlite::raft;

TEST_GROUP_BASE(ForcedRecovery, MemberFixture) {
  TemporaryDirectory directory;
  FaultDisk identity_disk;
  std::unique_ptr<IdentityFile> identity;
  std::unique_ptr<ForcedRecovery> recovery;
  std::optional<Identity> decided;
  bool is_finished = false;

  void setup() override {
    MemberFixture::setup();
    identity = open_identity(identity_disk, directory.path());
    recovery = std::make_unique<ForcedRecovery>(
        *member, *identity, shared, loop, reader,
        ForcedRecovery::Events{[this](const Identity& saved) { decided = saved; },
                               [this] { is_finished = true; },
                               [this](const Status& reason) { shared.end(NodeState::kPoisoned, reason); }});
  }
  void receive_first_entry() {
    member->step({2, 1, 5, AppendRequest{{0, 0}, 0, 0, {{1, 5, EntryKind::kNoop, nullptr}}}});
    settle();
  }
  NewClusterCompletion begin(bool force) {
    auto completion = std::make_shared<Completion<Result<NewClusterAnswer>>>();
    recovery->begin(force, "", completion);
    return completion;
  }
  // Begins a recovery, and lets time pass until the quorum probe is over.
  NewClusterCompletion probe(bool force) {
    NewClusterCompletion completion = begin(force);
    for (int i = 0; i < 4 * options.election_ticks; i++) member->tick();
    return completion;
  }
  void run_reader() {
    while (reader_executor->run() || loop.run()) continue;
  }
  static Result<NewClusterAnswer> answer_of(const NewClusterCompletion& completion) {
    return completion->wait(Clock::now()).value_or(Status(Code::kTimeout, "no answer"));
  }
};

TEST(ForcedRecovery, C2_the_member_leaves_after_the_decision_is_saved_and_finishes_after_the_commit) {
  receive_first_entry();
  const NewClusterCompletion completion = probe(true);
  CHECK(recovery->is_leaving() && !decided);
  FAILS_WITH(Code::kTimeout, "no answer", answer_of(completion).status());
  FAILS_WITH(Code::kBusy, "wait for it to finish", answer_of(begin(true)).status());

  run_reader();
  WORKS(answer_of(completion).status());
  CHECK(answer_of(completion)->leads && !recovery->is_leaving());
  CHECK(decided && decided->cluster_id == identity->identity().cluster_id);
  recovery->maybe_finish();
  run_reader();
  CHECK(!is_finished && identity->identity().forces_new_cluster);

  for (int i = 0; i < 4 * options.election_ticks && member->commit_index() < 2; i++) {
    member->tick();
    settle();
  }
  recovery->maybe_finish();
  run_reader();
  CHECK(is_finished && !identity->identity().forces_new_cluster);
}

TEST(ForcedRecovery, without_force_nothing_changes) {
  receive_first_entry();
  const Result<NewClusterAnswer> answer = answer_of(probe(false));
  WORKS(answer.status());
  run_reader();
  CHECK(!answer->leads && !recovery->is_leaving() && !identity->identity().forces_new_cluster);
}

TEST(ForcedRecovery, it_is_refused_while_a_majority_answers) {
  receive_first_entry();
  network.answering = {3};
  FAILS_WITH(Code::kRefused, "a majority of the voters is reachable", answer_of(probe(true)).status());
  CHECK_FALSE(recovery->is_leaving());
}

TEST(ForcedRecovery, it_is_refused_for_a_member_without_state) {
  FAILS_WITH(Code::kRefused, "has not received its cluster's data", answer_of(probe(true)).status());
}

TEST(ForcedRecovery, a_node_that_stops_during_the_decision_leaves_its_core_alone) {
  receive_first_entry();
  const NewClusterCompletion completion = probe(true);
  shared.end(NodeState::kStopped, {Code::kPoisoned, "stopped"});
  run_reader();
  FAILS_WITH(Code::kPoisoned, "stopped", answer_of(completion).status());
  CHECK(!decided && member->core().configuration().members.size() == 3);
}
