#include "codec/archive_object.h"

#include <CppUTest/TestHarness.h>

#include "tests/codec/random_bytes.h"

using namespace dqlite;
using namespace dqlite::codec;

TEST_GROUP(ArchiveObject) {
  const Bytes hello{'h', 'e', 'l', 'l', 'o'};

  static Bytes finished(Bytes object) {
    finish_archive_object("a/b", object);
    return object;
  }
  static Bytes stored(const Bytes& content) {
    return finished(begin_archive_object(0, {}, content));
  }
  static Result<Bytes> content_of(ByteView object, std::string_view name = "a/b") {
    const Result<ArchiveObject> decoded = decode_archive_object(name, object, 100000);
    return decoded ? archive_object_content(*decoded) : decoded.status();
  }
  // Returns the outcome for an object with a right checksum and this byte in its header.
  Code code_with(size_t offset, uint8_t value) const {
    Bytes object = begin_archive_object(0, {}, hello);
    object[offset] = value;
    return content_of(finished(object)).status().code();
  }
};

TEST(ArchiveObject, the_example_of_the_format_is_written_and_read_as_documented) {
  Bytes expected{0x44, 0x51, 0x41, 0x52, 0x01, 0x00, 0x00, 0x00};
  expected.resize(48);
  Writer(expected).raw(Bytes{0x05, 0x00, 0x00, 0x00, 0x50, 0x68, 0x65, 0x6c, 0x6c, 0x6f, 0x8f, 0xa9, 0xc6,
                             0xb2, 0x67, 0x02, 0x80, 0x84});
  CHECK(stored(hello) == expected);
  CHECK(*content_of(expected) == hello);
}

TEST(ArchiveObject, any_content_comes_back) {
  test::Random random{7};
  for (const Bytes& content : {Bytes(), Bytes(1), Bytes(100000), random.bytes(70000)})
    CHECK(*content_of(stored(content)) == content);
  CHECK(stored(Bytes(100000)).size() < 1000);
}

TEST(ArchiveObject, every_changed_bit_every_cut_and_another_name_are_corrupt) {
  const Bytes object = stored(hello);
  for (size_t bit = 0; bit < 8 * object.size(); bit++) {
    Bytes changed = object;
    changed[bit / 8] ^= 1 << bit % 8;
    CHECK(content_of(changed).status().code() == Code::kCorrupt);
    CHECK(content_of(ByteView(object).first(bit / 8)).status().code() == Code::kCorrupt);
  }
  CHECK(content_of(object, "a/c").status().code() == Code::kCorrupt);
}

TEST(ArchiveObject, content_above_the_limit_is_refused_before_it_is_decompressed) {
  const Bytes object = stored(Bytes(1000));
  CHECK(decode_archive_object("a/b", object, 1000).is_ok());
  CHECK(decode_archive_object("a/b", object, 999).status().code() == Code::kCorrupt);
}

TEST(ArchiveObject, a_later_version_is_unsupported_and_a_false_size_is_corrupt) {
  CHECK(code_with(4, 2) == Code::kUnsupported);
  CHECK(code_with(4, 0) == Code::kCorrupt);
  CHECK(code_with(48, 4) == Code::kCorrupt);
  CHECK(code_with(48, 6) == Code::kCorrupt);
  CHECK(code_with(51, 0xff) == Code::kCorrupt);
}
