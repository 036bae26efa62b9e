// The S3 client with a scripted server. The tests of real processes have real servers, and TLS.
#include "extension/archive/store/s3_store.h"

#include <CppUTest/TestHarness.h>
#include <netinet/in.h>
#include <sys/socket.h>
#include <unistd.h>

#include <atomic>
#include <thread>

#include "extension/archive/store/store.h"

using namespace dqlite;
using namespace dqlite::extension;
using namespace std::chrono_literals;

namespace {

// Serves one connection at a time on loopback. It reads no request's body.
class ScriptedS3 {
 public:
  // Answers the request with this number, counted from 0. Returns false to close the connection.
  using Script = std::function<bool(int socket, int number)>;

  explicit ScriptedS3(Script script, const archive::S3Store::Times& times = {0s, 100s})
      : script_(std::move(script)) {
    sockaddr_in address{AF_INET, 0, {htonl(INADDR_LOOPBACK)}, {}};
    socklen_t size = sizeof(address);
    auto* generic = reinterpret_cast<sockaddr*>(&address);
    CHECK(::bind(listener_, generic, size) == 0 && ::listen(listener_, 8) == 0 &&
          ::getsockname(listener_, generic, &size) == 0);
    url = "http://127.0.0.1:" + std::to_string(ntohs(address.sin_port));
    store =
        std::move(*archive::S3Store::open({.store = url + "/b/app", .id = "ID7", .secret = "hush"}, times));
    thread_ = std::thread([this] { serve(); });
  }
  ~ScriptedS3() {
    store.reset();
    refuse_connections();
    thread_.join();
    ::close(listener_);
  }

  void refuse_connections() const { ::shutdown(listener_, SHUT_RDWR); }
  static bool send(int socket, const std::string& text) {
    return ::send(socket, text.data(), text.size(), MSG_NOSIGNAL) > 0;
  }
  static bool answer(int socket, int status, const std::string& body = "") {
    return send(socket, "HTTP/1.1 " + std::to_string(status) +
                            " X\r\nContent-Length: " + std::to_string(body.size()) + "\r\n\r\n" + body);
  }
  static bool refuse(int socket, int status, const std::string& code) {
    return answer(socket, status, "<Error><Code>" + code + "</Code><Message>not ID7</Message></Error>");
  }
  static bool page(int socket, const std::string& key, const std::string& token) {
    return answer(socket, 200,
                  "<ListBucketResult><Contents><Key>" + key + "</Key><Size>1</Size></Contents><IsTruncated>" +
                      (token.empty() ? "false" : "true") + "</IsTruncated><NextContinuationToken>" + token +
                      "</NextContinuationToken></ListBucketResult>");
  }

  // Returns the names, and then the error.
  std::string listed(const std::string& after = "") const {
    std::string names;
    const Status status = store->list("", after,
                                      [&](const std::string& name, uint64_t) {
                                        names += name + " ";
                                        return Status::ok();
                                      },
                                      {});
    return names + status.message();
  }

  std::string url;
  std::unique_ptr<archive::Store> store;
  std::atomic<int> connections = 0;
  std::atomic<int> requests = 0;

 private:
  void serve() {
    for (int socket = -1; (socket = ::accept4(listener_, nullptr, nullptr, SOCK_CLOEXEC)) >= 0;
         ::close(socket)) {
      connections++;
      serve_connection(socket);
    }
  }
  void serve_connection(int socket) {
    constexpr std::string_view kEndOfHead = "\r\n\r\n";
    std::string received;
    char bytes[4096];
    for (ssize_t size = 0; (size = ::recv(socket, bytes, sizeof(bytes), 0)) > 0;) {
      received.append(bytes, static_cast<size_t>(size));
      for (size_t end = 0; (end = received.find(kEndOfHead)) != std::string::npos;) {
        if (!script_(socket, requests++)) return;
        received.erase(0, end + kEndOfHead.size());
      }
    }
  }

  const Script script_;
  const int listener_ = ::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
  std::thread thread_;
};

}  // namespace

TEST_GROUP(S3Store){};

