// A new node founds or joins a cluster. Its reader runs only when the test says so.
#include "raft/bootstrap/joiner.h"

#include "codec/base/net/socket_address.h"
#include "raft/recovery/first_state.h"
#include "tests/raft/net/transport_fixture.h"
#include "tests/raft/node/member_fixture.h"
#include "tests/raft/node/null_delegate.h"

using namespace dqlite;
using namespace dqlite::raft;

namespace {

// A node on loopback that gives one answer to every request to join.
class JoinTarget final : public NullDelegate {
 public:
  explicit JoinTarget(net::Context& context) : transport(context, *this) {
    const base::Address any = *base::parse_address("127.0.0.1:0");
    WORKS(transport.listen(any, base::resolve_blocking(any)->front(), address));
  }
  void handle_request(net::ConnectionId from, net::Request) override { transport.reply(from, answer); }

  net::Transport transport;
  base::Address address;
  net::JoinReply answer;
};

struct GivenFirstState : FirstState {
  Result<Index> poll() override { return answer; }
  Status prepare(const ClusterId&) override { return note("prepare"); }
  Status install() override { return note("install"); }
  Status note(const std::string& step) {
    steps += step + (file->identity().node_id == 0 ? " as a new node; " : " as a member; ");
    return Status::ok();
  }

  IdentityFile* file = nullptr;
  Result<Index> answer = Status(Code::kBusy, "not yet");
  std::string steps;
};

}  // namespace

TEST_GROUP_BASE(Joiner, net::fixtures::TransportFixture) {
  TemporaryDirectory directory;
  FaultDisk disk;
  NodeOptions options;
  std::unique_ptr<IdentityFile> file;
  Checkpoint checkpoint;
  FakeStateMachine state_machine{checkpoint};
  SharedNodeState shared;
  ManualEventLoop jobs;
  KeepingNetwork network;
  ManualExecutor* reader_executor = new ManualExecutor;
  JobQueue reader{std::unique_ptr<SerialExecutor>(reader_executor)};
  NoMemory no_memory;
  HandshakePolicy handshake{no_memory, reader};
  std::unique_ptr<JoinTarget> target;
  std::unique_ptr<Joiner> joiner;
  std::optional<Identity> member;
  Status poisoned;

  void setup() override {
    TransportFixture::setup();
    options.directory = directory.path();
    options.segment_bytes = 64 << 10;
    options.spare_segments = 0;
    file = open_identity(disk, directory.path());
    handshake.set_identity(file->identity(), "127.0.0.1:1");
    WORKS(reader.start("reader", [](const Status&) {}));
    target = std::make_unique<JoinTarget>(*context);
    joiner = std::make_unique<Joiner>(
        Joiner::Parts{options, disk, *file, state_machine, shared, jobs, reader, *context, network,
                      handshake},
        Joiner::Events{[this](const MemberFiles& files, const base::Addresses&) { member = files.identity; },
                       [](const StatusCompletion& waiter) { waiter->complete(Status::ok()); }, [] {},
                       [this](const Status& reason) { poisoned = reason; }});
  }
  void teardown() override {
    joiner.reset();
    target.reset();
    TransportFixture::teardown();
    WORKS(poisoned);
  }
  void run_reader() {
    while (reader_executor->run() || jobs.run()) continue;
  }
  StatusCompletion bootstrap() {
    auto completion = std::make_shared<Completion<Status>>();
    joiner->bootstrap(false, completion);
    return completion;
  }
  IndexCompletion join(const base::Addresses& targets) {
    auto completion = std::make_shared<Completion<Result<Index>>>();
    joiner->join(targets, completion);
    return completion;
  }
  template <typename T>
  static T answer_of(const std::shared_ptr<Completion<T>>& completion) {
    return completion->wait(Clock::now()).value_or(Status(Code::kTimeout, "no answer"));
  }
  Result<Index> run_until_answered(const IndexCompletion& completion) {
    const auto is_answered = [&] {
      joiner->tick();
      run_reader();
      return completion->wait(Clock::now()).has_value();
    };
    CHECK(eventually(is_answered, {}));
    return answer_of(completion);
  }
};

