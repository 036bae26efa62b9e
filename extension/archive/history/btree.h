// Reads the b-trees of one state of a database (section 1.6 of SQLite's file format).
//
// The pages are not trusted. Every offset, page number and depth is checked, and no page is visited twice, so a
// malformed database gives kCorrupt in a time that is linear in its size. One thread.
#pragma once

#include <functional>
#include <optional>
#include <vector>

#include "codec/base/status.h"
#include "codec/bytes.h"
#include "extension/archive/history/page_set.h"

namespace dqlite::extension::archive {

// Returns a page, from 1. All pages have the same valid size.
using ReadPage = std::function<Result<SharedBytes>(uint32_t number)>;

Status malformed_page(uint32_t number, const char* cause);
uint64_t big_endian(ByteView bytes);
// Reads one of SQLite's variable-length integers.
uint64_t read_varint(codec::Reader& reader);

// The cell of a row.
struct TreeRow {
  int64_t rowid = 0;      // 0 in a table WITHOUT ROWID
  uint64_t size = 0;      // of the whole record
  ByteView local{};       // the part of the record that is on the b-tree page
  uint32_t overflow = 0;  // the page on which the record continues, or 0
};

// A page whose header and cell pointers were checked.
struct TreePage {
  SharedBytes bytes{};
  uint32_t number = 0;
  uint32_t usable_size = 0;
  uint32_t pointers_offset = 0;
  uint32_t cell_count = 0;
  bool is_leaf = false;
  bool has_rowid = false;

  [[nodiscard]] uint32_t cell_offset(uint32_t cell) const;
  // An interior page has one child more than it has cells.
  [[nodiscard]] uint32_t child(uint32_t position) const;
  [[nodiscard]] Result<TreeRow> row(uint32_t cell) const;
};

class TreeReader {
 public:
  // If `parents` is given, it gets the page that points to each page that a cursor passes, by page number.
  explicit TreeReader(SparseArray<uint32_t>* parents = nullptr) : parents_(parents) {}

  // Begins to read another state. It is empty if `page_count` is 0.
  Status open(uint32_t page_count, ReadPage read);
  [[nodiscard]] uint32_t page_count() const { return page_count_; }
  // 2 is UTF-16le, 3 is UTF-16be, and anything else is UTF-8.
  [[nodiscard]] uint64_t text_encoding() const { return text_encoding_; }

  // A root has the depth 0. Does not count as a visit.
  Result<TreePage> tree_page(uint32_t number, size_t depth) const;
  // Passes the record of `row` to `take` in parts, and visits its overflow pages.
  Status read_record(const TreeRow& row, const std::function<void(ByteView)>& take);
  // Returns a hash of the record, which does not depend on how it is divided among pages.
  Result<uint64_t> hash_record(const TreeRow& row);
  void forget_visits() { visited_.clear(); }

 private:
  friend class TreeCursor;

  Status check_number(uint32_t number) const;
  Status visit(uint32_t number);
  Status link(uint32_t parent, uint32_t child);

  SparseArray<uint32_t>* const parents_;
  ReadPage read_;
  uint32_t page_count_ = 0;
  uint32_t usable_size_ = 0;
  uint64_t text_encoding_ = 0;
  PageSet visited_;
  Bytes unhashed_;
};

// The rows of one table, in the order of their keys.
class TreeCursor {
 public:
  using IsSkipped = std::function<bool(uint32_t number)>;

  // The cursor leaves out each subtree whose top page `is_skipped`, unless that is the root.
  TreeCursor(TreeReader& reader, uint32_t root, IsSkipped is_skipped = {})
      : reader_(reader), root_(root), is_skipped_(std::move(is_skipped)) {}

  // Moves to the first row, or to the next one.
  Status next();
  // Null after the last row. Valid until `next`.
  [[nodiscard]] const TreeRow* row() const { return row_ ? &*row_ : nullptr; }
  [[nodiscard]] bool has_skipped() const { return has_skipped_; }

 private:
  struct Level {
    TreePage page;
    uint32_t step = 0;  // on an interior page, even steps go to children and odd steps to cells
    size_t record_bytes = 0;
  };

  Status enter(uint32_t number);
  Status move_to(Level& level, uint32_t cell);

  TreeReader& reader_;
  std::optional<uint32_t> root_;  // until the first move
  const IsSkipped is_skipped_;
  std::vector<Level> path_;
  std::optional<TreeRow> row_;
  bool has_skipped_ = false;
};

}  // namespace dqlite::extension::archive
