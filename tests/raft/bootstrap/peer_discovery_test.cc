// Discovery of members over loopback, and claims on the address of a new node.
#include "raft/bootstrap/peer_discovery.h"

#include "codec/base/net/socket_address.h"
#include "tests/raft/net/transport_fixture.h"
#include "tests/raft/node/member_fixture.h"
#include "tests/raft/node/null_delegate.h"

using namespace dqlite;
using namespace dqlite::raft;

namespace {

// A node of cluster {7, 1} that keeps the hellos that it gets.
class HelloKeeper final : public NullDelegate {
 public:
  HelloKeeper(net::Context& context, NodeId id) : transport(context, *this), id_(id) {
    const base::Address any = *base::parse_address("127.0.0.1:0");
    WORKS(transport.listen(any, base::resolve_blocking(any)->front(), address));
  }
  net::Hello make_hello(NodeId) override {
    return {.cluster_id = {7, 1},
            .node_id = id_,
            .instance = 1000 + id_,
            .address = address.text(),
            .failure_domain = "",
            .feature_level = kSupportedFeatureLevel};
  }
  Status judge_hello(const net::Hello& hello) override {
    hellos.push_back(hello);
    return verdict;
  }

  net::Transport transport;
  base::Address address;
  std::vector<net::Hello> hellos;
  Status verdict;

 private:
  const NodeId id_;
};

}  // namespace

TEST_GROUP_BASE(PeerDiscovery, net::fixtures::TransportFixture) {
  using Membership = PeerDiscovery::Membership;
  static constexpr int kTickMs = 50;
  NoMemory no_memory;
  JobQueue reader{std::make_unique<ManualExecutor>()};
  HandshakePolicy handshake{no_memory, reader};
  SharedNodeState shared;
  Membership membership = Membership::kNew;
  std::unique_ptr<HelloKeeper> own, other;
  std::unique_ptr<PeerDiscovery> discovery;

  void setup() override {
    TransportFixture::setup();
    own = std::make_unique<HelloKeeper>(*context, 1);
    other = std::make_unique<HelloKeeper>(*context, 2);
    handshake.set_identity({}, "here:1");
    discovery = std::make_unique<PeerDiscovery>(*context, own->transport, handshake, shared, kTickMs,
                                                [this] { return membership; });
  }
  void teardown() override {
    context->flush_all();  // a refusal that is not sent would keep its connection open
    discovery.reset();
    own.reset();
    other.reset();
    TransportFixture::teardown();
  }
  void become_member() {
    Identity identity = first_of_three();
    identity.cluster_id = {7, 1};
    handshake.set_identity(identity, "here:1");
    membership = Membership::kMember;
  }
  void claim() {
    net::Hello hello = other->make_hello(0);
    hello.expected_id = 3;
    discovery->hello_received(hello);
  }
  StatusCompletion check_unclaimed() {
    auto completion = std::make_shared<Completion<Status>>();
    discovery->check_unclaimed(false, completion);
    return completion;
  }
  static Status answer_of(const StatusCompletion& completion) {
    return completion->wait(Clock::now()).value_or(Status(Code::kTimeout, "no answer"));
  }
  void pass(int ms) {
    for (int i = 0; i < ms / kTickMs; i++) discovery->tick();
  }
};

TEST(PeerDiscovery, a_new_node_listens_for_claims_before_it_answers) {
  const StatusCompletion completion = check_unclaimed();
  pass(250);
  FAILS_WITH(Code::kTimeout, "no answer", answer_of(completion));
  claim();
  pass(50);
  FAILS_WITH(Code::kNotLeader, "has a member at here:1", answer_of(completion));
  STRCMP_CONTAINS("but this node is new", discovery->warning().c_str());
  pass(AddressClaims::kLastsMs);
  WORKS(answer_of(check_unclaimed()));
  CHECK(discovery->warning().empty());
}

TEST(PeerDiscovery, a_claim_is_only_a_warning_for_a_member_and_nothing_while_joining) {
  claim();
  membership = Membership::kNone;
  WORKS(answer_of(check_unclaimed()));
  CHECK(discovery->warning().empty());
  membership = Membership::kMember;
  WORKS(answer_of(check_unclaimed()));
  STRCMP_CONTAINS("belongs to another cluster", discovery->warning().c_str());
}

TEST(PeerDiscovery, stopping_answers_the_waiters) {
  const StatusCompletion completion = check_unclaimed();
  discovery->stop({Code::kPoisoned, "stopped"});
  FAILS_WITH(Code::kPoisoned, "stopped", answer_of(completion));
}

TEST(PeerDiscovery, a_member_without_a_leader_links_to_the_member_that_it_finds) {
  become_member();
  discovery->set_addresses({other->address});
  discovery->tick();
  CHECK(eventually([&] { return own->transport.address_of(2) == other->address.text(); }, {}));
  CHECK(other->hellos.front().node_id == 0 && other->hellos.front().cluster_id.is_set());
}

TEST(PeerDiscovery, a_refusal_is_a_warning_until_there_is_a_leader) {
  become_member();
  other->verdict = {Code::kRefused, "another cluster"};
  discovery->set_addresses({other->address});
  discovery->tick();
  CHECK(eventually([&] { return !shared.warning().empty(); }, {}));
  STRCMP_CONTAINS("searching for the other members", shared.warning().c_str());
  shared.leader.store(2);
  discovery->tick();
  CHECK(shared.warning().empty());
}

TEST(PeerDiscovery, a_member_names_the_lost_member_in_a_hello_to_its_address) {
  become_member();
  other->verdict = {Code::kNoQuorum, "this node is new"};
  own->transport.set_peer(2, other->address);
  own->transport.wake(2);
  CHECK(eventually([&] { return !own->transport.lost_peers().empty(); }, {}));
  other->hellos.clear();
  discovery->tick();
  CHECK(eventually([&] { return !other->hellos.empty(); }, {}));
  CHECK(other->hellos.front().node_id == 0 && other->hellos.front().expected_id == 2);
}
