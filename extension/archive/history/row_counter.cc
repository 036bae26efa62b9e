#include "extension/archive/history/row_counter.h"

#include <algorithm>
#include <map>

namespace dqlite::extension::archive {
namespace {

// Reads the overflow pages of the cursor's row, so that their parents are known, and moves on.
Status pass_row(TreeReader& reader, TreeCursor& cursor) {
  DQLITE_TRY(reader.read_record(*cursor.row(), [](ByteView) {}));
  return cursor.next();
}

// Adds the rows of a table to `count`. The root 0 is that of a table that does not exist.
Status count_rows(TreeReader& reader, uint32_t root, uint64_t& count) {
  if (root == 0) return Status::ok();
  TreeCursor cursor(reader, root);
  Status status = cursor.next();
  for (; status && cursor.row() != nullptr; count++) status = pass_row(reader, cursor);
  return status;
}

Status hash_rows(TreeReader& reader, TreeCursor& cursor, DuplicateCounter& hashes, uint64_t& count) {
  for (; cursor.row() != nullptr; count++) {
    DQLITE_TRY_VALUE(const uint64_t hash, reader.hash_record(*cursor.row()));
    DQLITE_TRY(hashes.add(hash));
    DQLITE_TRY(cursor.next());
  }
  return Status::ok();
}

void add_change(std::vector<TableChange>& changes, const std::string& name, const RowCounts& counts) {
  if (counts != RowCounts{}) changes.push_back({name, counts});
}

}  // namespace

Status RowCounter::page_changing(uint32_t number, ByteView previous) {
  uint32_t page = number;
  while (page != 0 && flagged_.insert(page)) page = parents_.get(page);
  return number <= after_.page_count() ? saved_.save(number, previous) : Status::ok();
}

Status RowCounter::open_states(uint32_t page_count, const ReadPage& read) {
  const auto read_after = [this, &read](uint32_t number) -> Result<SharedBytes> {
    DQLITE_TRY(scratch_.pause());
    return read(number);
  };
  const auto read_before = [this, &read](uint32_t number) -> Result<SharedBytes> {
    DQLITE_TRY(scratch_.pause());
    Result<SharedBytes> saved = saved_.find(number);
    return saved && *saved == nullptr ? read(number) : saved;
  };
  DQLITE_TRY(before_.open(after_.page_count(), read_before));
  return after_.open(page_count, read_after);
}

Result<std::vector<TableChange>> RowCounter::commit(uint32_t page_count, const ReadPage& read) {
  DQLITE_TRY(open_states(page_count, read));
  DQLITE_TRY_VALUE(const Difference schema_rows,
                   compare_trees(before_.page_count() > 0 ? 1 : 0, page_count > 0 ? 1 : 0));
  std::vector<TableChange> changes;
  if (schema_rows.counts == RowCounts{}) {
    for (const auto& [key, object] : schema_) {
      if (!flagged_.contains(object.root)) continue;
      DQLITE_TRY(compare_tables(key.first, object.root, key.first, object.root, changes));
    }
  } else {
    after_.forget_visits();
    DQLITE_TRY_VALUE(Schema schema, read_schema(after_));
    DQLITE_TRY(compare_schemas(schema, changes));
    schema_ = std::move(schema);
  }
  flagged_.clear();
  saved_.clear();
  std::sort(changes.begin(), changes.end(), [](const auto& a, const auto& b) { return a.name < b.name; });
  return changes;
}

Status RowCounter::compare_schemas(const Schema& schema, std::vector<TableChange>& changes) {
  std::map<std::pair<int64_t, std::string>, const Schema::value_type*> vanished;  // by rowid and type
  for (const auto& old : schema_) {
    if (!schema.contains(old.first)) vanished[{old.second.rowid, old.first.second}] = &old;
  }
  RowCounts objects;
  for (const auto& [key, object] : schema) {
    const Schema::value_type* old = nullptr;
    if (const auto same = schema_.find(key); same != schema_.end()) {
      old = &*same;
    } else if (const auto renamed = vanished.extract({object.rowid, key.second})) {
      old = renamed.mapped();
    }
    if (old == nullptr) {
      objects.inserted++;
    } else if (old->first != key || old->second.sql_hash != object.sql_hash) {
      objects.updated++;
    }
    Status status = old == nullptr
                        ? compare_tables(key.first, 0, key.first, object.root, changes)
                        : compare_tables(old->first.first, old->second.root, key.first, object.root, changes);
    if (!status) return status;
  }
  for (const auto& [place, old] : vanished) {
    objects.deleted++;
    const std::string& name = old->first.first;
    DQLITE_TRY(compare_tables(name, old->second.root, name, 0, changes));
  }
  add_change(changes, "sqlite_schema", objects);
  return Status::ok();
}

Status RowCounter::compare_tables(const std::string& old_name, uint32_t old_root, const std::string& name,
                                  uint32_t root, std::vector<TableChange>& changes) {
  const Result<Difference> difference = compare_trees(old_root, root);
  if (!difference) return difference.status().in("table " + name);
  const RowCounts& counts = difference->counts;
  if (old_name == name || difference->has_unchanged_row) {
    add_change(changes, name, counts);
  } else {
    add_change(changes, old_name, {.deleted = counts.deleted + counts.updated});
    add_change(changes, name, {.inserted = counts.inserted + counts.updated});
  }
  return Status::ok();
}

Result<RowCounter::Difference> RowCounter::compare_trees(uint32_t old_root, uint32_t root) {
  if (old_root == root && !flagged_.contains(root)) return Difference{.has_unchanged_row = true};
  if (old_root != 0 && root != 0) {
    DQLITE_TRY_VALUE(const TreePage old_top, before_.tree_page(old_root, 0));
    DQLITE_TRY_VALUE(const TreePage top, after_.tree_page(root, 0));
    if (old_top.has_rowid == top.has_rowid) {
      met_before_.clear();
      met_after_.clear();
      DQLITE_TRY(descend(before_, old_root, 0, met_before_));
      DQLITE_TRY(descend(after_, root, 0, met_after_));
      const auto is_shared = [this](uint32_t number) {
        return !flagged_.contains(number) && met_before_.contains(number) && met_after_.contains(number);
      };
      TreeCursor old_rows(before_, old_root, is_shared);
      TreeCursor rows(after_, root, is_shared);
      DQLITE_TRY(old_rows.next());
      DQLITE_TRY(rows.next());
      Result<Difference> difference =
          top.has_rowid ? compare_by_rowid(old_rows, rows) : compare_by_hash(old_rows, rows);
      if (difference && rows.has_skipped()) difference->has_unchanged_row = true;
      return difference;
    }
  }
  Difference difference;
  DQLITE_TRY(count_rows(before_, old_root, difference.counts.deleted));
  DQLITE_TRY(count_rows(after_, root, difference.counts.inserted));
  return difference;
}

// Adds to `met` the flagged pages below `number`, and the unflagged children of those.
Status RowCounter::descend(const TreeReader& reader, uint32_t number, size_t depth, PageSet& met) const {
  DQLITE_TRY_VALUE(const TreePage page, reader.tree_page(number, depth));
  for (uint32_t position = 0; !page.is_leaf && position <= page.cell_count; position++) {
    const uint32_t child = page.child(position);
    if (child > reader.page_count()) return malformed_page(child, "does not exist");
    if (!met.insert(child)) return malformed_page(child, "is used twice");
    if (!flagged_.contains(child)) continue;
    DQLITE_TRY(descend(reader, child, depth + 1, met));
  }
  return Status::ok();
}

Result<RowCounter::Difference> RowCounter::compare_by_rowid(TreeCursor& old_rows, TreeCursor& rows) {
  Difference difference;
  while (old_rows.row() != nullptr || rows.row() != nullptr) {
    const TreeRow* old_row = old_rows.row();
    const TreeRow* row = rows.row();
    if (row == nullptr || (old_row != nullptr && old_row->rowid < row->rowid)) {
      difference.counts.deleted++;
      DQLITE_TRY(old_rows.next());
    } else if (old_row == nullptr || row->rowid < old_row->rowid) {
      difference.counts.inserted++;
      DQLITE_TRY(pass_row(after_, rows));
    } else {
      DQLITE_TRY_VALUE(const bool is_same, is_same_record(*old_row, *row));
      difference.has_unchanged_row |= is_same;
      difference.counts.updated += is_same ? 0 : 1;
      DQLITE_TRY(old_rows.next());
      DQLITE_TRY(rows.next());
    }
  }
  return difference;
}

// Reads the overflow pages of `row` unless they are unchanged, so that their parents are known.
Result<bool> RowCounter::is_same_record(const TreeRow& old_row, const TreeRow& row) {
  if (old_row.overflow == row.overflow && !flagged_.contains(row.overflow) && old_row.size == row.size)
    return std::equal(old_row.local.begin(), old_row.local.end(), row.local.begin(), row.local.end());
  DQLITE_TRY_VALUE(const uint64_t old_hash, before_.hash_record(old_row));
  DQLITE_TRY_VALUE(const uint64_t hash, after_.hash_record(row));
  return old_hash == hash;
}

// The rows of one state differ in their keys, so a hash that occurs twice is that of an unchanged row.
Result<RowCounter::Difference> RowCounter::compare_by_hash(TreeCursor& old_rows, TreeCursor& rows) {
  DuplicateCounter hashes(scratch_);
  uint64_t old_count = 0;
  uint64_t count = 0;
  DQLITE_TRY(hash_rows(before_, old_rows, hashes, old_count));
  DQLITE_TRY(hash_rows(after_, rows, hashes, count));
  DQLITE_TRY_VALUE(const uint64_t duplicates, hashes.count());
  const uint64_t unchanged = std::min({duplicates, old_count, count});
  return Difference{{.inserted = count - unchanged, .deleted = old_count - unchanged}, unchanged > 0};
}

}  // namespace dqlite::extension::archive
