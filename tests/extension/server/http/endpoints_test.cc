// The paths of HTTP on a real node in this process, so that the sanitizers see them.
#include "tests/extension/fixture.h"

using namespace dqlite::extension::test;

TEST_GROUP(HttpEndpoints){};

TEST(HttpEndpoints, each_request_gets_its_code_and_content) {
  TestNode node;
  CHECK_IS("", node.sql("CREATE TABLE t(a)"));
  const struct {
    const char* request;
    const char* code;
    std::string content;
  } cases[] = {
      {"GET /health", "200", "leader\n"},
      {"GET /ready?lag=1MB", "200", "leader\n"},
      {"GET /ready?lag=soon", "400", "invalid lag= value"},
      {"GET /leader", "200", "leader\n"},
      {"GET /replica", "503", "this node is the leader"},
      {"GET /status", "200", "\"address\": \"" + node.address() + "\""},
      {"GET /metrics", "200", "dqlite_database_bytes{database=\"app.db\"} 8192"},
      {"GET /", "200", "<td>app.db<td>8.0&nbsp;kB"},
      {"GET /other", "404", "unknown path"},
      {"POST /", "405", "use GET"},
      {"GET / NONSENSE", "400", "malformed request"},
  };
  for (const auto& each : cases) {
    const std::string response = dqlite::extension::test::http(node.address(), each.request);
    CHECK_HAS(std::string("HTTP/1.1 ") + each.code, response);
    CHECK_HAS(each.content, response);
  }
}
