// Reads the b-trees of one state of a database (section 1.6 of SQLite's file format).
//
// The pages are not trusted. Every offset, page number and depth is checked, and no page is visited twice, so a
// malformed database gives kCorrupt in a time that is linear in its size. One thread.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "codec/base/status.h"
#include "codec/bytes.h"

namespace dqlite::extension::archive {

// Containers that are indexed by page numbers. These come from the archive, so a high one must not cost memory for all
// lower ones. One thread.

// An array of integers that are 0 until they are set. It allocates blocks on demand.
template <typename T>
class SparseArray {
 public:
  [[nodiscard]] T get(uint32_t index) const {
    const size_t block = index / kBlockSize;
    return block < blocks_.size() && blocks_[block] ? (*blocks_[block])[index % kBlockSize] : 0;
  }

  void set(uint32_t index, T value) {
    const size_t block = index / kBlockSize;
    if (block >= blocks_.size()) blocks_.resize(block + 1);
    if (!blocks_[block]) blocks_[block] = std::make_unique<std::array<T, kBlockSize>>();
    (*blocks_[block])[index % kBlockSize] = value;
  }

 private:
  static constexpr size_t kBlockSize = 4096 / sizeof(T);

  std::vector<std::unique_ptr<std::array<T, kBlockSize>>> blocks_;
};

// A bit for each page. The time of `clear` depends on the members, and not on the size of the database.
class PageSet {
 public:
  [[nodiscard]] bool contains(uint32_t number) const {
    return (words_.get(number / 64) & bit_of(number)) != 0;
  }

  // Returns false if the page was a member already.
  bool insert(uint32_t number) {
    const uint64_t word = words_.get(number / 64);
    if (word == 0) used_words_.push_back(number / 64);
    words_.set(number / 64, word | bit_of(number));
    return (word & bit_of(number)) == 0;
  }

  void clear() {
    for (const uint32_t index : used_words_) words_.set(index, 0);
    used_words_.clear();
  }

 private:
  static uint64_t bit_of(uint32_t number) { return uint64_t{1} << (number % 64); }

  SparseArray<uint64_t> words_;
  std::vector<uint32_t> used_words_;
};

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

// Reads the table sqlite_schema from pages (section 2.6 of SQLite's file format). One thread.
struct SchemaObject {
  int64_t rowid = 0;
  uint32_t root = 0;  // 0 unless it is a table that is not virtual
  uint64_t sql_hash = 0;
};

// By name and type, in UTF-8. A trigger may have the name of a table.
using Schema = std::map<std::pair<std::string, std::string>, SchemaObject>;

// Visits the pages of sqlite_schema. kCorrupt: one of its rows is malformed.
Result<Schema> read_schema(TreeReader& reader);

}  // namespace dqlite::extension::archive
