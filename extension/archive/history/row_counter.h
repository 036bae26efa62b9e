// Counts the rows that each transaction has inserted, updated and deleted, from the pages that it has changed.
//
// The counter knows the parent of each page of each table, overflow pages included. For a transaction:
//
// 1. It flags the changed pages and their ancestors. So a subtree with an unflagged top page is unchanged.
// 2. It descends each flagged table through flagged pages only, before and after the transaction.
// 3. It skips the unflagged subtrees that both descents have met, and reads all other rows.
// 4. It compares these rows by rowid. A table WITHOUT ROWID is sorted by collations that only the application may know,
//    so its rows are compared by their hashes, and an update counts as a delete and an insert.
//
// A page that has left its table keeps its last parent. That may flag too many pages, but never too few.
//
// Tables are paired by name, because VACUUM moves their roots and renumbers sqlite_schema. A new name in the row of
// sqlite_schema that had a vanished name is a rename, unless no row of the table is unchanged: DROP and CREATE reuse
// that row, too.
//
// One thread. After an error only the destructor may be called.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <unordered_map>
#include <vector>

#include "codec/base/threads/worker.h"
#include "extension/archive/history/btree.h"
#include "vfs/os/files.h"

namespace dqlite::extension::archive {

// What the comparison of one transaction must remember. It is in memory up to a limit, and beyond that in temporary
// files. One thread.
struct Scratch {
  std::function<Result<std::shared_ptr<vfs::DataFile>>()> create_file;
  Cancel is_cancelled{};          // asked for each page or block that is read
  size_t memory_bytes = 8 << 20;  // for each of the classes below
};

// The content that pages had before a transaction.
class SavedPages {
 public:
  explicit SavedPages(const Scratch& scratch) : scratch_(scratch) {}

  // Keeps the first content of a page that is saved twice.
  Status save(uint32_t number, ByteView page);
  // Returns null for a page that was not saved.
  Result<SharedBytes> find(uint32_t number) const;
  void clear();

 private:
  const Scratch& scratch_;
  std::unordered_map<uint32_t, SharedBytes> in_memory_;
  PageSet in_file_;
  std::shared_ptr<vfs::DataFile> file_;  // sparse, with each page at its offset in the database
  size_t page_size_ = 0;
};

// Counts the hashes that were added more than once, by an external merge sort.
class DuplicateCounter {
 public:
  explicit DuplicateCounter(const Scratch& scratch) : scratch_(scratch) {}

  Status add(uint64_t hash);
  // May be called once.
  Result<uint64_t> count();

 private:
  // Ascending hashes: those in `block`, and then those in the file from `offset` to `end`.
  struct Run {
    std::vector<uint64_t> block{};
    size_t position = 0;
    uint64_t offset = 0;
    uint64_t end = 0;
  };

  Status read_block(Run& run);

  const Scratch& scratch_;
  std::vector<uint64_t> unsorted_;
  std::vector<Run> runs_;
  std::shared_ptr<vfs::DataFile> file_;
};

struct RowCounts {
  uint64_t inserted = 0;
  uint64_t updated = 0;
  uint64_t deleted = 0;
  bool operator==(const RowCounts&) const = default;
};

struct TableChange {
  std::string name;
  RowCounts counts;
};

// It begins with an empty database, so the first transaction needs no call of `page_changing`.
class RowCounter {
 public:
  explicit RowCounter(Scratch scratch) : scratch_(std::move(scratch)) {}
  RowCounter(const RowCounter&) = delete;
  RowCounter& operator=(const RowCounter&) = delete;

  // Must be called for each page that the transaction replaces, adds or cuts off.
  Status page_changing(uint32_t number, ByteView previous);
  // Ends the transaction, and returns the tables with changed rows, sorted by name. `read` returns the pages as they are
  // now. A `page_count` of 0 drops the database; `read` must then still return its pages.
  Result<std::vector<TableChange>> commit(uint32_t page_count, const ReadPage& read);

 private:
  struct Difference {
    RowCounts counts{};
    bool has_unchanged_row = false;
  };

  Status open_states(uint32_t page_count, const ReadPage& read);
  Status compare_schemas(const Schema& schema, std::vector<TableChange>& changes);
  Status compare_tables(const std::string& old_name, uint32_t old_root, const std::string& name,
                        uint32_t root, std::vector<TableChange>& changes);
  Result<Difference> compare_trees(uint32_t old_root, uint32_t root);
  Status descend(const TreeReader& reader, uint32_t number, size_t depth, PageSet& met) const;
  Result<Difference> compare_by_rowid(TreeCursor& old_rows, TreeCursor& rows);
  Result<Difference> compare_by_hash(TreeCursor& old_rows, TreeCursor& rows);
  Result<bool> is_same_record(const TreeRow& old_row, const TreeRow& row);

  const Scratch scratch_;
  SparseArray<uint32_t> parents_;
  Schema schema_;  // before the transaction
  SavedPages saved_{scratch_};
  PageSet flagged_;
  TreeReader before_;
  TreeReader after_{&parents_};
  PageSet met_before_;
  PageSet met_after_;
};

}  // namespace dqlite::extension::archive