TEST(Joiner, concurrent_callers_found_one_cluster_and_a_join_is_refused_meanwhile) {
  const StatusCompletion first = bootstrap();
  const StatusCompletion second = bootstrap();
  FAILS_WITH(Code::kRefused, "creating its own cluster", answer_of(join({target->address})).status());
  CHECK(!joiner->is_new() && !member);
  run_reader();
  WORKS(answer_of(first));
  WORKS(answer_of(second));
  CHECK(member && member->node_id != 0 && member->cluster_id == file->identity().cluster_id);
}

TEST(Joiner, founding_is_refused_while_the_target_is_saved) {
  join({target->address});
  FAILS_WITH(Code::kRefused, "has started to join", answer_of(bootstrap()));

  run_reader();
  CHECK(shared.node_state.load() == NodeState::kJoining);
}

TEST(Joiner, a_founding_that_fails_at_its_first_step_leaves_the_node_new) {
  const StatusCompletion completion = bootstrap();
  disk.fail_call(1, Code::kFull);
  run_reader();
  FAILS_WITH(Code::kFull, "creating a cluster", answer_of(completion));
  CHECK(joiner->is_new() && !member);
}

TEST(Joiner, an_accepted_node_becomes_a_member_and_links_to_the_leader) {
  target->answer = {net::JoinCode::kMember, "", 4, {7, 7}, 2, 9, ""};
  const IndexCompletion completion = join({target->address});
  run_reader();
  FAILS_WITH(Code::kRefused, "cannot create a cluster", answer_of(bootstrap()));
  const Result<Index> commit = run_until_answered(completion);
  WORKS(commit.status());
  LONGS_EQUAL(9, *commit);
  CHECK(member && member->node_id == 4);
  CHECK(network.address_of(2) == target->address.text());
}

TEST(Joiner, B7_the_target_is_durable_before_the_node_shows_that_it_joins) {
  join({target->address});
  CHECK(shared.node_state.load() == NodeState::kNew);
  run_reader();
  CHECK(shared.node_state.load() == NodeState::kJoining);
  CHECK(file->identity().join_target == target->address.text());
  FAILS_WITH(Code::kNoQuorum, target->address.text().c_str(), joiner->refusal());
}

TEST(Joiner, a_refused_node_is_new_again) {
  target->answer.message = "no room";
  FAILS_WITH(Code::kRefused, "no room", run_until_answered(join({target->address})).status());
  CHECK(joiner->is_new() && file->identity().join_target.empty());
  CHECK(shared.node_state.load() == NodeState::kNew);
}

TEST(Joiner, B7_a_refused_node_keeps_joining_if_an_earlier_process_may_have_been_accepted) {
  target->answer.message = "no room";
  joiner->resume_join({target->address}, {});
  FAILS_WITH(Code::kRefused, "no room", run_until_answered(join({target->address})).status());
  CHECK(joiner->is_joining());
}

TEST(Joiner, a_founder_waits_for_its_first_state_and_installs_it_as_a_member) {
  GivenFirstState first_state;
  first_state.file = file.get();
  options.first_state = &first_state;
  const StatusCompletion refused = bootstrap();
  first_state.answer = Status(Code::kRefused, "not this one");
  joiner->tick();
  FAILS_WITH(Code::kRefused, "not this one", answer_of(refused));
  CHECK(joiner->is_new());

  first_state.answer = Status(Code::kBusy, "not yet");
  const StatusCompletion completion = bootstrap();
  joiner->tick();
  run_reader();
  CHECK(!member);
  first_state.answer = Index{4};
  joiner->tick();
  joiner->tick();
  run_reader();
  WORKS(answer_of(completion));
  STRCMP_EQUAL("prepare as a new node; install as a member; ", first_state.steps.c_str());
}

TEST(Joiner, a_node_without_a_list_promises_nothing) {
  std::optional<net::FoundingCode> code;
  joiner->answer_founding({net::FoundingWish::kPromise, 5, "a:1", "a:1,b:1"},
                          [&](const net::FoundingReply& reply) { code = reply.code; });
  CHECK(code == net::FoundingCode::kOtherList);
}

TEST(Joiner, stopping_answers_the_waiters_and_ignores_later_results) {
  const StatusCompletion completion = bootstrap();
  joiner->stop({Code::kPoisoned, "stopped"});
  run_reader();
  FAILS_WITH(Code::kPoisoned, "stopped", answer_of(completion));
  CHECK(!member);
}
