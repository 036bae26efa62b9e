#include "raft/net/lookup.h"

#include <CppUTest/TestHarness.h>

#include <filesystem>
#include <iterator>
#include <optional>

#include "tests/raft/node/test_node.h"

using namespace dqlite;
using dqlite::raft::eventually;
using namespace dqlite::raft::net;

namespace {

// The resolver knows this one without /etc/hosts and without a name server.
constexpr const char* kName = "127.1";

auto count_threads() {
  return std::distance(std::filesystem::directory_iterator("/proc/self/task"), {});
}

}  // namespace

TEST_GROUP(Lookup) {
  uv_loop_t loop{};
  std::optional<Result<std::vector<base::Address>>> found;

  void setup() override {
    uv_loop_init(&loop);
  }
  void teardown() override {
    uv_loop_close(&loop);
  }

  void look_up(const std::string& host) {
    Lookup lookup([this](const Result<std::vector<base::Address>>& addresses) { found = addresses; });
    STRCMP_EQUAL("", lookup.begin(&loop, {host, 9001}).message().c_str());
    uv_run(&loop, UV_RUN_DEFAULT);
  }
};

TEST(Lookup, finds_the_addresses_of_a_name) {
  look_up(kName);
  CHECK(found.has_value() && *found);
  LONGS_EQUAL(1, (*found)->size());
  STRCMP_EQUAL("127.0.0.1:9001", (*found)->front().text().c_str());
}

TEST(Lookup, says_that_there_is_no_such_name) {
  look_up("no..name");
  CHECK(found.has_value() && !*found);
  STRCMP_CONTAINS("cannot resolve", found->status().message().c_str());
}

TEST(Lookup, a_destroyed_one_is_not_answered) {
  {
    Lookup lookup([this](const Result<std::vector<base::Address>>& addresses) { found = addresses; });
    STRCMP_EQUAL("", lookup.begin(&loop, {kName, 9001}).message().c_str());
  }
  uv_run(&loop, UV_RUN_DEFAULT);
  CHECK(!found.has_value());
}

// Lookups do not use libuv's thread pool: its threads would stay, and libuv aborts the process if it cannot
// create them.
TEST(Lookup, leaves_no_thread_behind) {
  const auto before = count_threads();
  look_up(kName);
  CHECK(eventually([before] { return count_threads() <= before; }));
}
