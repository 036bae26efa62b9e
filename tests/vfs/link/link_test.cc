#include "vfs/link/link.h"

#include <CppUTest/TestHarness.h>
#include <sys/socket.h>
#include <unistd.h>

#include <optional>

using namespace dqlite;
using namespace dqlite::vfs;

TEST_GROUP(Link) {
  int sockets[2] = {-1, -1};
  std::optional<Link> caller;
  std::optional<Link> callee;
  Bytes frame;

  void setup() override {
    CHECK_EQUAL(0, ::socketpair(AF_UNIX, SOCK_STREAM, 0, sockets));
    caller.emplace(HeldDescriptor(sockets[0]), sharing::Hello{.who = "a test"});
    callee.emplace(HeldDescriptor(sockets[1]), Bytes());
    CHECK_TRUE(caller->flush(Clock::now()).is_ok());
    STRCMP_EQUAL("a test", callee->receive_hello(Clock::now())->who.c_str());
    sharing::append_frame(frame, sharing::Map{"app.db"});
  }
  Code next() {
    return callee->receive(Clock::now()).status().code();
  }
};

TEST(Link, G16_a_message_is_returned_only_with_its_last_byte) {
  for (const uint8_t byte : frame) {
    CHECK_TRUE(next() == Code::kTimeout);
    CHECK_EQUAL(1, ::write(sockets[0], &byte, 1));
  }
  STRCMP_EQUAL("app.db", sharing::decode<sharing::Map>(*callee->receive(Clock::now()))->database.c_str());
}

TEST(Link, what_was_sent_before_the_end_is_still_read) {
  CHECK_TRUE(caller->send(sharing::Release{}, Clock::now()).is_ok());
  CHECK_FALSE(callee->wait_ended(Clock::now()));
  caller.reset();
  CHECK_TRUE(callee->wait_ended(Clock::now()));
  CHECK_FALSE(callee->send(sharing::Done{}, Clock::now()).is_ok());
  CHECK_TRUE(next() == Code::kOk);
  CHECK_TRUE(next() == Code::kIo);
}

TEST(Link, a_wrong_checksum_ends_it_for_both_sides) {
  frame.back() ^= 1;
  CHECK(::write(sockets[0], frame.data(), frame.size()) > 0);
  CHECK_TRUE(next() == Code::kIo);
  CHECK_TRUE(caller->wait_ended(Clock::now()));
}

TEST(Link, a_message_that_could_not_be_sent_in_time_never_arrives) {
  const int buffer = 4096;
  ::setsockopt(sockets[0], SOL_SOCKET, SO_SNDBUF, &buffer, sizeof(buffer));
  CHECK_FALSE(caller->send(sharing::Call{Bytes(4 << 20)}, Clock::now()).is_ok());
  CHECK_FALSE(caller->flush(Deadline::max()).is_ok());
  CHECK_TRUE(next() == Code::kIo);
}

TEST(Link, G43_a_descriptor_that_has_become_another_socket_is_neither_used_nor_closed) {
  int others[2];
  CHECK_EQUAL(0, ::socketpair(AF_UNIX, SOCK_STREAM, 0, others));
  ::dup2(others[0], sockets[0]);
  CHECK_FALSE(caller->send(sharing::Release{}, Clock::now()).is_ok());
  caller.reset();
  CHECK_EQUAL(-1, ::recv(others[1], frame.data(), 1, MSG_DONTWAIT));
  for (const int descriptor : {sockets[0], others[0], others[1]}) CHECK_EQUAL(0, ::close(descriptor));
}
