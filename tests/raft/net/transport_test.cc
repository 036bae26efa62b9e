// Transports on one loop talk to each other, and to clients, over loopback.
#include "raft/net/transport.h"

#include <CppUTest/TestHarness.h>
#include <fcntl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <chrono>

#include "codec/base/net/socket_address.h"
#include "tests/raft/net/transport_fixture.h"

using namespace dqlite;
using namespace dqlite::raft;
using namespace dqlite::raft::net;
using namespace dqlite::raft::net::fixtures;

TEST_GROUP_BASE(Transport, TransportFixture){};

TEST(Transport, a_message_arrives) {
  End a(*context, 1, 7), b(*context, 2, 7);
  a.know(b);
  CHECK(a.send_to(b, SnapshotAck{5, 6, true, false}));
  CHECK(eventually([&] { return b.messages.size() == 1; }, {&a.transport, &b.transport}));
  LONGS_EQUAL(1, b.messages[0].from);
  LONGS_EQUAL(6, std::get<SnapshotAck>(b.messages[0].body).next_offset);
  LONGS_EQUAL(1, a.transport.messages_sent());
}

TEST(Transport, messages_keep_their_order) {
  End a(*context, 1, 7), b(*context, 2, 7);
  a.know(b);
  for (uint64_t i = 0; i < 1000; i++) CHECK(a.send_to(b, SnapshotAck{i, 0, false, false}));
  CHECK(eventually([&] { return b.messages.size() == 1000; }, {&a.transport, &b.transport}));
  for (uint64_t i = 0; i < 1000; i++) LONGS_EQUAL(i, std::get<SnapshotAck>(b.messages[i].body).stream);
}

TEST(Transport, a_message_to_nobody_we_know_is_dropped) {
  End a(*context, 1, 7), b(*context, 2, 7);
  CHECK(!a.send_to(b, TimeoutNow{}));
}

TEST(Transport, M12_another_cluster_is_refused_and_the_message_comes_back) {
  End a(*context, 1, 7), b(*context, 2, 8);
  a.know(b);
  a.send_to(b, TimeoutNow{});
  CHECK(eventually([&] { return a.lost > 0; }, {&a.transport, &b.transport}));
  STRCMP_CONTAINS("another cluster", a.transport.link_failure(2).message().c_str());
  STRCMP_CONTAINS(b.address.text().c_str(), a.transport.link_failure(2).message().c_str());
  LONGS_EQUAL(0, b.messages.size());
}

TEST(Transport, whoever_answers_must_be_the_member_that_was_meant) {
  End a(*context, 1, 7), b(*context, 2, 7), c(*context, 3, 7);
  a.transport.set_peer(3, b.address);
  a.send_to(c, TimeoutNow{});
  CHECK(eventually([&] { return a.lost > 0; }, {&a.transport, &b.transport}));
  STRCMP_CONTAINS("somebody else", a.transport.link_failure(3).message().c_str());
  STRCMP_CONTAINS("somebody else", a.transport.link_refusal(3).message().c_str());
  LONGS_EQUAL(0, b.messages.size());
  a.transport.set_peer(3, c.address);  // nothing bad is known about this address
  CHECK(a.transport.link_refusal(3).is_ok());
}

TEST(Transport, a_peer_that_cannot_be_reached_refuses_nothing) {
  End a(*context, 1, 7), b(*context, 2, 7);
  b.transport.close();
  a.know(b);
  a.send_to(b, TimeoutNow{});
  CHECK(eventually([&] { return a.lost > 0; }, {&a.transport}));
  CHECK(!a.transport.link_failure(2).is_ok());
  CHECK(a.transport.link_refusal(2).is_ok());
}

