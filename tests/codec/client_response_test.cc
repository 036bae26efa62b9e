#include "codec/client_response.h"

#include <CppUTest/TestHarness.h>

#include "random_bytes.h"

using namespace dqlite;
using namespace dqlite::codec;

namespace {

ByteView body_of(const Bytes& message) {
  LONGS_EQUAL(message.size(), kMessageHeaderSize + read_message_header(message).body_size);
  return ByteView(message).subspan(kMessageHeaderSize);
}

Bytes two_rows(bool is_last) {
  Bytes out;
  const std::vector<std::string> names{"id", "name"};
  RowsWriter rows(out, names);
  rows.add(std::vector<Value>{integer_value(1), text_value("one")});
  rows.add(std::vector<Value>{integer_value(2), Value{}});
  LONGS_EQUAL(2, rows.row_count());
  rows.finish(is_last);
  return out;
}

}  // namespace

TEST_GROUP(ClientResponse){};

TEST(ClientResponse, a_failure_has_the_bytes_of_the_format) {
  CHECK(encode_failure({5, "busy"}) ==
        (Bytes{2, 0, 0, 0, 0, 0, 0, 0, 5, 0, 0, 0, 0, 0, 0, 0, 'b', 'u', 's', 'y', 0, 0, 0, 0}));
}

TEST(ClientResponse, a_prepared_statement_has_the_bytes_of_both_schemas) {
  CHECK(encode_statement(3, 2, std::nullopt) ==
        (Bytes{2, 0, 0, 0, 5, 0, 0, 0, 0, 0, 0, 0, 3, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0}));
  CHECK(encode_statement(3, 2, 9) == (Bytes{3, 0, 0, 0, 5, 1, 0, 0, 0, 0, 0, 0, 3, 0, 0, 0,  //
                                            2, 0, 0, 0, 0, 0, 0, 0, 9, 0, 0, 0, 0, 0, 0, 0}));
}

TEST(ClientResponse, the_members_are_listed_with_and_without_their_roles) {
  const std::vector<ClientMember> members{{7, "db1:9001", ClientRole::kSpare}};
  LONGS_EQUAL(8 + 8 + 8 + 16, encode_servers(members, false).size());
  const Bytes with_roles = encode_servers(members, true);
  LONGS_EQUAL(8 + 8 + 8 + 16 + 8, with_roles.size());
  LONGS_EQUAL(2, with_roles[40]);
}

TEST(ClientResponse, what_a_client_reads_comes_back) {
  const Bytes failure = encode_failure({10250, "not leader"});
  CHECK(decode_failure(body_of(failure))->code == 10250);
  CHECK(decode_failure(body_of(failure))->message == "not leader");
  const Bytes server = encode_server(7, "db1:9001", false);
  CHECK(decode_server(body_of(server))->id == 7);
  CHECK(decode_server(body_of(server))->address == "db1:9001");
  const Bytes result = encode_result({-1, 3});
  CHECK(decode_result(body_of(result))->last_row_id == -1);
  CHECK(decode_result(body_of(result))->changes == 3);
}

TEST(ClientResponse, rows_come_back_with_their_names_and_their_marker) {
  for (const bool is_last : {false, true}) {
    const Bytes message = two_rows(is_last);
    const Result<ClientRows> rows = decode_rows(body_of(message));
    CHECK_TRUE(rows.is_ok());
    CHECK_EQUAL(is_last, rows->is_last);
    CHECK(rows->names == (std::vector<std::string_view>{"id", "name"}));
    LONGS_EQUAL(2, rows->rows.size());
    CHECK(rows->rows[0][1].text() == "one");
    CHECK(rows->rows[1][1].type == ValueType::kNull);
  }
}

TEST(ClientResponse, the_head_of_a_dump_counts_what_follows) {
  const Bytes head = encode_dump_head("app.db", 1ULL << 34);
  const MessageHeader header = read_message_header(head);
  CHECK(header.type == static_cast<uint8_t>(ResponseType::kFiles));
  const uint64_t tail_size = encode_dump_tail("app.db").size();
  CHECK(header.body_size == head.size() - kMessageHeaderSize + (1ULL << 34) + tail_size);
}

TEST(ClientResponse, any_bytes_decode_to_rows_or_an_error) {
  test::Random random(3);
  const Bytes message = two_rows(true);
  const Bytes body(message.begin() + kMessageHeaderSize, message.end());
  for (int round = 0; round < 20000; round++) {
    const Bytes changed = random.mutate(body);
    const Result<ClientRows> rows = decode_rows(changed);
    CHECK_TRUE(rows.is_ok() || !rows.status().message().empty());
    (void)decode_failure(changed);
    (void)decode_server(changed);
    (void)decode_result(changed);
  }
}