TEST(S3Store, a_connection_is_kept_and_is_replaced_if_the_server_has_closed_it) {
  ScriptedS3 server(
      [](int socket, int number) { return ScriptedS3::answer(socket, 200, "x") && number != 1; });
  for (int i = 0; i < 4; i++) CHECK(*server.store->get("a", {}) == Bytes{'x'});
  LONGS_EQUAL(2, server.connections);
}

TEST(S3Store, overload_and_lost_answers_are_retried_three_times) {
  ScriptedS3 server([](int socket, int number) {
    return number == 2 ? ScriptedS3::answer(socket, 200)
                       : number != 1 && ScriptedS3::refuse(socket, 503, "SlowDown");
  });
  CHECK(server.store->put("a", {}, {}).is_ok());
  STRCMP_CONTAINS("/b/app/a: HTTP 503 SlowDown (not [hidden])",
                  server.store->put("a", {}, {}).message().c_str());
  LONGS_EQUAL(7, server.requests);
}

TEST(S3Store, within_the_retry_time_every_temporary_failure_is_retried) {
  ScriptedS3 server(
      [](int socket, int number) {
        if (number == 0) return true;  // a timeout
        if (number == 1) return ScriptedS3::refuse(socket, 400, "RequestTimeout");
        if (number == 2) return ScriptedS3::answer(socket, 429);
        if (number == 3) return ScriptedS3::answer(socket, 522);
        return ScriptedS3::page(socket, "app/a", "");
      },
      {1h, 200ms});
  STRCMP_EQUAL("a ", server.listed().c_str());
}

TEST(S3Store, retries_end_with_the_retry_time_or_when_they_are_cancelled) {
  const auto overloaded = [](int socket, int) { return ScriptedS3::refuse(socket, 503, "SlowDown"); };
  STRCMP_CONTAINS("SlowDown", ScriptedS3(overloaded, {10ms, 100s}).listed().c_str());
  ScriptedS3 server(overloaded, {1h, 100s});
  STRCMP_EQUAL("interrupted",
               server.store->get("a", [&] { return server.requests > 4; }).status().message().c_str());
}

TEST(S3Store, a_permanent_failure_is_not_retried_and_names_its_remedy) {
  ScriptedS3 server(
      [](int socket, int number) {
        if (number < 4) return ScriptedS3::refuse(socket, 403, "AccessDenied");
        if (number < 6) return ScriptedS3::refuse(socket, 404, number == 4 ? "NoSuchBucket" : "NoSuchKey");
        return ScriptedS3::send(
            socket, "HTTP/1.1 301 X\r\nX-Amz-Bucket-Region: eu-west-1\r\nContent-Length: 0\r\n\r\n");
      },
      {1h, 100s});
  STRCMP_CONTAINS("permission s3:ListBucket", server.listed().c_str());
  STRCMP_CONTAINS("permission s3:GetObject", server.store->get("a", {}).status().message().c_str());
  STRCMP_CONTAINS("permission s3:PutObject", server.store->put("a", {}, {}).message().c_str());
  STRCMP_CONTAINS("permission s3:DeleteObject", server.store->remove("a", {}).message().c_str());
  STRCMP_CONTAINS("NoSuchBucket", server.listed().c_str());
  STRCMP_CONTAINS("addressing_style=virtual", server.listed().c_str());
  STRCMP_CONTAINS("the bucket is in eu-west-1", server.listed().c_str());
  LONGS_EQUAL(7, server.requests);
}

TEST(S3Store, a_refused_connection_is_retried_for_long_only_if_the_server_has_answered_before) {
  for (const bool has_answered : {false, true}) {
    ScriptedS3 server([](int socket, int) { return !ScriptedS3::answer(socket, 200); }, {1h, 100s});
    if (has_answered) CHECK(server.store->get("a", {}).is_ok());
    server.refuse_connections();
    int checks = 0;  // the three brief retries take fewer than 25
    const Status status = server.store->get("a", [&] { return ++checks > 30; }).status();
    CHECK(status.code() == (has_answered ? interrupted().code() : Code::kIo));
  }
}

