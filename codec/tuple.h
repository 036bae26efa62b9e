// Typed values in the client protocol of Canonical's dqlite: the rows of a result, and the parameters of a
// statement.
//
// Integers are little-endian, and every part is a multiple of eight bytes, padded with zeros.
//
//   a row          types, 4 bits each, low nibble first, sixteen to a word; then the values in order
//   parameters     count (8 bits, or 32 in the wide layout), types of 8 bits each, padding; then the values
//   a value        INTEGER, UNIXTIME, BOOLEAN, NULL: 8 bytes; FLOAT: 8 bytes, IEEE; TEXT, ISO8601: the bytes,
//                  a NUL and padding; BLOB: a length of 8 bytes, the bytes and padding
//
// Example: the row (7, 'ab', NULL), and its head as parameters:
//
//   31 05 00 00 00 00 00 00 | 07 00 00 00 00 00 00 00 | 61 62 00 00 00 00 00 00 | 0 x 8
//   03 01 03 05 00 00 00 00
//
// A decoded value points into the bytes that it was decoded from. Pure functions; any thread may call them.
#pragma once

#include <span>
#include <string_view>
#include <vector>

#include "codec/base/status.h"
#include "codec/bytes.h"

namespace dqlite::codec {

enum class ValueType : uint8_t {
  kInteger = 1,
  kFloat = 2,
  kText = 3,
  kBlob = 4,
  kNull = 5,
  kUnixTime = 9,  // seconds
  kIso8601 = 10,  // a time as text
  kBoolean = 11,
};

struct Value {
  ValueType type = ValueType::kNull;
  int64_t integer = 0;  // kInteger, kUnixTime, kBoolean
  double real = 0;      // kFloat
  ByteView bytes{};     // kText, kIso8601, kBlob: not owned

  [[nodiscard]] std::string_view text() const {
    return {reinterpret_cast<const char*>(bytes.data()), bytes.size()};
  }
};

// Values of the types that most callers need.
Value integer_value(int64_t integer);
Value real_value(double real);
Value text_value(std::string_view text);
Value blob_value(ByteView bytes);

// The width of the count of parameters: 255 at most, or as many as fit.
enum class ParameterLayout : uint8_t { kNarrow = 0, kWide = 1 };

// `text` must not contain a NUL: the other side would see its end there.
void write_text(Bytes& out, std::string_view text);
void write_blob(Bytes& out, ByteView bytes);
void write_row(Bytes& out, std::span<const Value> row);
// Writes nothing if there are no parameters.
void write_parameters(Bytes& out, std::span<const Value> parameters, ParameterLayout layout);

// Each function moves the reader after what it read. The content of padding is ignored: real clients leave
// garbage there.
Result<std::string_view> read_text(Reader& reader);
Result<std::vector<Value>> read_row(Reader& reader, size_t column_count);
// Returns no parameters if nothing is left to read.
Result<std::vector<Value>> read_parameters(Reader& reader, ParameterLayout layout);

}  // namespace dqlite::codec
