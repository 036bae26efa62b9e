// The extension inside the test program, and the three ways to reach a node: SQL, HTTP and the client protocol.
#pragma once

#include <CppUTest/TestHarness.h>

#include <string>

#include "extension/client/remote_node.h"
#include "tests/lib/temporary_directory.h"

struct sqlite3;

// Checks that a Status or a Result is ok, and shows the message otherwise.
#define CHECK_SUCCEEDS(outcome) STRCMP_EQUAL("", dqlite::extension::test::message_of(outcome).c_str())
#define CHECK_HAS(part, text) STRCMP_CONTAINS(std::string(part).c_str(), std::string(text).c_str())
#define CHECK_IS(expected, text) STRCMP_EQUAL(std::string(expected).c_str(), std::string(text).c_str())

namespace dqlite::extension::test {

// Longer than any pause of the machine. No test waits for it.
constexpr std::chrono::minutes kTestTimeout{2};

inline Deadline test_deadline() {
  return Clock::now() + kTestTimeout;
}

inline std::string message_of(const Status& status) {
  return status ? "" : "failed: " + status.message();
}
template <typename T>
std::string message_of(const Result<T>& result) {
  return message_of(result.status());
}

// Loads the extension into the SQLite of this program, once.
void load_extension();

// Returns the whole response to a request that begins with `line`, such as "GET /health".
std::string http(const std::string& address, const std::string& line);

// A connection to app.db in a new directory, whose node listens on loopback. The node stops with this object.
class TestNode {
 public:
  // Joins the cluster at `join`, or founds one if that is empty.
  explicit TestNode(const std::string& join = "");
  ~TestNode();
  TestNode(const TestNode&) = delete;
  TestNode& operator=(const TestNode&) = delete;

  // Returns the rows as "a|b\nc|d", or "error: " and the message.
  std::string sql(const std::string& text);
  std::string status(const std::string& name);
  [[nodiscard]] const std::string& address() const { return address_; }

 private:
  TemporaryDirectory directory_{TemporaryDirectory::Place::kMemory};
  sqlite3* handle_ = nullptr;
  std::string address_;
};

}  // namespace dqlite::extension::test
