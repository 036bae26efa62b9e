#include "codec/tuple.h"

#include <CppUTest/TestHarness.h>

#include <bit>
#include <cmath>
#include <limits>
#include <string>

#include "random_bytes.h"

using namespace dqlite;
using namespace dqlite::codec;

namespace {

const std::vector<ValueType> kAllTypes{ValueType::kInteger, ValueType::kFloat,  ValueType::kText,
                                       ValueType::kBlob,    ValueType::kNull,   ValueType::kUnixTime,
                                       ValueType::kIso8601, ValueType::kBoolean};

bool same(const Value& a, const Value& b) {
  return a.type == b.type && a.integer == b.integer &&
         std::bit_cast<uint64_t>(a.real) == std::bit_cast<uint64_t>(b.real) &&
         std::equal(a.bytes.begin(), a.bytes.end(), b.bytes.begin(), b.bytes.end());
}

void check_same(const std::vector<Value>& expected, const Result<std::vector<Value>>& found) {
  CHECK_TRUE(found.is_ok());
  LONGS_EQUAL(expected.size(), found->size());
  for (size_t i = 0; i < expected.size(); i++) CHECK_TRUE(same(expected[i], (*found)[i]));
}

void check_round_trip(const std::vector<Value>& values) {
  Bytes row;
  write_row(row, values);
  LONGS_EQUAL(0, row.size() % 8);
  Reader reader(row);
  check_same(values, read_row(reader, values.size()));
  CHECK_TRUE(reader.finished());
  for (const ParameterLayout layout : {ParameterLayout::kNarrow, ParameterLayout::kWide}) {
    if (layout == ParameterLayout::kNarrow && values.size() > 255) continue;
    Bytes parameters;
    write_parameters(parameters, values, layout);
    LONGS_EQUAL(0, parameters.size() % 8);
    Reader again(parameters);
    check_same(values, read_parameters(again, layout));
    CHECK_TRUE(again.finished());
  }
}

// Returns a value of the given type, made of `number` or `content`.
Value value_of(ValueType type, int64_t number, const std::string& content) {
  Value value = text_value(content);
  value.type = type;
  if (type != ValueType::kText && type != ValueType::kIso8601 && type != ValueType::kBlob) value.bytes = {};
  if (type == ValueType::kInteger || type == ValueType::kUnixTime) value.integer = number;
  if (type == ValueType::kBoolean) value.integer = number & 1;
  if (type == ValueType::kFloat) value.real = static_cast<double>(number) / 3;
  return value;
}

}  // namespace

TEST_GROUP(Tuple){};

TEST(Tuple, a_row_has_the_bytes_of_the_format) {
  Bytes out;
  write_row(out, std::vector<Value>{integer_value(7), text_value("ab"), Value{}});
  CHECK(out == (Bytes{0x31, 5,   0, 0, 0, 0, 0, 0, 7, 0, 0, 0, 0, 0, 0, 0,  //
                      'a',  'b', 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0}));
}

TEST(Tuple, parameters_have_the_bytes_of_both_layouts) {
  const std::vector<Value> values{integer_value(7), text_value("ab"), Value{}};
  Bytes narrow;
  write_parameters(narrow, values, ParameterLayout::kNarrow);
  CHECK(Bytes(narrow.begin(), narrow.begin() + 8) == (Bytes{3, 1, 3, 5, 0, 0, 0, 0}));
  Bytes wide;
  write_parameters(wide, values, ParameterLayout::kWide);
  CHECK(Bytes(wide.begin(), wide.begin() + 8) == (Bytes{3, 0, 0, 0, 1, 3, 5, 0}));
  CHECK(Bytes(narrow.begin() + 8, narrow.end()) == Bytes(wide.begin() + 8, wide.end()));
}

TEST(Tuple, no_parameters_are_nothing_or_a_count_of_zero) {
  Bytes out;
  write_parameters(out, {}, ParameterLayout::kNarrow);
  CHECK_TRUE(out.empty());
  Reader nothing(out);
  LONGS_EQUAL(0, read_parameters(nothing, ParameterLayout::kNarrow)->size());
  const Bytes zero(8);
  Reader counted(zero);
  LONGS_EQUAL(0, read_parameters(counted, ParameterLayout::kWide)->size());
}

