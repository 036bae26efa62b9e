// The value of --health-check, and the results of attempts on a listener of the test.
#include "extension/programs/common/health_check.h"

#include <CppUTest/TestHarness.h>
#include <poll.h>
#include <unistd.h>

#include <array>

#include "codec/base/net/socket_address.h"
#include "extension/programs/run/single/relay_sockets.h"

namespace dqlite::launcher {

TEST_GROUP(HealthCheck) {
  using Kind = HealthResult::Kind;

  int listener = bind_tcp_socket(numeric_tcp_addresses({"127.0.0.1", 0}));
  base::SocketAddress address = base::SocketAddress::local_end(listener);
  Deadline now = Clock::now();
  HealthResult::Cause cause{};  // of the last result

  void setup() override {
    LONGS_EQUAL(0, ::listen(listener, 8));
  }
  void teardown() override {
    ::close(listener);
  }

  static std::string parsed(const char* text) {
    const Result<HealthCheck> check = HealthCheck::parse(text);
    return check.is_ok() ? check->address.text() + " " + check->path : "invalid";
  }
  std::string await_result(HealthAttempt & attempt, Deadline at) {
    for (;; ::poll(nullptr, 0, 1)) {
      const HealthResult result = attempt.advance(at);
      if (result.kind == Kind::kNotChecked) continue;

      CHECK_EQUAL(result.failure.empty(), result.kind == Kind::kPassed);
      CHECK(attempt.advance(at).kind == Kind::kNotChecked);
      cause = result.cause;
      return result.failure;
    }
  }
  // Returns the result if the server sends `answer` and closes.
  std::string result_of(const std::string& answer, std::string* request = nullptr) {
    const HealthCheck check{{"wiki.example", 80}, "/up?x=1"};
    HealthAttempt attempt(check, {address}, now);
    CHECK(attempt.advance(now).kind == Kind::kNotChecked);

    const int server = ::accept(listener, nullptr, nullptr);
    for (pollfd sent{server, POLLIN, 0}; ::poll(&sent, 1, 1) == 0;) (void)attempt.advance(now);
    std::array<char, 1000> buffer{};
    CHECK(::read(server, buffer.data(), buffer.size() - 1) > 0);
    if (request != nullptr) *request = buffer.data();

    CHECK(::write(server, answer.data(), answer.size()) >= 0);
    ::close(server);
    return await_result(attempt, now);
  }
};

TEST(HealthCheck, takes_ports_and_urls_as_users_write_them) {
  const std::pair<const char*, const char*> cases[] = {
      {"8000", ":8000 "},
      {" :8000\n", ":8000 "},
      {"tcp://localhost:8000", "localhost:8000 "},
      {"8000/tcp", ":8000 "},
      {"localhost:8000/TCP", "localhost:8000 "},
      {"http://localhost:8000/tcp", "localhost:8000 /tcp"},
      {"8000/udp", "invalid"},
      {"8000/health", ":8000 /health"},
      {"localhost:8000/", "localhost:8000 /"},
      {"HTTP://localhost", "localhost:80 /"},
      {"http://:8000?full=1#top", ":8000 /?full=1"},
      {"http://[::1]/up", "[::1]:80 /up"},
      {"127.0.0.1:8000/login?next=http://a/", "127.0.0.1:8000 /login?next=http://a/"},
      {"", "invalid"},
      {"0", "invalid"},
      {"localhost", "invalid"},
      {"http://70000", "invalid"},
      {"http://user:secret@localhost/", "invalid"},
      {"http://localhost/a b", "invalid"},
      {"http://localhost/a\r\nHost: b", "invalid"},
      {"ftp://localhost:21", "invalid"},
  };
  for (const auto& [typed, meaning] : cases) STRCMP_EQUAL_TEXT(meaning, parsed(typed).c_str(), typed);
}

TEST(HealthCheck, a_final_status_below_400_passes) {
  std::string request;
  STRCMP_EQUAL("", result_of("HTTP/1.0 204 No Content\r\n\r\n", &request).c_str());
  STRCMP_CONTAINS("GET /up?x=1 HTTP/1.1\r\nHost: wiki.example\r\n", request.c_str());
  STRCMP_EQUAL("", result_of("HTTP/1.1 302 Found\r\n\r\n").c_str());

  STRCMP_EQUAL("GET /up: status 400", result_of("HTTP/1.1 400 Bad Request\r\n\r\n").c_str());
  STRCMP_CONTAINS("status 503", result_of("HTTP/1.1 103 Early Hints\r\n\r\nHTTP/1.1 503 X\r\n\r\n").c_str());
  STRCMP_CONTAINS("not HTTP", result_of("SSH-2.0-OpenSSH\r\n").c_str());
  STRCMP_CONTAINS("closed without an answer", result_of("").c_str());
}

TEST(HealthCheck, a_rejected_request_differs_from_an_unhealthy_program) {
  const auto is_rejected = [this](const std::string& answer) {
    CHECK_FALSE(result_of(answer).empty());
    return cause == HealthResult::Cause::kRejected;
  };
  for (const std::string status : {"400", "401", "403", "404", "405"})
    CHECK(is_rejected("HTTP/1.1 " + status + " X\r\n\r\n"));
  for (const std::string status : {"408", "429", "500", "503"})
    CHECK_FALSE(is_rejected("HTTP/1.1 " + status + " X\r\n\r\n"));
  CHECK(is_rejected("SSH-2.0-OpenSSH\r\n") && is_rejected(""));
}

TEST(HealthCheck, a_port_passes_only_if_a_process_accepts_the_connection) {
  const HealthCheck check{{"", address.port()}};
  const Deadline later = now + std::chrono::seconds(1);

  HealthAttempt accepted(check, {address}, now);
  CHECK(accepted.advance(now).kind == Kind::kNotChecked);
  const int server = ::accept(listener, nullptr, nullptr);
  STRCMP_EQUAL("", await_result(accepted, later).c_str());
  ::close(server);

  HealthAttempt waiting(check, {address}, now);
  CHECK(waiting.advance(now).kind == Kind::kNotChecked);
  pollfd backlog{listener, POLLIN, 0};
  ::poll(&backlog, 1, -1);
  for (int call = 0; call < 3; call++) CHECK(waiting.advance(later).kind == Kind::kNotChecked);

  ::shutdown(listener, SHUT_RDWR);
  HealthAttempt refused(check, {address}, now);
  STRCMP_CONTAINS("Connection refused", await_result(refused, now).c_str());
}

}  // namespace dqlite::launcher
