// The leader answers a node that asks to join, over loopback.
#include "raft/membership/join_handler.h"

#include "codec/base/net/socket_address.h"
#include "raft/net/exchange.h"
#include "raft/net/peer_version.h"
#include "raft/net/transport.h"
#include "tests/raft/node/null_delegate.h"
#include "tests/raft/node/test_node.h"

using namespace dqlite;
using namespace dqlite::raft;

namespace {

constexpr NodeId kHandler = 1;
constexpr NodeId kOther = 2;

// Passes all join requests on to the handler.
class JoinDelegate final : public NullDelegate {
 public:
  void handle_request(net::ConnectionId from, net::Request request) override {
    handler->handle(from, std::get<net::JoinRequest>(request));
    asked++;
  }
  net::Hello make_hello(NodeId) override {
    net::Hello hello;
    hello.peer_record.emplace();  // the release is sent only after it
    hello.release = release;
    return hello;
  }

  std::string release = net::kOldestPeerRelease;
  JoinHandler* handler = nullptr;
  int asked = 0;
};

Recovered of_two_voters() {
  Recovered recovered;
  recovered.hard_state.term = 1;
  recovered.start.last = {10, 1};
  recovered.start.configuration.members = {{kHandler, 11, "here:1", MemberRole::kVoter, false},
                                           {kOther, 22, "there:2", MemberRole::kVoter, false}};
  recovered.start.configuration_index = 1;
  recovered.last_index = recovered.commit = 10;
  return recovered;
}

CoreOptions options_of_handler() {
  CoreOptions options;
  options.self = kHandler;
  return options;
}

}  // namespace

TEST_GROUP(JoinHandler) {
  uv_loop_t loop;
  net::Context context;
  JoinDelegate delegate;
  base::Address address;
  std::unique_ptr<net::Transport> transport;
  Core core{options_of_handler(), of_two_voters()};
  std::unique_ptr<JoinHandler> handler;
  std::unique_ptr<net::JoinExchange> exchange;
  std::optional<Result<net::JoinReply>> answer;

  void setup() override {
    uv_loop_init(&loop);
    context.loop = &loop;
    transport = std::make_unique<net::Transport>(context, delegate);
    const base::Address any = *base::parse_address("127.0.0.1:0");
    WORKS(transport->listen(any, base::resolve_blocking(any)->front(), address));
    handler = std::make_unique<JoinHandler>(core, *transport, ClusterId{7, 7});
    delegate.handler = handler.get();
  }
  void teardown() override {
    exchange.reset();
    transport.reset();
    uv_run(&loop, UV_RUN_DEFAULT);
    LONGS_EQUAL(0, uv_loop_close(&loop));
  }

  bool run_until(const std::function<bool()>& condition) {
    return eventually([&] {
      context.flush_all();
      uv_run(&loop, UV_RUN_NOWAIT);
      return condition();
    });
  }
  // Answers each message as the other voter would if it agreed.
  void agree_to(const Message& message) {
    if (const auto* request = std::get_if<VoteRequest>(&message.body)) {
      core.step({kOther, kHandler, message.term, VoteResponse{request->pre_vote, true}});
    }
    if (const auto* request = std::get_if<AppendRequest>(&message.body)) {
      const Index match = request->previous.index + request->entries.size();
      core.step({kOther, kHandler, message.term, AppendResponse{.match = match, .last = match}});
    }
  }
  void take_with_agreement() {
    for (Output output = core.take(); !output.empty(); output = core.take()) {
      for (const Persist& persist : output.persist) {
        core.persisted(persist.token);
        for (const Message& message : persist.after) agree_to(message);
      }
      for (const Message& message : output.send) agree_to(message);
    }
  }
  void lead() {
    for (int i = 0; i < 100 && (core.role() != Role::kLeader || core.commit_index() == 10); i++) {
      core.tick();
      take_with_agreement();
    }
    CHECK(core.role() == Role::kLeader);
  }
  void be_deposed() {
    core.step({kOther, kHandler, core.term() + 1, AppendRequest{}});
    LONGS_EQUAL(kOther, core.leader());
  }
  void ask() {
    const net::JoinRequest request{33, "joiner:3", address.text()};
    exchange =
        std::make_unique<net::JoinExchange>(context, address, 0, net::Hello{}, request, 10000,
                                            [this](const Result<net::JoinReply>& reply) { answer = reply; });
    CHECK(run_until([this] { return delegate.asked == 1 || answer; }));
  }
  net::JoinReply answered() {
    handler->answer_committed();
    CHECK(run_until([this] { return answer.has_value(); }));
    WORKS(answer->status());
    return **answer;
  }
};

TEST(JoinHandler, a_leader_before_the_previous_release_is_not_asked) {
  lead();
  delegate.release = "0.24.0";
  ask();
  const net::JoinReply reply = answered();
  CHECK(reply.code == net::JoinCode::kRefused);
  STRCMP_CONTAINS("runs version 0.24.0", reply.message.c_str());
  LONGS_EQUAL(0, delegate.asked);
}

TEST(JoinHandler, a_joiner_is_a_member_when_the_cluster_has_agreed) {
  lead();
  ask();
  take_with_agreement();
  const net::JoinReply reply = answered();
  CHECK(reply.code == net::JoinCode::kMember);
  LONGS_EQUAL(core.configuration().find_instance(33)->id, reply.node_id);
}

TEST(JoinHandler, a_member_that_does_not_lead_names_the_leader) {
  lead();
  be_deposed();
  ask();
  const net::JoinReply reply = answered();
  CHECK(reply.code == net::JoinCode::kRedirect);
  STRCMP_EQUAL("there:2", reply.redirect.c_str());
}

TEST(JoinHandler, a_member_names_a_leader_that_its_configuration_lacks) {
  transport->set_peer(12, *base::parse_address("127.0.0.1:12"));
  core.step({12, kHandler, core.term() + 1, AppendRequest{}});
  ask();
  const net::JoinReply reply = answered();
  CHECK(reply.code == net::JoinCode::kRedirect);
  STRCMP_EQUAL("127.0.0.1:12", reply.redirect.c_str());
}

// A redirect would say that nothing has been done for the node.
TEST(JoinHandler, a_leader_that_was_deposed_with_the_change_in_its_log_says_later) {
  lead();
  ask();
  CHECK(core.configuration().find_instance(33) != nullptr);
  be_deposed();
  CHECK(answered().code == net::JoinCode::kLater);
}
