// The sockets between the processes of dqlite-run.
#include "extension/programs/run/supervisor/process_setup.h"

#include <CppUTest/TestHarness.h>
#include <sys/socket.h>
#include <unistd.h>

namespace dqlite::launcher {
namespace {

TEST_GROUP(ProcessSocket) {
  int own = -1;
  int peer = -1;

  void setup() override {
    int ends[2] = {};
    LONGS_EQUAL(0, ::socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends));
    own = ends[0];
    peer = ends[1];
  }
  void teardown() override {
    ::close(own);
  }
};

TEST(ProcessSocket, the_last_packet_of_a_process_that_exits_with_unread_input_arrives) {
  const Bytes report{1, 2, 3};
  send_byte(own);
  send_packet(peer, report);
  ::close(peer);

  CHECK(receive_packet(own) == report);
  CHECK(receive_packet(own).empty());
}

TEST(ProcessSocket, the_last_byte_of_a_process_that_exits_with_unread_input_arrives) {
  send_byte(own);
  send_byte(peer, 7);
  ::close(peer);

  LONGS_EQUAL(7, receive_byte(own));
  LONGS_EQUAL(0, receive_byte(own));
}

}  // namespace
}  // namespace dqlite::launcher
