#include "codec/fields.h"

#include <CppUTest/TestHarness.h>

#include "codec/cluster_lock.h"

using namespace dqlite;

namespace {

struct InnerFields {
  uint8_t first = 0;
  uint8_t second = 0;
  static void fields(auto& m, auto& each) { each(m.first, m.second); }
};

struct OuterFields {
  uint16_t number = 0;
  InnerFields inner{};
  uint8_t last = 9;
  static void fields(auto& m, auto& each) { each(m.number, m.inner, m.last); }
};

bool has_valid_fields(const Bytes& bytes, auto&&... values) {
  FieldReader reader(bytes);
  reader(values...);
  return reader.is_valid();
}

}  // namespace

TEST_GROUP(Fields){};

TEST(Fields, the_example_in_the_header_is_what_is_written) {
  CHECK(write_fields(Magic{"DQ"}, uint16_t{1}, std::string("a")) ==
        (Bytes{0x44, 0x51, 1, 0, 1, 0, 0, 0, 0x61}));
}

TEST(Fields, another_magic_is_invalid) {
  CHECK(has_valid_fields({'D', 'Q', 'x'}, Magic{"DQ"}));
  CHECK_FALSE(has_valid_fields({'D', 'x'}, Magic{"DQ"}));
  CHECK_FALSE(has_valid_fields({'D'}, Magic{"DQ"}));
}

TEST(Fields, a_status_is_its_code_and_its_message) {
  const Bytes bytes = write_fields(Status(Code::kBusy, "a"));
  CHECK(bytes == (Bytes{6, 1, 0, 0, 0, 'a'}));
  Status status;
  CHECK(has_valid_fields(bytes, status));
  CHECK(status.code() == Code::kBusy && status.message() == "a");
  CHECK_FALSE(has_valid_fields({200, 0, 0, 0, 0}, status));
}

TEST(Fields, only_whole_last_fields_of_the_message_itself_may_be_missing) {
  const Bytes bytes = write_fields(OuterFields{1, {2, 3}, 4});
  for (size_t size = 0; size <= bytes.size(); size++) {
    OuterFields message;
    FieldReader reader(ByteView(bytes).first(size));
    reader.read_available(message);
    CHECK_EQUAL(size == 1 || size == 3, reader.failed());
    if (!reader.failed()) LONGS_EQUAL(size == bytes.size() ? 4 : 9, message.last);
    CHECK_EQUAL(size == bytes.size(), read_fields(ByteView(bytes).first(size), message));
  }
}

TEST(Fields, read_fields_rejects_invalid_values_of_the_right_length) {
  bool flag = false;
  CHECK(read_fields(Bytes{1}, flag));
  CHECK_FALSE(read_fields(Bytes{2}, flag));

  const auto accepts_claim = [](const char* name, uint32_t takeover_ms) {
    codec::LockRequest request{
        .action = codec::LockRequest::Action::kClaim, .name = name, .takeover_ms = takeover_ms};
    return read_fields(write_fields(request), request);
  };
  CHECK(accepts_claim("web", codec::kMinTakeoverMs));
  CHECK(accepts_claim("web", codec::kMaxTakeoverMs));
  CHECK_FALSE(accepts_claim("web", 0));
  CHECK_FALSE(accepts_claim("a\nb", codec::kMinTakeoverMs));
}
