// Transports with keys: among each other, beside those without, and with unauthenticated peers.
#include <CppUTest/TestHarness.h>

#include <algorithm>
#include <cstdlib>
#include <list>

#include "codec/base/log/log_queue.h"
#include "codec/base/net/socket_address.h"
#include "codec/client_response.h"
#include "tests/raft/net/transport_fixture.h"
#include "tests/raft/tls/key_folder.h"

using namespace dqlite;
using namespace dqlite::raft;
using namespace dqlite::raft::net;
using namespace dqlite::raft::net::fixtures;

TEST_GROUP_BASE(TransportTls, TransportFixture) {
  tls::fixtures::KeyFolder keys;
  std::string key;
  std::list<Context> contexts;  // one for each end
  std::list<End> ends;

  void setup() override {
    TransportFixture::setup();
    key = keys.make_key("key");
  }
  void teardown() override {
    ends.clear();
    TransportFixture::teardown();
    (void)base::take_log();
  }

  // `name`: of its key; empty for none.
  End& add(const std::string& name, bool allows_plaintext = false) {
    Context& own = contexts.emplace_back();
    own.loop = &loop;
    own.security = {name.empty() ? nullptr : keys.open(name), allows_plaintext};
    return ends.emplace_back(own, ends.size() + 1, 7);
  }
  void iterate() {
    for (Context& each : contexts) each.flush_all();
    uv_run(&loop, UV_RUN_NOWAIT);
  }
  bool comes(const std::function<bool()>& condition, bool ticks = true) {
    std::vector<Transport*> transports;
    for (End& each : ends) transports.push_back(&each.transport);
    return eventually([&] { return iterate(), condition(); }, ticks ? transports : std::vector<Transport*>());
  }
  // Sends a message until one arrives.
  void check_reaches(End & from, End & to) {
    from.know(to);
    to.messages.clear();
    CHECK(comes([&] { return from.send_to(to, SnapshotAck{}), !to.messages.empty(); }));
  }
  std::string refusal(End & from, End & to) {
    from.know(to);
    const NodeId id = to.make_hello(0).node_id;
    CHECK(comes([&] { return from.send_to(to, SnapshotAck{}), !from.transport.link_refusal(id); }));
    CHECK(to.messages.empty());
    return from.transport.link_refusal(id).message();
  }
  Bytes client_hello() const {
    return tls::fixtures::ChannelEnd(keys.open("key"), tls::SecureChannel::Side::kConnector, {}).output();
  }
  static size_t count_closed(std::list<UnauthenticatedPeer> & outsiders) {
    return static_cast<size_t>(
        std::ranges::count_if(outsiders, [](UnauthenticatedPeer& each) { return each.is_closed(); }));
  }
  // Lets the loop take each unauthenticated peer in, since the listener's queue is short.
  void add_unauthenticated_peers(std::list<UnauthenticatedPeer> & outsiders, const End& at,
                                 const std::string& from, int count) {
    for (int i = 0; i < count; i++) {
      outsiders.emplace_back(at.address, from);
      iterate();
    }
  }
};

TEST(TransportTls, K1_nodes_with_one_key_meet_and_know_it_of_each_other) {
  End &a = add("key"), &b = add("key");
  check_reaches(a, b);
  check_reaches(b, a);
  CHECK_EQUAL(key, a.transport.key_of(2));
  CHECK_EQUAL(key, b.transport.key_of(1));
}

TEST(TransportTls, K1_K14_another_key_is_a_problem_here_and_a_line_in_the_log_there) {
  const std::string other = keys.make_key("other");
  End &a = add("key"), &b = add("other");
  CHECK_EQUAL(b.address.text() + " has the key " + other + ", but this node has " + key +
                  "; all nodes must use the same key file (from tls= in the URI)",
              refusal(a, b));
  CHECK(comes([&] { return a.send_to(b, SnapshotAck{}), a.lost >= 3; }));
  CHECK(base::take_log() ==
        std::vector<std::string>{"127.0.0.1 does not accept the key " + other + " of this node"});
}

TEST(TransportTls, K8_nodes_at_ip_addresses_need_dns_names_alone) {
  keys.make_authority("ca");
  keys.make_folder("one", {.names = "DNS:db1.invalid,DNS:orders.invalid"}, "ca");
  keys.make_folder("two", {.names = "DNS:orders.invalid"}, "ca");
  End &a = add("one"), &b = add("two");
  check_reaches(a, b);
  CHECK_EQUAL(keys.open("two")->current()->fingerprint(), a.transport.key_of(2));
}

