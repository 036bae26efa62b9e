#include "extension/archive/history/schema.h"

#include <array>

#include "codec/checksum.h"

namespace dqlite::extension::archive {
namespace {

// The columns type, name, tbl_name, rootpage and sql.
using SchemaColumns = std::array<ByteView, 5>;

std::optional<SchemaColumns> split_schema_record(ByteView record) {
  constexpr std::array<uint8_t, 12> kFixedSizes = {0, 1, 2, 3, 4, 6, 8, 8, 0, 0, 0, 0};
  codec::Reader types(record);
  codec::Reader values(record);
  values.raw(read_varint(types));
  SchemaColumns columns;
  for (ByteView& column : columns) {
    const uint64_t type = read_varint(types);
    column = values.raw(type < kFixedSizes.size() ? kFixedSizes[type] : (type - 12) / 2);
  }
  if (types.failed() || values.failed()) return std::nullopt;
  return columns;
}

void append_utf8(std::string& text, uint32_t point) {
  constexpr std::array<uint32_t, 4> kFirstBytes = {0, 0xc0, 0xe0, 0xf0};
  const int more = point < 0x80 ? 0 : point < 0x800 ? 1 : point < 0x10000 ? 2 : 3;
  text += static_cast<char>(kFirstBytes[more] | point >> 6 * more);
  for (int i = more - 1; i >= 0; i--) text += static_cast<char>(0x80 | (point >> 6 * i & 0x3f));
}

std::string to_utf8(ByteView bytes, uint64_t encoding) {
  if (encoding != 2 && encoding != 3) return {bytes.begin(), bytes.end()};
  const size_t high = encoding == 2 ? 1 : 0;
  const auto unit_at = [&](size_t at) { return uint32_t{bytes[at + high]} << 8 | bytes[at + 1 - high]; };
  std::string text;
  for (size_t at = 0; at + 2 <= bytes.size(); at += 2) {
    uint32_t point = unit_at(at);
    if ((point & 0xfc00) == 0xd800 && at + 4 <= bytes.size()) {
      at += 2;
      point = 0x10000 + ((point & 0x3ff) << 10 | (unit_at(at) & 0x3ff));
    }
    append_utf8(text, point);
  }
  return text;
}

}  // namespace

Result<Schema> read_schema(TreeReader& reader) {
  Schema schema;
  if (reader.page_count() == 0) return schema;
  TreeCursor cursor(reader, 1);
  while (true) {
    DQLITE_TRY(cursor.next());
    if (cursor.row() == nullptr) return schema;
    Bytes record;
    const auto append = [&record](ByteView part) { record.insert(record.end(), part.begin(), part.end()); };
    DQLITE_TRY(reader.read_record(*cursor.row(), append));
    const std::optional<SchemaColumns> columns = split_schema_record(record);
    if (!columns) return Status(Code::kCorrupt, "malformed database: sqlite_schema has an incomplete row");
    const auto& [type, name, table_name, root, sql] = *columns;
    const std::string type_text = to_utf8(type, reader.text_encoding());
    schema[{to_utf8(name, reader.text_encoding()), type_text}] = {
        .rowid = cursor.row()->rowid,
        .root = type_text == "table" ? static_cast<uint32_t>(big_endian(root)) : 0,
        .sql_hash = codec::checksum(sql, codec::checksum(table_name))};
  }
}

}  // namespace dqlite::extension::archive
