// The client protocol on a real node in this process, so that the sanitizers see it.
#include "extension/server/gateway/failure.h"
#include "tests/extension/fixture.h"

using namespace dqlite;
using namespace dqlite::extension;
using namespace dqlite::extension::test;
using codec::RequestType;
using codec::ResponseType;

TEST_GROUP(Gateway) {
  TestNode node;
  Result<RemoteNode> client = RemoteNode::connect(node.address(), {}, kTestTimeout);

  void setup() override {
    CHECK_SUCCEEDS(client);
    CHECK_SUCCEEDS(client->ask({.type = RequestType::kClient}, ResponseType::kWelcome));
    CHECK_SUCCEEDS(client->ask({.type = RequestType::kOpen, .text = "app.db"}, ResponseType::kDatabase));
    CHECK_SUCCEEDS(exec("CREATE TABLE t(a UNIQUE)"));
  }

  Result<ByteView> exec(const char* sql) {
    return client->ask({.type = RequestType::kExecSql, .text = sql}, ResponseType::kResult);
  }
  Result<ByteView> query(const char* sql) {
    return client->ask({.type = RequestType::kQuerySql, .text = sql}, ResponseType::kRows);
  }
};

TEST(Gateway, a_prepared_statement_runs_until_it_is_finalized) {
  CHECK_SUCCEEDS(client->ask({.type = RequestType::kPrepare, .text = "INSERT INTO t VALUES(?)"},
                             ResponseType::kStatement));
  const codec::ClientRequest insert{.type = RequestType::kExec, .parameters = {codec::text_value("x")}};
  CHECK_SUCCEEDS(client->ask(insert, ResponseType::kResult));
  CHECK_FALSE(client->ask(insert, ResponseType::kResult).status().is_ok());
  LONGS_EQUAL(SQLITE_CONSTRAINT_UNIQUE, client->failure_code());
  CHECK_SUCCEEDS(client->ask({.type = RequestType::kFinalize}, ResponseType::kEmpty));
  CHECK_HAS("no statement", message_of(client->ask(insert, ResponseType::kResult)));
  CHECK_IS("x", node.sql("SELECT a FROM t"));
}

TEST(Gateway, a_long_result_comes_in_several_messages) {
  size_t count = 0;
  int messages = 0;
  Result<ByteView> answer = query(
      "WITH n(i) AS (VALUES(1) UNION ALL SELECT i + 1 FROM n LIMIT 100) SELECT i, zeroblob(1000) FROM n");
  for (;; answer = client->receive(ResponseType::kRows)) {
    CHECK_SUCCEEDS(answer);
    const Result<codec::ClientRows> rows = codec::decode_rows(*answer);
    count += rows->rows.size();
    messages++;
    if (rows->is_last) break;
  }
  LONGS_EQUAL(100, count);
  CHECK(messages > 1);
}

TEST(Gateway, a_client_may_use_only_the_databases_of_the_node) {
  for (const char* sql :
       {"ATTACH ':memory:' AS other", "SELECT dqlite_stop()", "SELECT * FROM dqlite_query(NULL, 'SELECT 1')",
        "SELECT 1 FROM (SELECT 1 AS c1) JOIN dqlite_query(NULL, 'SELECT 1') USING (c1)"}) {
    CHECK_FALSE_TEXT(query(sql).status().is_ok(), sql);
    CHECK_TEXT(client->failure_code() == SQLITE_AUTH || client->failure_code() == SQLITE_ERROR, sql);
  }
  // The authorizer is not asked about the last statement, so the table itself refuses.
  LONGS_EQUAL(SQLITE_AUTH, client->failure_code());
  CHECK_IS("1", node.sql("SELECT c1 FROM dqlite_query(NULL, 'SELECT 1')"));
}

TEST(Gateway, a_statement_that_is_sent_to_the_leader_takes_no_lock_and_changes_no_setting) {
  for (const std::string sql :
       {"SELECT dqlite_lock(1)", "SELECT dqlite_unlock()", "SELECT dqlite_replace(1)",
        "SELECT dqlite_fail_commit(1)", "PRAGMA dqlite_read", "PRAGMA DQLITE_IDLE = 0"}) {
    CHECK_HAS("not authorized", message_of(query(sql.c_str())));
    CHECK_HAS("not authorized", node.sql("SELECT dqlite_exec('" + sql + "')"));
  }
  CHECK_IS("normal", node.sql("SELECT c1 FROM dqlite_query(NULL, 'PRAGMA locking_mode = EXCLUSIVE')"));
}

TEST(Gateway, requests_about_the_cluster_are_answered) {
  CHECK_SUCCEEDS(client->ask({.type = RequestType::kCluster, .number = 1}, ResponseType::kServers));
  CHECK_SUCCEEDS(client->ask({.type = RequestType::kWeight, .number = 7}, ResponseType::kEmpty));
  CHECK_SUCCEEDS(client->ask({.type = RequestType::kDescribe}, ResponseType::kMetadata));
  CHECK_SUCCEEDS(client->ask({.type = RequestType::kDump, .text = "app.db"}, ResponseType::kFiles));
  CHECK_HAS("the node has app.db",
            message_of(client->ask({.type = RequestType::kDump, .text = "other.db"}, ResponseType::kFiles)));
  CHECK_HAS("failed: ",
            message_of(client->ask({.type = RequestType::kRemove, .number = 99}, ResponseType::kEmpty)));
}

TEST(Gateway, a_node_that_stops_disconnects_a_client_with_an_open_transaction) {
  CHECK_SUCCEEDS(exec("BEGIN; INSERT INTO t VALUES(1)"));
  CHECK_IS("1", node.status("clients"));
  CHECK_IS("NULL", node.sql("SELECT dqlite_stop()"));
  CHECK_HAS("failed: ", message_of(exec("COMMIT")));
}