TEST(TransportTls, K14_K24_nodes_with_and_without_a_key_tell_each_other_what_to_do) {
  End &with = add("key"), &without = add("");
  CHECK_EQUAL(
      without.address.text() +
          " does not use TLS; open that node with the same key in tls=, or open this node with plaintext=1 or tls=off",
      refusal(with, without));
  CHECK_EQUAL(
      with.address.text() +
          ": TLS required: this cluster is encrypted; open the node with tls= set to the same key file as the other members",
      refusal(without, with));
}

TEST(TransportTls, K14_K24_who_closes_or_answers_in_plain_text_gets_nothing_in_plain_text) {
  End& a = add("key");
  Bytes answer;
  std::vector<Bytes> heard;
  std::list<int> sockets;
  Listener listener(*context, [&](int socket) { sockets.push_back(socket); });
  base::Address at;
  CHECK(listener.open({"127.0.0.1", 0}, base::resolve_blocking({"127.0.0.1", 0})->front(), at).is_ok());
  a.transport.set_peer(2, at);
  const auto hear = [&](size_t count) {
    a.transport.wake(2);
    std::erase_if(sockets, [&](int socket) {
      Bytes bytes(4096);
      const ssize_t size = ::recv(socket, bytes.data(), bytes.size(), 0);
      if (size <= 0) return false;
      heard.push_back(bytes);
      if (!answer.empty()) ::send(socket, answer.data(), answer.size(), MSG_NOSIGNAL);
      return ::close(socket) == 0;
    });
    return heard.size() >= count;
  };
  CHECK(comes([&] { return hear(3); }));
  CHECK_EQUAL(
      at.text() +
          " closed the connection during the TLS handshake: it is down, or its version does not support tls=",
      a.transport.link_refusal(2).message());
  answer = encode(HelloAck{});
  CHECK(comes([&] { return hear(6); }));
  for (const Bytes& first : heard) CHECK(first.front() == tls::kHandshakeRecord);
  for (const int socket : sockets) ::close(socket);
}

TEST(TransportTls, K13_plaintext_lets_a_node_meet_both_kinds) {
  End &between = add("key", true), &without = add(""), &with = add("key");
  for (End* other : {&without, &with}) {
    check_reaches(between, *other);
    check_reaches(*other, between);
  }
  CHECK_EQUAL(std::string(""), between.transport.key_of(2));
  CHECK_EQUAL(key, between.transport.key_of(3));
  keys.make_key("other");
  STRCMP_CONTAINS("has the key", refusal(between, add("other", true)).c_str());
}

TEST(TransportTls, K13_a_link_may_end_at_any_step_of_its_way_to_plain_text) {
  End &a = add("key", true), &b = add("");
  for (int iterations = 0; b.messages.empty(); iterations++) {
    a.know(b);
    a.send_to(b, SnapshotAck{});
    for (int i = 0; i < iterations; i++) iterate();
    a.transport.keep_peers({});
  }
}

TEST(TransportTls, K9_K14_a_clients_key_cannot_say_hello_as_a_node) {
  keys.make_client_key("client", "key", tls::Rights::kClient);
  End &client = add("client"), &node = add("key");
  CHECK_EQUAL(node.address.text() + ": 127.0.0.1 presented a client key, but a node requires the cluster key",
              refusal(client, node));
}

TEST(TransportTls, K30_K14_a_client_without_tls_is_told_and_is_not_handed_over) {
  End& node = add("key");
  node.client = -1;
  UnauthenticatedPeer client(node.address);
  client.send({1, 0, 0, 0, 0, 0, 0, 0});
  CHECK(comes([&] { return client.is_closed(); }));
  const auto failure = codec::decode_failure(ByteView(client.received).subspan(codec::kMessageHeaderSize));
  CHECK_EQUAL(23, failure->code);
  CHECK_EQUAL(
      std::string(
          "TLS required: this cluster is encrypted; create a client key with dqlite_client_key() and connect with TLS"),
      failure->message);
  CHECK_EQUAL(-1, node.client);
}

TEST(TransportTls, K12_links_are_renewed_with_a_new_key_and_end_with_the_old_one) {
  keys.write("own", keys.read("key"));
  End &a = add("own"), &b = add("key");
  check_reaches(a, b);
  const auto replace = [&](const std::string& content) {
    keys.write("own", content);
    for (int i = 0; i < 2; i++) contexts.front().security.keyring->check_files();
  };
  const std::string newest = keys.make_key("new");
  replace(keys.read("new") + keys.read("key"));
  CHECK(comes([&] { return b.transport.key_of(1) == newest; }));
  check_reaches(a, b);
  replace(keys.read("new"));
  CHECK(comes([&] { return !a.transport.link_refusal(2); }));
}

