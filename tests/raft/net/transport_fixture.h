// Transports on one loop that talk to each other, and to plain sockets, over loopback.
#pragma once

#include <CppUTest/TestHarness.h>
#include <arpa/inet.h>
#include <fcntl.h>
#include <unistd.h>

#include <chrono>
#include <functional>

#include "codec/base/net/socket_address.h"
#include "raft/net/transport.h"

namespace dqlite::raft::net::fixtures {

constexpr std::chrono::seconds kLoopTimeout{30};

// One member: sends hellos to others, accepts those of its cluster, and keeps what arrives.
class End final : public TransportDelegate {
 public:
  End(Context& context, NodeId id, uint64_t cluster)
      : id_(id), cluster_{cluster, 1}, transport(context, *this) {
    const base::Address any = *base::parse_address("127.0.0.1:0");
    Status listening = transport.listen(any, base::resolve_blocking(any)->front(), address);
    CHECK_TEXT(listening.is_ok(), listening.message().c_str());
  }

  Hello make_hello(NodeId) override {
    Hello hello;
    hello.cluster_id = cluster_;
    hello.node_id = id_;
    hello.address = address.text();
    return hello;
  }
  Status judge_hello(const Hello& hello) override {
    if (hello.cluster_id == cluster_) return Status::ok();
    return {Code::kRefused, "another cluster"};
  }
  Status judge_answer(NodeId peer, const Hello& answer) override {
    if (answer.node_id == peer) return Status::ok();
    return {Code::kRefused, "somebody else"};
  }
  void handle_message(Message message) override { messages.push_back(std::move(message)); }
  void handle_heard(NodeId) override { heard++; }
  void handle_request(ConnectionId from, Request request) override {
    std::visit([this, from](auto& each) { answer(from, each); }, request);
  }
  void handle_reply(NodeId, Reply reply) override {
    if (const auto* forward = std::get_if<ForwardReply>(&reply)) replies.push_back(*forward);
    if (const auto* change = std::get_if<MemberReply>(&reply)) member_replies.push_back(*change);
    if (const auto* inquiry = std::get_if<InquiryReply>(&reply)) inquiry_replies.push_back(*inquiry);
    if (const auto* locks = std::get_if<LockReply>(&reply)) lock_replies.push_back(*locks);
  }
  void handle_boot_report(NodeId, const BootReport&) override {}
  void handle_link_lost(NodeId) override { lost++; }
  bool takes_clients() override { return client == -1; }
  void handle_client(ClientArrival&& arrival) override {
    client = arrival.descriptor;
    client_said = arrival.first_bytes;
    client_rights = arrival.rights;
  }

  void know(const End& other) { transport.set_peer(other.id_, other.address); }
  bool send_to(const End& other, Body body) {
    return transport.send(Message{id_, other.id_, 1, std::move(body)});
  }

 private:
  void answer(ConnectionId from, const JoinRequest&) {
    JoinReply reply;
    reply.code = JoinCode::kLater;
    transport.reply(from, reply);
  }
  void answer(ConnectionId from, const ForwardRequest& request) {
    transport.reply(from, ForwardReply{request.request_id, Status::ok(), request.payload.size()});
  }
  void answer(ConnectionId from, const MemberRequest& request) {
    MemberReply reply;
    reply.request_id = request.request_id;
    reply.index = request.change.id;
    transport.reply(from, reply);
  }
  void answer(ConnectionId from, const Inquiry& inquiry) {
    transport.reply(from, InquiryReply{inquiry.id, {}, inquiry.question});
  }
  void answer(ConnectionId from, const LockCall& call) {
    transport.reply(from, LockReply{call.id, {}, {codec::LockView{call.request.name}}});
  }

  const NodeId id_;
  const ClusterId cluster_;

 public:
  Transport transport;
  base::Address address;
  std::vector<Message> messages;
  std::vector<ForwardReply> replies;
  std::vector<MemberReply> member_replies;
  std::vector<InquiryReply> inquiry_replies;
  std::vector<LockReply> lock_replies;
  int heard = 0;
  int lost = 0;
  int client = -2;  // descriptor of the client; -1: the next client is accepted
  Bytes client_said;
  tls::Rights client_rights = tls::Rights::kNode;
};

// A client that is no node: a plain socket.
class UnauthenticatedPeer {
 public:
  // `from`: a loopback address.
  explicit UnauthenticatedPeer(const base::Address& address, const std::string& from = "127.0.0.1") {
    const base::SocketAddress to = *base::numeric_socket_address(address);
    socket_ = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    const base::SocketAddress own = *base::numeric_socket_address({from, 0});
    CHECK(bind(socket_, own.get(), own.length) == 0);
    CHECK(connect(socket_, to.get(), to.length) == 0);
    fcntl(socket_, F_SETFL, O_NONBLOCK);
  }
  ~UnauthenticatedPeer() { close(socket_); }
  void send(const Bytes& bytes) {
    CHECK(::send(socket_, bytes.data(), bytes.size(), MSG_NOSIGNAL) == static_cast<ssize_t>(bytes.size()));
  }
  // Sends as much as possible without blocking, and reads nothing. False once the other side has closed.
  bool push(const Bytes& bytes) {
    const ssize_t sent = ::send(socket_, bytes.data(), bytes.size(), MSG_NOSIGNAL);
    if (sent > 0) pushed += static_cast<size_t>(sent);
    return sent > 0 || errno == EAGAIN || errno == EWOULDBLOCK;
  }
  size_t pushed = 0;
  // Reads what is there. True once the other side has closed.
  bool is_closed() {
    uint8_t buffer[4096];
    ssize_t size = 0;
    while ((size = recv(socket_, buffer, sizeof(buffer), 0)) > 0)
      received.insert(received.end(), buffer, buffer + size);
    return size == 0 || (errno != EAGAIN && errno != EWOULDBLOCK);
  }
  Bytes received;

 private:
  int socket_ = -1;
};

class TransportFixture : public Utest {
 public:
  uv_loop_t loop;
  std::unique_ptr<Context> context;

  void setup() override {
    uv_loop_init(&loop);
    context = std::make_unique<Context>();
    context->loop = &loop;
  }
  void teardown() override {
    uv_run(&loop, UV_RUN_DEFAULT);  // returns only if every handle was closed
    LONGS_EQUAL(0, uv_loop_close(&loop));
    context.reset();
  }

  bool eventually(const std::function<bool()>& condition, const std::vector<Transport*>& transports) {
    const auto deadline = std::chrono::steady_clock::now() + kLoopTimeout;
    while (!condition()) {
      if (std::chrono::steady_clock::now() > deadline) return false;
      for (Transport* transport : transports) transport->tick();
      context->flush_all();
      uv_run(&loop, UV_RUN_NOWAIT);
    }
    return true;
  }
  // Lets the transport tick as if so much time had passed without another event.
  void tick_after(Transport& transport, uint64_t ms) {
    loop.time += ms;
    transport.tick();
    uv_update_time(&loop);
  }
};

}  // namespace dqlite::raft::net::fixtures
