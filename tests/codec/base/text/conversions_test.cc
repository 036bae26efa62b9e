#include "codec/base/text/conversions.h"

// CppUTest comes last, since it redefines `new`.
#include <CppUTest/TestHarness.h>

namespace dqlite::base {

TEST_GROUP(Conversions){};

TEST(Conversions, a_number_must_be_the_whole_text) {
  CHECK(whole_number("007") == 7U);
  CHECK(whole_number("fF", 16) == 255U);
  CHECK(whole_number("18446744073709551615") == UINT64_MAX);
  for (const char* text : {"", " 7", "7 ", "7a", "-7", "+7", "18446744073709551616"})
    CHECK_TEXT(!whole_number(text), text);
}

TEST(Conversions, each_byte_has_two_digits) {
  const uint8_t bytes[] = {0x00, 0x0a, 0xf1};
  STRCMP_EQUAL("000af1", hex_of_bytes(bytes).c_str());
}

TEST(Conversions, a_replacement_is_not_searched_again) {
  STRCMP_EQUAL("a//b//", with_replaced("a/b/", "/", "//").c_str());
  STRCMP_EQUAL("ab", with_replaced("a//b", "/", "").c_str());
}

}  // namespace dqlite::base