TEST(Transport, a_peer_that_is_lost_has_a_numeric_address) {
  End a(*context, 1, 7);
  auto b = std::make_unique<End>(*context, 2, 7);
  const base::Address number = b->address;
  a.transport.set_peer(2, {"localhost", number.port});
  const auto try_again = [&] { a.send_to(*b, TimeoutNow{}); };
  CHECK(eventually(
      [&] {
        if (b->messages.empty()) try_again();
        return !b->messages.empty();
      },
      {&a.transport, &b->transport}));
  CHECK(a.transport.lost_peers().empty());
  b->transport.close();
  CHECK(eventually([&] { return !a.transport.lost_peers().empty(); }, {&a.transport}));
  LONGS_EQUAL(2, a.transport.lost_peers().front().first);
  STRCMP_EQUAL(number.text().c_str(), a.transport.lost_peers().front().second.text().c_str());
  a.transport.set_peer(2, {"127.0.0.1", 1});  // the member was not dialled at this address yet
  CHECK(a.transport.lost_peers().empty());
}

TEST(Transport, a_message_in_anothers_name_is_dropped) {
  End a(*context, 1, 7), b(*context, 2, 7);
  a.know(b);
  a.transport.send(Message{9, 2, 1, TimeoutNow{}});
  a.send_to(b, TimeoutNow{});
  CHECK(eventually([&] { return !b.messages.empty(); }, {&a.transport, &b.transport}));
  LONGS_EQUAL(1, b.messages.size());
  LONGS_EQUAL(1, b.messages[0].from);
}

TEST(Transport, N7_a_peer_that_comes_back_is_found_again) {
  End a(*context, 1, 7);
  auto b = std::make_unique<End>(*context, 2, 7);
  a.know(*b);
  a.send_to(*b, TimeoutNow{});
  CHECK(eventually([&] { return b->messages.size() == 1; }, {&a.transport, &b->transport}));
  b.reset();
  CHECK(eventually([&] { return a.lost > 0; }, {&a.transport}));
  End again(*context, 2, 7);
  a.know(again);
  CHECK(eventually([&] { return a.send_to(again, TimeoutNow{}); }, {&a.transport, &again.transport}));
  CHECK(eventually([&] { return !again.messages.empty(); }, {&a.transport, &again.transport}));
}

TEST(Transport, B13_each_part_of_a_long_message_counts_as_contact_in_both_directions) {
  End a(*context, 1, 7), b(*context, 2, 7);
  a.know(b);
  b.know(a);
  a.send_to(b, TimeoutNow{});
  b.send_to(a, TimeoutNow{});
  CHECK(eventually([&] { return !a.messages.empty() && !b.messages.empty(); }, {&a.transport, &b.transport}));
  AppendRequest append;
  append.entries.push_back({1, 1, EntryKind::kCommand, std::make_shared<const Bytes>(20 << 20, uint8_t{7})});
  CHECK(a.send_to(b, append));
  CHECK(eventually([&] { return b.messages.size() == 2; }, {&a.transport, &b.transport}));
  CHECK(b.heard > 0);
  CHECK(eventually([&] { return a.heard > 0; }, {&a.transport, &b.transport}));
}

TEST(Transport, a_queue_that_is_full_drops_but_one_message_always_fits) {
  End a(*context, 1, 7), b(*context, 2, 7);
  a.know(b);
  AppendRequest append;
  append.entries.push_back({1, 1, EntryKind::kCommand, std::make_shared<const Bytes>(70 << 20, uint8_t{7})});
  CHECK(a.send_to(b, append));
  CHECK(!a.send_to(b, TimeoutNow{}));
  // Without ticks: a busy machine may take longer for this message than a silent peer is given.
  CHECK(eventually([&] { return b.messages.size() == 1; }, {}));
  CHECK(eventually([&] { return a.send_to(b, TimeoutNow{}); }, {}));
}

