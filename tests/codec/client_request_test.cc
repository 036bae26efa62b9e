#include "codec/client_request.h"

#include <CppUTest/TestHarness.h>

#include "random_bytes.h"

using namespace dqlite;
using namespace dqlite::codec;

namespace {

Result<ClientRequest> decoded(const Bytes& message) {
  const MessageHeader header = read_message_header(message);
  LONGS_EQUAL(message.size(), kMessageHeaderSize + header.body_size);
  return decode_request(header, ByteView(message).subspan(kMessageHeaderSize));
}

// Returns one request of each type, with all its fields.
std::vector<ClientRequest> requests() {
  const std::vector<Value> values{integer_value(1), text_value("a")};
  std::vector<ClientRequest> all;
  for (const RequestType type :
       {RequestType::kLeader, RequestType::kClient, RequestType::kInterrupt, RequestType::kRemove,
        RequestType::kCluster, RequestType::kTransfer, RequestType::kDescribe, RequestType::kWeight}) {
    all.push_back({.type = type, .number = 0x0102030405060708});
  }
  all.push_back({.type = RequestType::kOpen, .text = "app.db"});
  all.push_back({.type = RequestType::kDump, .text = "app.db"});
  all.push_back({.type = RequestType::kPrepare, .schema = 1, .number = 1, .text = "SELECT 1"});
  all.push_back({.type = RequestType::kAdd, .number = 5, .text = "db1:9001"});
  all.push_back({.type = RequestType::kAssign, .number = 5, .role = 2});
  all.push_back({.type = RequestType::kAssign, .number = 5});
  all.push_back({.type = RequestType::kFinalize, .number = 1, .statement = 9});
  for (const uint8_t schema : {0, 1}) {
    for (const RequestType type : {RequestType::kExec, RequestType::kQuery}) {
      all.push_back({.type = type, .schema = schema, .number = 1, .statement = 9, .parameters = values});
    }
    for (const RequestType type : {RequestType::kExecSql, RequestType::kQuerySql}) {
      all.push_back(
          {.type = type, .schema = schema, .number = 1, .text = "SELECT ?, ?", .parameters = values});
    }
  }
  return all;
}

}  // namespace

TEST_GROUP(ClientRequest){};

TEST(ClientRequest, prepare_has_the_bytes_of_the_format) {
  CHECK(encode({.type = RequestType::kPrepare, .text = "SELECT 1"}) ==
        (Bytes{3,   0,   0,   0,   4,   0,   0,   0,   0, 0, 0, 0, 0, 0, 0, 0,
               'S', 'E', 'L', 'E', 'C', 'T', ' ', '1', 0, 0, 0, 0, 0, 0, 0, 0}));
}

TEST(ClientRequest, every_request_comes_back) {
  for (const ClientRequest& request : requests()) {
    const Bytes message = encode(request);
    const Result<ClientRequest> read = decoded(message);
    CHECK_TRUE(read.is_ok());
    CHECK(read->type == request.type);
    CHECK(read->schema == request.schema);
    CHECK(read->number == request.number);
    CHECK(read->statement == request.statement);
    CHECK(read->text == request.text);
    CHECK(read->role == request.role);
    LONGS_EQUAL(request.parameters.size(), read->parameters.size());
    for (size_t i = 0; i < request.parameters.size(); i++) {
      CHECK(read->parameters[i].type == request.parameters[i].type);
      CHECK(read->parameters[i].text() == request.parameters[i].text());
    }
  }
}

TEST(ClientRequest, types_that_nobody_answers_are_named) {
  for (const uint8_t type : {2, 11, 20, 255}) {
    Bytes message;
    end_message(message, begin_message(message, type));
    const Result<ClientRequest> read = decoded(message);
    CHECK(read.status().code() == Code::kUnsupported);
    CHECK(read.status().message() == "unrecognized request type " + std::to_string(type));
  }
}

TEST(ClientRequest, a_schema_that_a_request_does_not_have_is_named) {
  ClientRequest request{.type = RequestType::kCluster, .schema = 1};
  CHECK(decoded(encode(request)).status().code() == Code::kUnsupported);
  request = {.type = RequestType::kExecSql, .schema = 2, .text = "SELECT 1"};
  CHECK(decoded(encode(request)).status().code() == Code::kUnsupported);
}

TEST(ClientRequest, a_body_may_be_longer_than_what_is_known_of_it) {
  Bytes message;
  const size_t begin = begin_message(message, static_cast<uint8_t>(RequestType::kDump));
  write_text(message, "app.db");
  write_text(message, "and more");
  end_message(message, begin);
  CHECK(decoded(message)->text == "app.db");
}

TEST(ClientRequest, any_bytes_decode_to_a_request_or_an_error) {
  test::Random random(2);
  for (const ClientRequest& request : requests()) {
    const Bytes message = encode(request);
    for (int round = 0; round < 2000; round++) {
      const Bytes body = random.mutate(Bytes(message.begin() + kMessageHeaderSize, message.end()));
      const Result<ClientRequest> read = decode_request({body.size(), message[4], message[5]}, body);
      CHECK_TRUE(read.is_ok() || !read.status().message().empty());
    }
  }
}
