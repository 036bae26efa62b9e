#include <CppUTest/TestHarness.h>

#include "codec/page_diff.h"
#include "tests/codec/random_bytes.h"

using namespace dqlite;
using namespace dqlite::codec;

TEST_GROUP(PageRanges) {
  test::Random random{43};

  Bytes encode(const Bytes& page, const Bytes& previous, size_t room = 4096) {
    Bytes out(room);
    out.resize(encode_ranges(page, previous, out));
    return out;
  }
};

TEST(PageRanges, the_example_of_the_format_is_written_and_read_as_documented) {
  const Bytes previous(512);
  Bytes page = previous;
  page[3] = 7;
  page[4] = 8;
  page[500] = 9;
  const Bytes expected{0x03, 0x02, 0x07, 0x08, 0xef, 0x03, 0x01, 0x09};
  CHECK(encode(page, previous) == expected);
  Bytes applied = previous;
  CHECK_TRUE(apply_ranges(expected, applied));
  CHECK(applied == page);
}

TEST(PageRanges, whatever_changed_comes_back) {
  for (int i = 0; i < 2000; i++) {
    const size_t size = 512U << random.below(8);
    const Bytes previous = random.bytes(size);
    Bytes page = previous;
    for (size_t n = 1 + random.below(9); n > 0; n--) {
      const size_t at = random.below(4) == 0 ? size - 1 : random.below(size);
      const size_t length = std::min<size_t>(size - at, 1 + random.below(random.below(2) == 0 ? 4 : 300));
      for (size_t k = at; k < at + length; k++) page[k] = static_cast<uint8_t>(random.below(256));
    }
    const Bytes ranges = encode(page, previous, 2 * size);
    Bytes applied = previous;
    CHECK_EQUAL(page != previous, apply_ranges(ranges, applied));
    CHECK(applied == page);
    if (!ranges.empty()) CHECK(encode(page, previous, ranges.size() - 1).empty());
  }
}

TEST(PageRanges, hostile_bytes_never_reach_beyond_the_page) {
  const Bytes previous = random.bytes(512);
  for (const Bytes& wrong : {Bytes{}, Bytes{0}, Bytes{0, 0}, Bytes{0, 1}, Bytes{0xff, 0xff, 0xff, 0x01, 1, 1},
                             Bytes{0xff, 0x03, 2, 1, 1}, Bytes{0x80, 0x04, 1, 1}, Bytes{5, 3, 1, 1}}) {
    Bytes page = previous;
    CHECK_FALSE(apply_ranges(wrong, page));
  }
  for (int i = 0; i < 20000; i++) {
    Bytes page = previous;
    (void)apply_ranges(random.bytes(random.below(12)), page);  // for AddressSanitizer
  }
}