TEST(Transport, a_request_to_change_the_members_is_answered) {
  End a(*context, 1, 7), b(*context, 2, 7);
  a.know(b);
  const MemberRequest request{42, {MemberAction::kRemove, 9, "", MemberRole::kVoter}};
  CHECK_FALSE(a.transport.send_member_request(2, request));  // this call only opens the connection
  CHECK(
      eventually([&] { return a.transport.send_member_request(2, request); }, {&a.transport, &b.transport}));
  CHECK(eventually([&] { return a.member_replies.size() == 1; }, {&a.transport, &b.transport}));
  LONGS_EQUAL(42, a.member_replies[0].request_id);
  LONGS_EQUAL(9, a.member_replies[0].index);
  CHECK_FALSE(a.transport.send_member_request(3, MemberRequest{}));
}

TEST(Transport, an_inquiry_is_answered) {
  End a(*context, 1, 7), b(*context, 2, 7);
  a.know(b);
  const Inquiry inquiry{42, {1, 2, 3}};
  CHECK_FALSE(a.transport.send_inquiry(2, inquiry));  // this call only opens the connection
  CHECK(eventually([&] { return a.transport.send_inquiry(2, inquiry); }, {&a.transport, &b.transport}));
  CHECK(eventually([&] { return a.inquiry_replies.size() == 1; }, {&a.transport, &b.transport}));
  LONGS_EQUAL(42, a.inquiry_replies[0].id);
  CHECK(a.inquiry_replies[0].answer == inquiry.question);
  CHECK_FALSE(a.transport.send_inquiry(3, inquiry));
}

TEST(Transport, lock_call_is_answered) {
  End a(*context, 1, 7), b(*context, 2, 7);
  a.know(b);
  const LockCall call{42, {codec::LockRequest::Action::kRelease, "app"}};
  CHECK(eventually([&] { return a.transport.send_lock_call(2, call); }, {&a.transport, &b.transport}));
  CHECK(eventually([&] { return a.lock_replies.size() == 1; }, {&a.transport, &b.transport}));
  LONGS_EQUAL(42, a.lock_replies[0].id);
  STRCMP_EQUAL("app", a.lock_replies[0].locks.at(0).name.c_str());
}

TEST(Transport, M9_a_member_that_is_not_wanted_any_more_is_told_why) {
  End a(*context, 1, 7), b(*context, 2, 7);
  a.know(b);
  a.send_to(b, TimeoutNow{});
  CHECK(eventually([&] { return b.messages.size() == 1; }, {&a.transport, &b.transport}));
  b.transport.refuse_members([](const Hello&) { return Status::ok(); });
  b.transport.refuse_members([](const Hello& hello) {
    return hello.node_id == 1 ? Status(Code::kNotFound, "it was removed") : Status::ok();
  });
  CHECK(eventually([&] { return a.lost == 1; }, {&a.transport, &b.transport}));
  CHECK(a.transport.link_failure(2).code() == Code::kNotFound);
}

TEST(Transport, a_forwarded_command_is_answered) {
  End a(*context, 1, 7), b(*context, 2, 7);
  a.know(b);
  CHECK(a.transport.send_forward(2, ForwardRequest{42, Bytes(10, 1)}));
  CHECK(eventually([&] { return a.replies.size() == 1; }, {&a.transport, &b.transport}));
  LONGS_EQUAL(42, a.replies[0].request_id);
  LONGS_EQUAL(10, a.replies[0].index);
}

TEST(Transport, N5_garbage_costs_its_own_connection_and_nothing_else) {
  End a(*context, 1, 7), b(*context, 2, 7);
  b.know(a);
  b.send_to(a, TimeoutNow{});
  CHECK(eventually([&] { return a.messages.size() == 1; }, {&a.transport, &b.transport}));
  for (const Bytes& garbage : {Bytes(100, 'x'), Bytes{1, 0, 0, 0, 0, 0, 0, 0}, encode(ForwardRequest{1, {}}),
                               encode(JoinRequest{}), encode_empty(FrameType::kRaft)}) {
    UnauthenticatedPeer outsider(a.address);
    outsider.send(garbage);
    CHECK(eventually([&] { return outsider.is_closed(); }, {&a.transport, &b.transport}));
  }
  b.send_to(a, TimeoutNow{});
  CHECK(eventually([&] { return a.messages.size() == 2; }, {&a.transport, &b.transport}));
}

