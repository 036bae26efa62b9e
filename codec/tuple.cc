#include "codec/tuple.h"

#include <algorithm>
#include <bit>
#include <string>

namespace dqlite::codec {
namespace {

constexpr size_t kWord = 8;

size_t padding_of(size_t size) {
  return (kWord - size % kWord) % kWord;
}

void pad(Bytes& out, size_t size) {
  out.insert(out.end(), padding_of(size), 0);
}

bool is_known(uint8_t type) {
  return (type >= static_cast<uint8_t>(ValueType::kInteger) &&
          type <= static_cast<uint8_t>(ValueType::kNull)) ||
         (type >= static_cast<uint8_t>(ValueType::kUnixTime) &&
          type <= static_cast<uint8_t>(ValueType::kBoolean));
}

Status cut_short(const char* what) {
  return {Code::kCorrupt, std::string("malformed message: truncated in ") + what};
}

void write_value(Bytes& out, const Value& value) {
  switch (value.type) {
    case ValueType::kInteger:
    case ValueType::kUnixTime:
      return Writer(out).u64(static_cast<uint64_t>(value.integer));
    case ValueType::kBoolean:
      return Writer(out).u64(value.integer != 0 ? 1 : 0);
    case ValueType::kFloat:
      return Writer(out).u64(std::bit_cast<uint64_t>(value.real));
    case ValueType::kText:
    case ValueType::kIso8601:
      return write_text(out, value.text());
    case ValueType::kBlob:
      return write_blob(out, value.bytes);
    case ValueType::kNull:
      return Writer(out).u64(0);
  }
}

Result<ByteView> read_blob(Reader& reader) {
  const uint64_t size = reader.u64();
  if (reader.failed() || size > reader.remaining()) return cut_short("a blob");
  const ByteView bytes = reader.raw(size);
  reader.raw(padding_of(size));
  if (reader.failed()) return cut_short("the padding of a blob");
  return bytes;
}

// `value` has its type already.
Status read_value(Reader& reader, Value& value) {
  if (value.type == ValueType::kText || value.type == ValueType::kIso8601) {
    DQLITE_TRY_VALUE(std::string_view text, read_text(reader));
    value.bytes = as_bytes(text);
    return Status::ok();
  }
  if (value.type == ValueType::kBlob) {
    DQLITE_TRY_VALUE(ByteView bytes, read_blob(reader));
    value.bytes = bytes;
    return Status::ok();
  }
  const uint64_t word = reader.u64();
  if (reader.failed()) return cut_short("a number");
  if (value.type == ValueType::kFloat) {
    value.real = std::bit_cast<double>(word);
  } else if (value.type == ValueType::kBoolean) {
    value.integer = word != 0 ? 1 : 0;
  } else if (value.type != ValueType::kNull) {
    value.integer = static_cast<int64_t>(word);
  }
  return Status::ok();
}

// `type_of(i)` returns the type of the i-th value. Every value takes at least one word, so what is allocated
// here stays within a few times what has arrived.
template <typename TypeOf>
Result<std::vector<Value>> read_values(Reader& reader, size_t count, TypeOf type_of) {
  if (count > reader.remaining() / kWord) return cut_short("the values");
  std::vector<Value> values(count);
  for (size_t i = 0; i < count; i++) {
    const uint8_t type = type_of(i);
    if (!is_known(type)) {
      return Status(Code::kCorrupt, "malformed message: value " + std::to_string(i + 1) +
                                        " has unknown type " + std::to_string(type));
    }
    values[i].type = static_cast<ValueType>(type);
    DQLITE_TRY(read_value(reader, values[i]));
  }
  return values;
}

}  // namespace

Value integer_value(int64_t integer) {
  return {.type = ValueType::kInteger, .integer = integer};
}

Value real_value(double real) {
  return {.type = ValueType::kFloat, .real = real};
}

Value text_value(std::string_view text) {
  return {.type = ValueType::kText, .bytes = as_bytes(text)};
}

Value blob_value(ByteView bytes) {
  return {.type = ValueType::kBlob, .bytes = bytes};
}

void write_text(Bytes& out, std::string_view text) {
  Writer(out).raw(as_bytes(text));
  out.push_back(0);
  pad(out, text.size() + 1);
}

void write_blob(Bytes& out, ByteView bytes) {
  Writer writer(out);
  writer.u64(bytes.size());
  writer.raw(bytes);
  pad(out, bytes.size());
}

void write_row(Bytes& out, std::span<const Value> row) {
  const size_t types = out.size();
  out.resize(types + (row.size() + 15) / 16 * kWord);
  for (size_t i = 0; i < row.size(); i++) {
    out[types + i / 2] |= static_cast<uint8_t>(static_cast<unsigned>(row[i].type) << (i % 2 * 4));
  }
  for (const Value& value : row) write_value(out, value);
}

void write_parameters(Bytes& out, std::span<const Value> parameters, ParameterLayout layout) {
  if (parameters.empty()) return;
  Writer writer(out);
  const size_t count_size = layout == ParameterLayout::kWide ? 4 : 1;
  if (layout == ParameterLayout::kWide) {
    writer.u32(static_cast<uint32_t>(parameters.size()));
  } else {
    writer.u8(static_cast<uint8_t>(parameters.size()));
  }
  for (const Value& value : parameters) writer.u8(static_cast<uint8_t>(value.type));
  pad(out, count_size + parameters.size());
  for (const Value& value : parameters) write_value(out, value);
}

Result<std::string_view> read_text(Reader& reader) {
  const ByteView rest = reader.rest();
  const auto end = std::find(rest.begin(), rest.end(), 0);
  if (end == rest.end()) return cut_short("a text value");
  const auto size = static_cast<size_t>(end - rest.begin());
  reader.raw(size + 1);
  reader.raw(padding_of(size + 1));
  if (reader.failed()) return cut_short("the padding of a text value");
  return std::string_view(reinterpret_cast<const char*>(rest.data()), size);
}

Result<std::vector<Value>> read_row(Reader& reader, size_t column_count) {
  const size_t words = column_count / 16 + (column_count % 16 != 0 ? 1 : 0);
  if (words > reader.remaining() / kWord) return cut_short("the column types of a row");
  const ByteView types = reader.raw(words * kWord);
  return read_values(reader, column_count,
                     [&](size_t i) { return static_cast<uint8_t>(types[i / 2] >> (i % 2 * 4) & 0xf); });
}

Result<std::vector<Value>> read_parameters(Reader& reader, ParameterLayout layout) {
  if (reader.remaining() == 0) return std::vector<Value>();
  const bool is_wide = layout == ParameterLayout::kWide;
  const size_t count = is_wide ? reader.u32() : reader.u8();
  if (count > reader.remaining()) return cut_short("the parameter types");
  const ByteView types = reader.raw(count);
  reader.raw(padding_of((is_wide ? 4 : 1) + count));
  if (reader.failed()) return cut_short("the parameter types");
  return read_values(reader, count, [&](size_t i) { return types[i]; });
}

}  // namespace dqlite::codec