TEST(TransportTls, K27_frames_of_every_size_arrive_in_order_with_little_encrypted_ahead) {
  End &a = add("key"), &b = add("key");
  check_reaches(a, b);
  const size_t largest = std::getenv("DQLITE_LONG") != nullptr ? 300 << 20 : 30 << 20;
  std::vector<size_t> sizes{1, 16383, 16384, 16385, 1 << 20, 5, 4095, 4096};
  for (size_t size = 0; size < 300; size++) sizes.push_back(size * 7);
  for (const size_t size : sizes) CHECK(a.transport.send_forward(2, {size, Bytes(size, 7)}));
  CHECK(comes([&] { return a.replies.size() == sizes.size(); }));
  for (size_t i = 0; i < sizes.size(); i++)
    CHECK(a.replies[i].request_id == sizes[i] && a.replies[i].index == sizes[i]);
  CHECK(a.transport.send_forward(2, {1, Bytes(largest, 7)}));
  size_t most_ahead = 0;
  const auto measure = [](uv_handle_t* handle, void* most) {
    if (handle->type != UV_TCP) return;
    const size_t queued = uv_stream_get_write_queue_size(reinterpret_cast<uv_stream_t*>(handle));
    *static_cast<size_t*>(most) = std::max(*static_cast<size_t*>(most), queued);
  };
  CHECK(comes([&] { return uv_walk(&loop, measure, &most_ahead), a.replies.size() > sizes.size(); }, false));
  CHECK(a.replies.back().index == largest && most_ahead <= 1 << 20);
}

TEST(TransportTls, K17_unauthenticated_peers_who_say_too_little_are_gone_after_three_seconds) {
  End &a = add("key"), &b = add("key");
  std::list<UnauthenticatedPeer> outsiders;
  add_unauthenticated_peers(outsiders, b, "127.0.0.2", 3);
  Bytes half = client_hello();
  half.resize(half.size() / 2);
  outsiders.front().send(half);
  outsiders.back().send({tls::kHandshakeRecord});
  a.know(b);
  a.send_to(b, SnapshotAck{});
  CHECK(comes([&] { return b.messages.size() == 1; }));  // a slow handshake continues with the next tick
  outsiders.back().send({3});
  iterate();
  CHECK_EQUAL(0, count_closed(outsiders));
  tick_after(b.transport, UnauthenticatedLimits::kTimeoutMs);
  CHECK(comes([&] { return count_closed(outsiders) == 3; }, false));
  CHECK_EQUAL(0, a.lost);
}

TEST(TransportTls, K18_unauthenticated_peers_push_out_each_other_and_no_member) {
  End& node = add("key");
  node.transport.set_peer(2, {"127.0.0.3", 1});
  std::list<UnauthenticatedPeer> member, oldest, newest;
  add_unauthenticated_peers(member, node, "127.0.0.3", 1);
  add_unauthenticated_peers(oldest, node, "127.0.0.2", 72);
  add_unauthenticated_peers(newest, node, "127.0.0.2", 128);
  CHECK(comes([&] { return count_closed(oldest) == 72; }, false));
  CHECK_EQUAL(0, count_closed(newest) + count_closed(member));
}

TEST(TransportTls, K19_unauthenticated_peers_have_a_share_of_each_tick_and_members_another) {
  End &a = add("key"), &b = add("key");
  b.know(a);
  std::list<UnauthenticatedPeer> outsiders;
  add_unauthenticated_peers(outsiders, b, "127.0.0.2", 128);
  const Bytes hello = client_hello();
  for (UnauthenticatedPeer& each : outsiders) each.send(hello);
  const auto answered = [&] {
    return std::ranges::count_if(
        outsiders, [](UnauthenticatedPeer& each) { return each.is_closed() || !each.received.empty(); });
  };
  UnauthenticatedPeer member(b.address);
  member.send(hello);
  CHECK(comes([&] { return member.is_closed() || !member.received.empty(); }, false));
  CHECK(answered() < 128);  // no processor signs 128 times in 5 ms
  CHECK(comes([&] { return answered() == 128; }));
}

TEST(TransportTls, K20_an_unauthenticated_peer_is_read_up_to_a_limit) {
  End& node = add("key");
  UnauthenticatedPeer outsider(node.address);
  // Records of 16 KB, whose first one announces a ClientHello of 100 KB.
  Bytes record{tls::kHandshakeRecord, 3, 1, 0x40, 0, 1, 1, 0x90, 0};
  record.resize(5 + 0x4000);
  for (int i = 0; i < 4; i++) outsider.send(record);
  const uint64_t began_ms = uv_now(&loop);
  CHECK(comes(
      [&] {
        loop.time = began_ms;  // so that its three seconds never end
        node.transport.tick();
        return outsider.is_closed();
      },
      false));
}