TEST(Transport, the_socket_of_a_client_that_is_no_node_can_be_taken_with_what_it_said) {
  End a(*context, 1, 7);
  a.client = -1;
  UnauthenticatedPeer client(a.address);
  client.send({1, 0, 0, 0});
  CHECK(eventually([&] { return a.client >= 0; }, {&a.transport}));
  CHECK(a.client_said == (Bytes{1, 0, 0, 0}));
  CHECK((fcntl(a.client, F_GETFD) & FD_CLOEXEC) != 0);
  a.transport.close();
  uv_run(&loop, UV_RUN_DEFAULT);  // libuv closes only its own descriptor
  CHECK_FALSE(client.is_closed());
  CHECK(write(a.client, "hello", 5) == 5);
  CHECK(eventually([&] { return client.is_closed() || client.received.size() == 5; }, {}));
  CHECK(client.received == (Bytes{'h', 'e', 'l', 'l', 'o'}));
  close(a.client);
}

TEST(Transport, N6_an_unauthenticated_peer_cannot_make_us_wait_for_a_long_message) {
  End a(*context, 1, 7);
  UnauthenticatedPeer outsider(a.address);
  Bytes frame = seal_frame(FrameType::kHello, Bytes(kFrameHeaderSize + kMaxUnauthenticatedBody + 1));
  frame.resize(kFrameHeaderSize);
  outsider.send(frame);
  CHECK(eventually([&] { return outsider.is_closed(); }, {&a.transport}));
}

TEST(Transport, a_node_without_a_cluster_may_only_ask_to_join) {
  End a(*context, 1, 7);
  Hello hello;
  hello.cluster_id = {7, 1};
  UnauthenticatedPeer asks(a.address);
  asks.send(encode(hello));
  asks.send(encode(JoinRequest{1, "x:1", "y:2"}));
  const size_t ack = encode(HelloAck{a.make_hello(0)}).size();
  CHECK(eventually([&] { return !asks.is_closed() && asks.received.size() > ack; }, {&a.transport}));
  UnauthenticatedPeer forwards(a.address);
  forwards.send(encode(hello));
  forwards.send(encode(ForwardRequest{1, {}}));
  CHECK(eventually([&] { return forwards.is_closed(); }, {&a.transport}));
}

TEST(Transport, N6_an_unauthenticated_peer_that_asks_and_never_reads_loses_its_connection) {
  End a(*context, 1, 7);
  Hello hello;
  hello.cluster_id = {7, 1};
  UnauthenticatedPeer outsider(a.address);
  outsider.send(encode(hello));
  Bytes pings;
  while (pings.size() < (240 << 10)) {
    const Bytes ping = encode_empty(FrameType::kPing);
    pings.insert(pings.end(), ping.begin(), ping.end());
  }
  constexpr size_t kFarTooMuch = 100 << 20;
  bool is_open = true;
  size_t part = 0;
  CHECK(eventually(
      [&] {
        const size_t before = outsider.pushed;
        is_open = outsider.push(Bytes(pings.begin() + static_cast<ptrdiff_t>(part), pings.end()));
        part = (part + outsider.pushed - before) % pings.size();
        return !is_open || outsider.pushed > kFarTooMuch;
      },
      {&a.transport}));
  CHECK_FALSE(is_open);
}

