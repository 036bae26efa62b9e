// A connection that arrives while the process has no free descriptor waits, and costs no processor time.
#include "raft/net/listener.h"

#include <fcntl.h>
#include <poll.h>
#include <sys/resource.h>
#include <unistd.h>

#include <chrono>
#include <vector>

#include "codec/base/net/socket_address.h"
#include "tests/lib/sanitizers.h"
#include "tests/lib/skip.h"

// CppUTest comes last, since it redefines `new`.
#include <CppUTest/TestHarness.h>

using namespace dqlite;
using namespace dqlite::raft;
using namespace dqlite::raft::net;

TEST_GROUP(Listener) {
  uv_loop_t loop;
  Context context;
  std::vector<int> arrived;

  void setup() override {
    uv_loop_init(&loop);
    context.loop = &loop;
  }
  void teardown() override {
    for (const int descriptor : arrived) ::close(descriptor);
    LONGS_EQUAL(0, uv_run(&loop, UV_RUN_NOWAIT));
    LONGS_EQUAL(0, uv_loop_close(&loop));
  }
  // True if the loop has an event to handle.
  bool is_busy() {
    struct pollfd events {
      uv_backend_fd(&loop), POLLIN, 0
    };
    return ::poll(&events, 1, 0) > 0;
  }
  int connect_to(const base::Address& address) {
    const base::SocketAddress to = *base::numeric_socket_address(address);
    const int client = ::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    CHECK_EQUAL(0, ::connect(client, to.get(), to.length));
    return client;
  }
  void run_until_arrived(size_t count) {
    const auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(30);
    while (arrived.size() < count && std::chrono::steady_clock::now() < deadline)
      uv_run(&loop, UV_RUN_NOWAIT);
    LONGS_EQUAL(count, arrived.size());
  }
};

TEST(Listener, without_a_descriptor_it_pauses_and_continues_with_the_next_tick) {
  skip_if(kHasAddressSanitizer, "UndefinedBehaviorSanitizer needs descriptors itself");
  Listener listener(context, [this](int descriptor) { arrived.push_back(descriptor); });
  base::Address bound;
  const base::SocketAddress any = *base::numeric_socket_address({"127.0.0.1", 0});
  CHECK(listener.open(*base::parse_address("127.0.0.1:0"), any, bound).is_ok());
  std::vector<int> clients = {connect_to(bound)};
  run_until_arrived(1);
  clients.push_back(connect_to(bound));
  const int lowest = ::open("/dev/null", O_RDONLY);
  ::close(lowest);
  struct rlimit before {};
  ::getrlimit(RLIMIT_NOFILE, &before);
  struct rlimit used_up = before;
  used_up.rlim_cur = static_cast<rlim_t>(lowest);
  ::setrlimit(RLIMIT_NOFILE, &used_up);
  for (int i = 0; i < 10; i++) uv_run(&loop, UV_RUN_NOWAIT);
  const bool is_busy_without = is_busy();
  listener.tick();
  for (int i = 0; i < 10; i++) uv_run(&loop, UV_RUN_NOWAIT);
  const size_t arrived_without = arrived.size();
  ::setrlimit(RLIMIT_NOFILE, &before);
  CHECK_FALSE(is_busy_without);
  LONGS_EQUAL(1, arrived_without);
  listener.tick();
  run_until_arrived(2);
  listener.close();
  for (const int client : clients) ::close(client);
}
