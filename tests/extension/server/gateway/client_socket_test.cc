// A client's socket, with the test at the other end of a pair.
#include "extension/server/gateway/client_socket.h"

#include <CppUTest/TestHarness.h>
#include <sys/socket.h>
#include <unistd.h>

#include <memory>
#include <thread>

#include "codec/base/io/descriptors.h"

using namespace dqlite;
using namespace dqlite::extension;
using Arrival = ClientSocket::Arrival;
using Interest = ClientSocket::Interest;

namespace {

constexpr int kTimeoutMs = 50;

Bytes request(codec::RequestType type, uint64_t number) {
  return codec::encode({.type = type, .number = number});
}

}  // namespace

TEST_GROUP(ClientSocket) {
  base::Descriptors descriptors;
  Service service;
  std::unique_ptr<ClientSocket> socket;
  int client = -1;

  void setup() override {
    connect({});
  }
  void teardown() override {
    hang_up();
  }

  void connect(Bytes first_bytes) {
    hang_up();
    int ends[2];
    CHECK(socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) == 0);
    client = ends[0];
    socket = std::make_unique<ClientSocket>(raft::net::ClientArrival{ends[1], std::move(first_bytes)},
                                            descriptors, service, kTimeoutMs);
  }
  void hang_up() {
    if (client >= 0) close(client);
    client = -1;
  }
  void send(const Bytes& bytes) {
    CHECK(write(client, bytes.data(), bytes.size()) == static_cast<ssize_t>(bytes.size()));
  }
};

TEST(ClientSocket, what_was_read_before_comes_first) {
  Bytes first{1, 0, 0, 0, 0, 0, 0, 0};
  const Bytes leader = request(codec::RequestType::kLeader, 7);
  first.insert(first.end(), leader.begin(), leader.begin() + 3);
  connect(first);
  send(Bytes(leader.begin() + 3, leader.end()));
  uint64_t protocol = 0;
  CHECK(socket->receive_protocol(protocol) == Arrival::kWhole);
  CHECK(protocol == codec::kClientProtocol);
  CHECK(socket->receive(-1) == Arrival::kWhole);
  LONGS_EQUAL(7, codec::decode_request(socket->header(), socket->body())->number);
}

TEST(ClientSocket, requests_that_come_together_are_taken_one_by_one) {
  for (uint64_t i = 0; i < 3; i++) send(request(codec::RequestType::kClient, i));
  for (uint64_t i = 0; i < 3; i++) {
    CHECK(socket->receive(-1) == Arrival::kWhole);
    CHECK(codec::decode_request(socket->header(), socket->body())->number == i);
  }
  CHECK(socket->receive(1) == Arrival::kIdle);
}

TEST(ClientSocket, a_request_that_is_not_finished_ends_the_connection) {
  const Bytes whole = request(codec::RequestType::kClient, 1);
  send(Bytes(whole.begin(), whole.end() - 1));
  CHECK(socket->receive(-1) == Arrival::kClosed);
}

TEST(ClientSocket, a_request_that_claims_too_much_is_refused_by_its_header) {
  send({0xff, 0xff, 0xff, 0xff, 8, 0, 0, 0});
  CHECK(socket->receive(-1) == Arrival::kTooLong);
}

TEST(ClientSocket, an_interrupt_is_seen_while_a_request_is_worked_on_and_is_received_next) {
  send(request(codec::RequestType::kQuerySql, 0));
  CHECK(socket->receive(-1) == Arrival::kWhole);
  CHECK(socket->poll_interest() == Interest::kAnswer);
  const Bytes interrupt = request(codec::RequestType::kInterrupt, 0);
  send(Bytes(interrupt.begin(), interrupt.begin() + 5));
  CHECK(socket->poll_interest() == Interest::kAnswer);
  send(Bytes(interrupt.begin() + 5, interrupt.end()));
  CHECK(socket->poll_interest() == Interest::kInterrupt);
  CHECK(socket->poll_interest() == Interest::kInterrupt);
  CHECK(socket->receive(-1) == Arrival::kWhole);
  LONGS_EQUAL(static_cast<int>(codec::RequestType::kInterrupt), socket->header().type);
}

TEST(ClientSocket, the_next_request_is_no_interrupt) {
  send(request(codec::RequestType::kLeader, 0));
  CHECK(socket->poll_interest() == Interest::kAnswer);
  CHECK(socket->receive(-1) == Arrival::kWhole);
}

TEST(ClientSocket, a_client_that_hangs_up_is_gone) {
  hang_up();
  CHECK(socket->poll_interest() == Interest::kGone);
  CHECK(socket->receive(-1) == Arrival::kClosed);
  CHECK_FALSE(socket->send(Bytes(100)));
}

TEST(ClientSocket, a_client_that_does_not_take_its_answer_is_disconnected) {
  CHECK_FALSE(socket->send(Bytes(16 << 20)));
  CHECK(socket->poll_interest() == Interest::kGone);
  CHECK(socket->receive(-1) == Arrival::kClosed);
}

TEST(ClientSocket, no_reset_before_the_client_has_its_answer) {
  send(request(codec::RequestType::kExecSql, 0));
  CHECK(socket->receive(-1) == Arrival::kWhole);
  CHECK_FALSE(socket->end_by_reset());
  Bytes answer(8);
  CHECK(socket->send(answer));
  CHECK(socket->receive(1) == Arrival::kIdle);
  socket->note_idle();
  CHECK_FALSE(socket->end_by_reset());
  CHECK(read(client, answer.data(), answer.size()) == static_cast<ssize_t>(answer.size()));
  CHECK(socket->end_by_reset());
}

TEST(ClientSocket, another_thread_can_end_the_wait) {
  std::thread other([this] { socket->hang_up(); });
  CHECK(socket->receive(-1) == Arrival::kClosed);
  other.join();
}