TEST(Transport, N6_an_unauthenticated_peer_that_says_hello_and_falls_silent_loses_its_connection) {
  End a(*context, 1, 7);
  Hello hello;
  hello.cluster_id = {7, 1};
  UnauthenticatedPeer outsider(a.address);
  outsider.send(encode(hello));
  CHECK(eventually([&] { return !outsider.is_closed() && !outsider.received.empty(); }, {&a.transport}));
  tick_after(a.transport, 59000);
  for (int i = 0; i < 3; i++) {
    outsider.send(encode_empty(FrameType::kPing));
    const size_t before = outsider.received.size();
    CHECK(eventually([&] { return outsider.is_closed() || outsider.received.size() > before; },
                     {&a.transport}));
    CHECK_FALSE(outsider.is_closed());
    tick_after(a.transport, 40000);
  }
  tick_after(a.transport, 61000);
  CHECK(eventually([&] { return outsider.is_closed(); }, {&a.transport}));
}

TEST(Transport, a_member_may_be_silent) {
  End a(*context, 1, 7), b(*context, 2, 7);
  a.know(b);
  a.send_to(b, TimeoutNow{});
  CHECK(eventually([&] { return b.messages.size() == 1; }, {&a.transport, &b.transport}));
  tick_after(b.transport, 61000);
  a.send_to(b, TimeoutNow{});
  CHECK(eventually([&] { return b.messages.size() == 2; }, {&a.transport, &b.transport}));
  LONGS_EQUAL(0, a.lost);
}

TEST(Transport, N8_a_node_of_another_version_is_refused_with_a_message) {
  End a(*context, 1, 7);
  Hello hello;
  hello.min_version = 5;
  hello.max_version = 9;
  hello.cluster_id = {7, 1};
  UnauthenticatedPeer outsider(a.address);
  outsider.send(encode(hello));
  CHECK(eventually([&] { return outsider.is_closed(); }, {&a.transport}));
  const std::string said(outsider.received.begin(), outsider.received.end());
  STRCMP_CONTAINS("versions 5 to 9: this node supports versions 1 to 3", said.c_str() + kFrameHeaderSize + 5);
}

TEST(Transport, an_address_in_use_is_named) {
  End a(*context, 1, 7);
  Transport second(*context, a);
  base::Address bound;
  const Status listening = second.listen(a.address, base::resolve_blocking(a.address)->front(), bound);
  CHECK(listening.code() == Code::kBusy);
  STRCMP_CONTAINS("cannot listen on 127.0.0.1:", listening.message().c_str());
}

TEST(Transport, a_name_is_resolved_at_each_connect) {
  End a(*context, 1, 7), b(*context, 2, 7);
  base::Address by_name = b.address;
  by_name.host = "localhost";
  a.transport.set_peer(2, by_name);
  // One address of the name may be [::1], where nobody listens. The next attempt takes the other address.
  CHECK(eventually(
      [&] {
        if (b.messages.empty()) a.send_to(b, TimeoutNow{});
        return !b.messages.empty();
      },
      {&a.transport, &b.transport}));
}

TEST(Transport, B6_a_forked_child_closes_every_descriptor) {
  End a(*context, 1, 7), b(*context, 2, 7);
  a.know(b);
  a.send_to(b, TimeoutNow{});
  CHECK(eventually([&] { return b.messages.size() == 1; }, {&a.transport, &b.transport}));
  const auto count = [] {
    int open = 0;
    for (int descriptor = 3; descriptor < 200; descriptor++) open += fcntl(descriptor, F_GETFD) >= 0 ? 1 : 0;
    return open;
  };
  const int before = count();
  int ends[2];
  CHECK(pipe(ends) == 0);
  const pid_t child = fork();
  if (child == 0) {
    context->descriptors.close_all();
    const char left = static_cast<char>(count() - 2);
    _exit(write(ends[1], &left, 1) == 1 ? 0 : 1);
  }
  char left = 0;
  CHECK(read(ends[0], &left, 1) == 1);
  CHECK(waitpid(child, nullptr, 0) == child);
  close(ends[0]);
  close(ends[1]);
  // The child has closed two listeners and both ends of the connection.
  LONGS_EQUAL(before - 4, left);
  a.send_to(b, TimeoutNow{});
  CHECK(eventually([&] { return b.messages.size() == 2; }, {&a.transport, &b.transport}));
}
