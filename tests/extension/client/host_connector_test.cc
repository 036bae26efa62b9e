// A host has several addresses, and some of them are dead. Here they are ports on loopback.
#include "extension/client/host_connector.h"

#include "codec/base/clock.h"
#include "codec/base/io/descriptor_table.h"
#include "codec/base/net/socket_address.h"

// clang-format off
#include <arpa/inet.h>
#include <fcntl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <vector>

#include <CppUTest/TestHarness.h>
// clang-format on

using namespace dqlite;
using namespace dqlite::extension;

namespace {

constexpr std::chrono::seconds kLong{30};
constexpr std::chrono::milliseconds kShort{100};

struct Port {
  int socket = -1;
  base::SocketAddress address{};
};

}  // namespace

TEST_GROUP(HostConnector) {
  std::vector<int> sockets;

  void teardown() override {
    for (const int socket : sockets) close(socket);
  }
  int new_socket(int type) {
    sockets.push_back(socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC | type, 0));
    return sockets.back();
  }
  Port bound() {
    Port port{new_socket(0)};
    const base::SocketAddress any = *base::numeric_socket_address({"127.0.0.1", 0});
    CHECK(bind(port.socket, any.get(), any.length) == 0);
    port.address = base::SocketAddress::local_end(port.socket);
    return port;
  }
  base::SocketAddress refusing() {
    return bound().address;
  }
  Port listening(int backlog = 8) {
    Port port = bound();
    CHECK(listen(port.socket, backlog) == 0);
    return port;
  }
  // Returns an address that does not answer: its listen queue is full, so the kernel drops new connections.
  base::SocketAddress silent() {
    const Port port = listening(0);
    for (int i = 0; i < 3; i++) {
      (void)connect(new_socket(SOCK_NONBLOCK), port.address.get(), port.address.length);
    }
    return port.address;
  }
  // Checks that a connection to `addresses` ends at `port`.
  void reaches(const Port& port, base::SocketAddresses addresses) {
    const Result<vfs::HeldDescriptor> connected =
        connect_to_any("db1:9001", std::move(addresses), Clock::now() + kLong, {});
    CHECK_TEXT(connected.is_ok(), connected.status().message().c_str());
    LONGS_EQUAL(port.address.port(), base::SocketAddress::remote_end(connected->number()).port());
  }
  void fails(Code code, const char* message, const Result<vfs::HeldDescriptor>& result) {
    CHECK(!result);
    LONGS_EQUAL(static_cast<int>(code), static_cast<int>(result.status().code()));
    STRCMP_CONTAINS(message, result.status().message().c_str());
  }
};

TEST(HostConnector, an_address_that_refuses_is_skipped) {
  const Port port = listening();
  reaches(port, {refusing(), refusing(), port.address});
}

TEST(HostConnector, an_address_that_is_silent_is_skipped) {
  const Port port = listening();
  reaches(port, {silent(), port.address});
}

TEST(HostConnector, a_family_that_the_machine_may_lack_is_skipped) {
  const Port port = listening();
  const base::SocketAddress nowhere = *base::numeric_socket_address({"::", 0});
  reaches(port, {nowhere, port.address});
}

TEST(HostConnector, says_why_when_all_refuse_or_are_silent) {
  fails(Code::kNoQuorum, "cannot connect to db1:9001: Connection refused",
        connect_to_any("db1:9001", {refusing(), refusing()}, Clock::now() + kLong, {}));
  fails(Code::kTimeout, "timed out connecting to db1:9001",
        connect_to_any("db1:9001", {refusing(), silent()}, Clock::now() + kShort, {}));
}

TEST(HostConnector, stops_when_the_caller_cancels) {
  fails(Code::kBusy, "interrupted",
        connect_to_any("db1:9001", {silent()}, Clock::now() + kLong, [] { return true; }));
}

TEST(HostConnector, a_forked_child_closes_a_socket_that_is_still_connecting) {
  const base::SocketAddress address = silent();
  const int next_descriptor = base::open_socket(AF_INET, SOCK_STREAM);
  base::close_descriptor(next_descriptor);

  bool is_open_in_parent = false;
  int child_status = -1;
  const auto fork_and_cancel = [&] {
    is_open_in_parent = fcntl(next_descriptor, F_GETFD) >= 0;
    const pid_t child = fork();
    if (child == 0) {
      vfs::HeldDescriptor::close_all_after_fork();
      _exit(fcntl(next_descriptor, F_GETFD) >= 0 ? 1 : 0);
    }
    waitpid(child, &child_status, 0);
    return true;
  };

  fails(Code::kBusy, "interrupted",
        connect_to_any("db1:9001", {address}, Clock::now() + kLong, fork_and_cancel));
  CHECK(is_open_in_parent);
  LONGS_EQUAL(0, child_status);
}

TEST(HostConnector, an_address_is_taken_as_people_write_it) {
  const Port port = listening();
  const uint16_t number = port.address.port();
  const Result<vfs::HeldDescriptor> connected =
      connect_to("127.0.0.1:" + std::to_string(number), Clock::now() + kLong, {});
  CHECK(connected.is_ok());
  fails(Code::kInvalid, "a port without a host", connect_to(":9001", Clock::now() + kLong, {}));
}