TEST(S3Store, a_temporary_key_is_renewed_early_and_is_used_until_it_expires_if_that_fails) {
  ScriptedS3 agent([](int socket, int number) {
    const std::string json = R"({"SecretAccessKey": "s", "Expiration": "1970-01-01T0)" +
                             std::to_string(number + 1) + R"(:00:00Z", "AccessKeyId": "key)" +
                             std::to_string(number) + "\"}";
    return number < 2 ? ScriptedS3::answer(socket, 200, json) : ScriptedS3::answer(socket, 500);
  });
  const archive::Settings settings{.credential_source = {.kind = archive::CredentialSource::Kind::kContainer,
                                                         .url = *archive::parse_url(agent.url)}};
  archive::CredentialProvider provider(settings);
  const auto key_at = [&](time_t now) {
    const Result<archive::Credentials> key = provider.get(now, {});
    return (key ? key->id : key.status().message()) + " after " + std::to_string(agent.requests);
  };
  STRCMP_EQUAL("key0 after 1", key_at(0).c_str());
  STRCMP_EQUAL("key0 after 1", key_at(3299).c_str());
  STRCMP_EQUAL("key1 after 2", key_at(3300).c_str());
  STRCMP_EQUAL("key1 after 3", key_at(7000).c_str());
  STRCMP_EQUAL("key1 after 3", key_at(7001).c_str());
  STRCMP_EQUAL("cannot get the credentials of the container: HTTP 500 after 4", key_at(7200).c_str());
}

TEST(S3Store, only_a_missing_key_is_not_found) {
  ScriptedS3 server([](int socket, int number) {
    return ScriptedS3::refuse(socket, 404, number < 3 ? "NoSuchKey" : "NoSuchBucket");
  });
  CHECK(server.store->get("a", {}).status().code() == Code::kNotFound && server.store->remove("a", {}));
  CHECK(server.store->list("", "", {}, {}).code() == Code::kIo);
  CHECK(server.store->get("a", {}).status().code() == Code::kIo && !server.store->remove("a", {}));
}

TEST(S3Store, an_answer_before_the_whole_body_can_only_be_a_refusal) {
  ScriptedS3 server([](int socket, int number) {
    (void)(number == 0 ? ScriptedS3::refuse(socket, 403, "AccessDenied") : ScriptedS3::answer(socket, 200));
    return false;
  });
  const Bytes large(8 << 20);
  STRCMP_CONTAINS("HTTP 403 AccessDenied", server.store->put("a", large, {}).message().c_str());
  CHECK(!server.store->put("a", large, {}));
}

TEST(S3Store, a_silent_or_trickling_server_times_out) {
  for (const bool trickles : {false, true}) {
    ScriptedS3 server(
        [&](int socket, int) {
          ScriptedS3::send(socket, "HTTP/1.1 200 OK\r\nContent-Length: 1000000\r\n\r\n");
          while (trickles && ScriptedS3::send(socket, "x"))
            std::this_thread::sleep_for(std::chrono::milliseconds(5));
          return true;
        },
        {0s, 100ms});
    CHECK(server.store->get("a", {}).status().code() == Code::kTimeout);
  }
}

TEST(S3Store, a_wait_can_be_cancelled) {
  ScriptedS3 server([](int, int) { return true; });
  STRCMP_EQUAL("interrupted",
               server.store->get("a", [&] { return server.requests > 0; }).status().message().c_str());
}

TEST(S3Store, a_listing_follows_its_tokens_and_skips_what_was_not_asked_for) {
  ScriptedS3 server([](int socket, int number) {
    const char* keys[] = {"app/a", "app/b/", "app/b/1", "app/c.txt", "other/d", "app/e"};
    return ScriptedS3::page(socket, keys[number], number < 5 ? "t" : "");
  });
  STRCMP_EQUAL("b/1 e ", server.listed("a").c_str());
}

TEST(S3Store, a_looping_listing_is_an_error) {
  ScriptedS3 looping([](int socket, int number) {
    return ScriptedS3::page(socket, "app/" + std::to_string(number % 3), std::to_string(number));
  });
  STRCMP_CONTAINS("repeats a page", looping.listed().c_str());
}

TEST(S3Store, an_endless_listing_is_an_error) {
  constexpr int kPages = 21'000;  // above the limit; without a limit the test fails instead of hanging
  ScriptedS3 endless([](int socket, int number) {
    return ScriptedS3::page(socket, std::to_string(number), number < kPages ? "t" : "");
  });
  STRCMP_CONTAINS("the listing is too long", endless.listed().c_str());
}
