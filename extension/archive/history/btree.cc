#include "extension/archive/history/btree.h"

#include <algorithm>
#include <array>
#include <string>
#include <utility>

#include "codec/big_endian.h"
#include "codec/checksum.h"

namespace dqlite::extension::archive {
namespace {

constexpr uint32_t kFileHeaderBytes = 100;
constexpr uint32_t kLeastUsableBytes = 480;
constexpr size_t kMostTreeDepth = 20;  // SQLite's own limit

// Returns how much of a record of `size` bytes is on its b-tree page.
uint64_t local_size(uint64_t size, uint32_t usable_size, bool has_rowid) {
  const uint64_t most = has_rowid ? usable_size - 35 : (usable_size - 12) * 64 / 255 - 23;
  if (size <= most) return size;
  const uint64_t least = (usable_size - 12) * 32 / 255 - 23;
  const uint64_t rest = least + (size - least) % (usable_size - 4);
  return rest <= most ? rest : least;
}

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

Status malformed_page(uint32_t number, const char* cause) {
  return {Code::kCorrupt, "malformed database: page " + std::to_string(number) + " " + cause};
}

uint64_t big_endian(ByteView bytes) {
  uint64_t value = 0;
  for (const uint8_t byte : bytes) value = value << 8 | byte;
  return value;
}

uint64_t read_varint(codec::Reader& reader) {
  uint64_t value = 0;
  for (int i = 0; i < 8; i++) {
    const uint8_t byte = reader.u8();
    value = value << 7 | (byte & 0x7f);
    if (byte < 0x80) return value;
  }
  return value << 8 | reader.u8();
}

uint32_t TreePage::cell_offset(uint32_t cell) const {
  const uint8_t* pointer = bytes->data() + pointers_offset + 2 * cell;
  return uint32_t{pointer[0]} << 8 | pointer[1];
}

uint32_t TreePage::child(uint32_t position) const {
  return codec::get_big_endian(bytes->data() +
                               (position < cell_count ? cell_offset(position) : pointers_offset - 4));
}

Result<TreeRow> TreePage::row(uint32_t cell) const {
  codec::Reader reader(ByteView(*bytes).first(usable_size).subspan(cell_offset(cell) + (is_leaf ? 0 : 4)));
  TreeRow found{.size = read_varint(reader)};
  if (has_rowid) found.rowid = static_cast<int64_t>(read_varint(reader));
  found.local = reader.raw(local_size(found.size, usable_size, has_rowid));
  const bool overflows = found.local.size() < found.size;
  if (overflows) found.overflow = static_cast<uint32_t>(big_endian(reader.raw(4)));
  if (reader.failed() || (overflows && found.overflow == 0))
    return malformed_page(number, "has an incomplete cell");
  return found;
}

Status TreeReader::open(uint32_t page_count, ReadPage read) {
  page_count_ = page_count;
  read_ = std::move(read);
  visited_.clear();
  if (page_count == 0) return Status::ok();
  DQLITE_TRY_VALUE(const SharedBytes first, read_(1));
  const ByteView page = *first;
  usable_size_ = static_cast<uint32_t>(page.size()) - page[20];
  text_encoding_ = big_endian(page.subspan(56, 4));
  return usable_size_ < kLeastUsableBytes ? malformed_page(1, "reserves too many bytes") : Status::ok();
}

Status TreeReader::check_number(uint32_t number) const {
  return number == 0 || number > page_count_ ? malformed_page(number, "does not exist") : Status::ok();
}

Status TreeReader::visit(uint32_t number) {
  return visited_.insert(number) ? Status::ok() : malformed_page(number, "is used twice");
}

Status TreeReader::link(uint32_t parent, uint32_t child) {
  Status status = check_number(child);
  if (status && parents_ != nullptr) parents_->set(child, parent);
  return status;
}

Result<TreePage> TreeReader::tree_page(uint32_t number, size_t depth) const {
  DQLITE_TRY(check_number(number));
  if (depth >= kMostTreeDepth) return malformed_page(number, "is too deep in its b-tree");
  DQLITE_TRY_VALUE(SharedBytes bytes, read_(number));
  TreePage page{.bytes = std::move(bytes), .number = number, .usable_size = usable_size_};
  const uint32_t header = number == 1 ? kFileHeaderBytes : 0;
  const uint8_t type = (*page.bytes)[header];
  page.is_leaf = type == 10 || type == 13;
  page.has_rowid = type == 5 || type == 13;
  if (!page.is_leaf && !page.has_rowid && type != 2) return malformed_page(number, "is not a b-tree page");
  page.cell_count = static_cast<uint32_t>(big_endian(ByteView(*page.bytes).subspan(header + 3, 2)));
  page.pointers_offset = header + (page.is_leaf ? 8 : 12);
  const uint32_t pointers_end = page.pointers_offset + 2 * page.cell_count;
  if (pointers_end > usable_size_) return malformed_page(number, "has too many cells");
  for (uint32_t cell = 0; cell < page.cell_count; cell++) {
    const uint32_t offset = page.cell_offset(cell);
    if (offset < pointers_end || offset > usable_size_ - 4)
      return malformed_page(number, "has an invalid cell pointer");
  }
  return page;
}

Status TreeReader::read_record(const TreeRow& row, const std::function<void(ByteView)>& take) {
  take(row.local);
  uint32_t number = row.overflow;
  for (uint64_t missing = row.size - row.local.size(); missing > 0;) {
    DQLITE_TRY(visit(number));
    DQLITE_TRY_VALUE(const SharedBytes page, read_(number));
    const size_t size = std::min<uint64_t>(missing, usable_size_ - 4);
    take(ByteView(*page).subspan(4, size));
    missing -= size;
    if (missing == 0) break;
    const uint32_t next = codec::get_big_endian(page->data());
    DQLITE_TRY(link(number, next));
    number = next;
  }
  return Status::ok();
}

Result<uint64_t> TreeReader::hash_record(const TreeRow& row) {
  if (row.overflow == 0) return codec::checksum(row.local);
  constexpr ptrdiff_t kBlockBytes = 64 << 10;  // more than any page holds
  uint64_t hash = 0;
  unhashed_.clear();
  const Status status = read_record(row, [&](ByteView part) {
    unhashed_.insert(unhashed_.end(), part.begin(), part.end());
    if (std::ssize(unhashed_) < kBlockBytes) return;
    hash = codec::checksum(ByteView(unhashed_).first(kBlockBytes), hash);
    unhashed_.erase(unhashed_.begin(), unhashed_.begin() + kBlockBytes);
  });
  if (!status) return status;
  return codec::checksum(unhashed_, hash);
}

Status TreeCursor::enter(uint32_t number) {
  DQLITE_TRY_VALUE(TreePage page, reader_.tree_page(number, path_.size()));
  if (!path_.empty() && page.has_rowid != path_.back().page.has_rowid)
    return malformed_page(number, "belongs to another kind of b-tree");
  path_.push_back({.page = std::move(page)});
  return reader_.visit(number);
}

Status TreeCursor::move_to(Level& level, uint32_t cell) {
  const TreePage& page = level.page;
  DQLITE_TRY_VALUE(const TreeRow found, page.row(cell));
  level.record_bytes += found.local.size();
  if (level.record_bytes > page.usable_size) return malformed_page(page.number, "has overlapping cells");
  if (page.has_rowid && row_ && found.rowid <= row_->rowid)
    return malformed_page(page.number, "has a rowid out of order");
  row_ = found;
  return found.overflow == 0 ? Status::ok() : reader_.link(page.number, found.overflow);
}

Status TreeCursor::next() {
  if (const std::optional<uint32_t> root = std::exchange(root_, std::nullopt)) DQLITE_TRY(enter(*root));
  while (!path_.empty()) {
    Level& level = path_.back();
    const TreePage& page = level.page;
    const uint32_t step = level.step++;
    if (step >= (page.is_leaf ? page.cell_count : 2 * page.cell_count + 1)) {
      path_.pop_back();
    } else if (page.is_leaf) {
      return move_to(level, step);
    } else if (step % 2 == 0) {
      const uint32_t child = page.child(step / 2);
      DQLITE_TRY(reader_.link(page.number, child));
      if (is_skipped_ && is_skipped_(child)) {
        has_skipped_ = true;
      } else if (Status status = enter(child); !status) {
        return status;
      }
    } else if (!page.has_rowid) {  // only there do interior pages hold rows
      return move_to(level, step / 2);
    }
  }
  row_.reset();
  return Status::ok();
}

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
