// Which forwarded connections an exit waits for.
#include "extension/programs/run/single/relay_traffic.h"

#include <CppUTest/TestHarness.h>

#include <string>

namespace dqlite::launcher {

TEST_GROUP(RelayTraffic) {
  using Milliseconds = std::chrono::milliseconds;

  const Deadline exit_began_at = Deadline() + std::chrono::hours(1);
  Deadline now = exit_began_at;
  RelayTraffic traffic{now};

  static std::string encrypted(size_t size) {
    return std::string(size, '\x17');
  }

  void exchange(const std::string& request, const std::string& response) {
    if (!request.empty()) traffic.note_request(request, now);
    if (!response.empty()) traffic.note_response(response, now);
  }

  void get(const std::string& headers, const std::string& status = "200 OK") {
    traffic = RelayTraffic(now);
    exchange("GET / HTTP/1.1\r\nHost: a\r\n\r\n", "HTTP/1.1 " + status + "\r\n" + headers + "\r\n\r\n");
  }

  // Repeats an exchange five times a second for a minute. Returns true if the exit is held all that time.
  bool holds_exit_with(const std::string& request = "", const std::string& response = "",
                       size_t undelivered = 0) {
    for (now = exit_began_at; now < exit_began_at + std::chrono::minutes(1); now += Milliseconds(200)) {
      exchange(request, response);
      traffic.note_undelivered(undelivered, now);
      if (!traffic.holds_exit(exit_began_at, now)) return false;
    }
    return true;
  }
};

TEST(RelayTraffic, an_unused_connection_holds_no_exit) {
  CHECK(traffic.is_in_exchange(now));
  CHECK_FALSE(holds_exit_with());
}

TEST(RelayTraffic, the_first_request_of_any_protocol_is_awaited) {
  exchange("x", "");
  CHECK(holds_exit_with());
}

TEST(RelayTraffic, a_websocket_holds_no_exit_whatever_it_carries) {
  get("upgrade: WebSocket", "101 Switching Protocols");
  CHECK(traffic.is_stream());
  CHECK_FALSE(holds_exit_with(encrypted(5000), encrypted(5000), 5000));

  exchange(encrypted(500), "");
  CHECK_FALSE(holds_exit_with());
}

TEST(RelayTraffic, an_event_stream_holds_no_exit) {
  get("Content-Type:text/event-stream; charset=utf-8");
  CHECK_FALSE(holds_exit_with("", std::string(5000, 'x')));

  traffic = RelayTraffic(now);
  exchange("GET / HTTP/1.1\r\nAccept: text/event-stream\r\n\r\n", "");
  CHECK_FALSE(holds_exit_with());
}

TEST(RelayTraffic, a_download_with_a_length_may_pause) {
  get("X-Content-Length: 0\r\nContent-Length: 3");
  exchange("", "ab");
  CHECK(traffic.is_in_exchange(now));
  CHECK(holds_exit_with());

  exchange("", "c");
  CHECK_FALSE(traffic.is_in_exchange(now));
  CHECK(holds_exit_with("", "", 1));
  now += std::chrono::seconds(1);
  CHECK_FALSE(traffic.holds_exit(exit_began_at, now));
}

TEST(RelayTraffic, a_length_without_a_body_holds_no_exit) {
  get("Content-Length: 3", "304 Not Modified");
  CHECK_FALSE(holds_exit_with());

  now = exit_began_at;
  exchange("HEAD / HTTP/1.1\r\n\r\n", "HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\n");
  CHECK_FALSE(holds_exit_with());
}

TEST(RelayTraffic, a_response_without_a_length_is_judged_by_its_amounts) {
  get("Transfer-Encoding: chunked");
  CHECK(holds_exit_with("", std::string(500, 'x')));
  get("Transfer-Encoding: chunked");
  CHECK(holds_exit_with("", "", 100'000));

  now = exit_began_at;
  get("Transfer-Encoding: chunked");
  CHECK_FALSE(holds_exit_with("", "1\r\n\n\r\n"));
}

TEST(RelayTraffic, an_upload_continues_after_an_interim_response) {
  get("Server: a", "100 Continue");
  CHECK_FALSE(traffic.is_next_request("GET / HTTP/1.1\r\n"));
  CHECK(holds_exit_with());
}

TEST(RelayTraffic, only_plain_http_has_a_next_request) {
  const std::string request = "GET /next HTTP/1.1\r\n\r\n";
  CHECK_FALSE(traffic.is_next_request(request));
  exchange("EHLO a\r\n", "250 OK\r\n");
  CHECK_FALSE(traffic.is_next_request(request));

  get("Transfer-Encoding: chunked");
  CHECK(traffic.is_next_request(request));
  CHECK_FALSE(traffic.is_next_request("THE REST OF AN UPLOAD"));
  exchange(request, "");
  CHECK(holds_exit_with());
}

TEST(RelayTraffic, encrypted_pings_hold_no_exit) {
  exchange(encrypted(500), encrypted(500));
  CHECK_FALSE(holds_exit_with(encrypted(35), encrypted(31), 31));

  exchange(encrypted(35), "");
  CHECK_FALSE(holds_exit_with());
}

TEST(RelayTraffic, encrypted_requests_and_downloads_are_awaited) {
  exchange(encrypted(500), encrypted(500));
  exchange(encrypted(300), "");
  CHECK(holds_exit_with());
  CHECK(holds_exit_with(encrypted(35), encrypted(16000)));
}

TEST(RelayTraffic, a_truncated_head_is_judged_by_its_amounts) {
  for (const char* response :
       {"HTTP/1.", "HTTP/1.\r\n\r\n", "HTTP/1.1 \r\n\r\n", "HTTP/1.1 200 OK\r\nContent-Length:\r\n\r\n",
        "HTTP/1.1 200 OK\r\nContent-Length: 99999999999999999999999\r\n\r\n"}) {
    traffic = RelayTraffic(now = exit_began_at);
    exchange("GET / HTTP/1.1\r\n\r\n", response);
    CHECK_FALSE(holds_exit_with());
  }
}

}  // namespace dqlite::launcher
