// What a waiting launcher finds out about its own machine.
#include "extension/programs/run/single/successor_check.h"

#include <CppUTest/TestHarness.h>
#include <netinet/in.h>
#include <sys/socket.h>

#include "extension/programs/common/descriptor.h"

namespace dqlite::launcher {

TEST_GROUP(Successor){};

TEST(Successor, a_taken_port_stays_an_obstacle_while_a_new_leader_has_not_heard_the_holder) {
  Descriptor listener(::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0));
  sockaddr_in address{};
  address.sin_family = AF_INET;
  address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
  socklen_t size = sizeof address;
  auto* generic = reinterpret_cast<sockaddr*>(&address);
  CHECK(::bind(listener.get(), generic, size) == 0 && ::listen(listener.get(), 1) == 0);
  CHECK(::getsockname(listener.get(), generic, &size) == 0);

  SingleOptions options;
  options.program = "/bin/sh";
  options.forward.emplace_back().program.port = ntohs(address.sin_port);
  SuccessorCheck check(options);

  codec::LockAnswer answer;
  answer.own_address = "10.0.0.2:9001";
  answer.lock.address = "10.0.0.1:9001";
  answer.lock.fence = {1, 1};
  Deadline now = Clock::now();
  const auto has_obstacle = [&](bool is_running) {
    answer.lock.is_running = is_running;
    now += std::chrono::minutes(1);
    check.follow(answer, now);
    return !check.obstacle().empty();
  };

  CHECK(has_obstacle(true));
  CHECK(has_obstacle(false));
  listener = Descriptor();
  CHECK_FALSE(has_obstacle(true));
}

}  // namespace dqlite::launcher