TEST(Tuple, every_type_round_trips_in_every_column) {
  for (size_t count = 1; count <= 40; count++) {
    std::vector<Value> values;
    std::vector<std::string> contents;
    contents.reserve(count);
    for (size_t i = 0; i < count; i++) {
      contents.emplace_back(i, 'x');
      values.push_back(value_of(kAllTypes[(i + count) % 8], static_cast<int64_t>(i) - 5, contents.back()));
    }
    check_round_trip(values);
  }
}

TEST(Tuple, the_ends_of_the_numbers_come_back) {
  const double infinity = std::numeric_limits<double>::infinity();
  check_round_trip({integer_value(std::numeric_limits<int64_t>::min()),
                    integer_value(std::numeric_limits<int64_t>::max()), integer_value(-1),
                    real_value(std::numeric_limits<double>::denorm_min()), real_value(-infinity),
                    real_value(-0.0), real_value(std::nan("")), text_value(""), blob_value({})});
}

TEST(Tuple, a_wide_table_and_more_parameters_than_the_narrow_layout_has) {
  std::vector<Value> values;
  for (int64_t i = 0; i < 2000; i++) values.push_back(integer_value(i));
  check_round_trip(values);
}

TEST(Tuple, a_blob_may_hold_anything_and_its_padding_is_zero) {
  const Bytes content{0, 0xff, 0};
  Bytes out(3, 0xaa);  // old content must not show up in the padding
  out.clear();
  write_blob(out, content);
  CHECK(out == (Bytes{3, 0, 0, 0, 0, 0, 0, 0, 0, 0xff, 0, 0, 0, 0, 0, 0}));
}

TEST(Tuple, garbage_in_paddings_is_ignored) {
  const Bytes bytes{1, 3, 0xde, 0xad, 0xbe, 0xef, 0xff, 0xff, 'a', 0, 0x12, 0x34, 0x56, 0x78, 0x9a, 0xbc};
  Reader reader(bytes);
  const Result<std::vector<Value>> values = read_parameters(reader, ParameterLayout::kNarrow);
  CHECK_TRUE(values.is_ok());
  CHECK((*values)[0].text() == "a");
}

TEST(Tuple, unknown_types_are_refused) {
  for (int type = 0; type < 16; type++) {
    Bytes bytes(64);
    bytes[0] = static_cast<uint8_t>(type);
    Reader reader(bytes);
    const bool is_known = (type >= 1 && type <= 5) || (type >= 9 && type <= 11);
    CHECK_EQUAL(is_known, read_row(reader, 1).is_ok());
  }
}

TEST(Tuple, claims_beyond_the_bytes_are_refused_before_anything_is_allocated) {
  const Bytes many(16, 0xff);  // 4294967295 parameters
  Reader parameters(many);
  CHECK_FALSE(read_parameters(parameters, ParameterLayout::kWide).is_ok());
  Reader row(many);
  CHECK_FALSE(read_row(row, SIZE_MAX).is_ok());
  const Bytes blob{4, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff};
  Reader reader(blob);
  CHECK_FALSE(read_row(reader, 1).is_ok());
}

TEST(Tuple, any_bytes_decode_to_values_or_an_error) {
  const Bytes blob{1, 2, 3};
  const std::vector<Value> values{integer_value(7), text_value("hello"), blob_value(blob), real_value(1)};
  Bytes whole;
  write_parameters(whole, values, ParameterLayout::kNarrow);
  for (size_t size = 1; size < whole.size(); size++) {
    const Bytes cut(whole.begin(), whole.begin() + static_cast<ptrdiff_t>(size));
    Reader reader(cut);
    const Result<std::vector<Value>> read = read_parameters(reader, ParameterLayout::kNarrow);
    CHECK_FALSE(read.is_ok());
    CHECK_FALSE(read.status().message().empty());
  }
  test::Random random(1);
  for (int round = 0; round < 20000; round++) {
    const Bytes changed = random.mutate(whole);
    Reader narrow(changed);
    (void)read_parameters(narrow, ParameterLayout::kNarrow);
    Reader wide(changed);
    (void)read_parameters(wide, ParameterLayout::kWide);
    Reader row(changed);
    (void)read_row(row, random.below(40));
  }
}
