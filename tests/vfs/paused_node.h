// A node for tests that pause its cluster, so that transactions stay proposed.
#pragma once

#include <future>

#include "tests/vfs/fixture.h"

namespace dqlite::vfs::test {

struct PausedNode : Utest {
  TemporaryDirectory directory;
  std::unique_ptr<TestNode> node;

  void setup() override { node = std::make_unique<TestNode>(directory.path()); }
  void teardown() override { node.reset(); }

  // Runs `text` on another thread, and returns when its COMMIT has been proposed. The cluster commits nothing
  // while it is paused.
  std::future<int> propose(Sql& sql, const std::string& text) {
    const size_t before = node->cluster().proposals();
    auto code = std::async(std::launch::async, [&sql, text] { return sql.attempt(text); });
    node->cluster().wait_proposed(before + 1);
    return code;
  }
  template <typename T>
  static bool is_waiting(std::future<T>& result) {
    return result.wait_for(std::chrono::milliseconds(20)) == std::future_status::timeout;
  }
  // A new leader without the waiting entries takes over.
  void overwrite() {
    node->cluster().lose_leadership(false);
    node->cluster().resume();
    node->cluster().gain_leadership();
  }
};

}  // namespace dqlite::vfs::test
