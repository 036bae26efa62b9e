// A node with two tables, on which transactions that begin with a SELECT of them are expected to write.
#pragma once

#include <future>

#include "tests/vfs/paused_node.h"

namespace dqlite::vfs::test {

struct DeferredFixture : PausedNode {
  // Two tables have two pages, which change independently.
  void setup() override {
    PausedNode::setup();
    node->timings().short_think_time =
        std::chrono::seconds(1);  // a busy machine must not count as a slow application
    Sql sql(*node);
    sql.run("CREATE TABLE t(id INTEGER PRIMARY KEY, x); INSERT INTO t VALUES(1, 'old')");
    sql.run("CREATE TABLE u(id INTEGER PRIMARY KEY, x); INSERT INTO u VALUES(1, 'other')");
    // After these, transactions that begin so are expected to write.
    for (const char* first_statement :
         {"SELECT x FROM t", "SELECT x FROM u", "SELECT t.x, u.x FROM t, u", "PRAGMA page_count"}) {
      sql.run("BEGIN");
      sql.value(first_statement);
      sql.run("UPDATE u SET x = x; COMMIT");
      sql.run("BEGIN; " + std::string(first_statement) + "; UPDATE u SET x = x; COMMIT");
    }
  }

  static std::future<std::string> read_async(Sql& sql, const std::string& text) {
    return std::async(std::launch::async, [&sql, text] { return sql.value(text); });
  }
};

}  // namespace dqlite::vfs::test
