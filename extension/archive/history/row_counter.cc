#include "extension/archive/history/row_counter.h"

#include <algorithm>
#include <map>
#include <queue>
#include <utility>

namespace dqlite::extension::archive {
namespace {

// Creates `file` if it is null.
Status write_scratch(const Scratch& scratch, std::shared_ptr<vfs::DataFile>& file, uint64_t offset,
                     ByteView bytes) {
  if (file == nullptr) {
    DQLITE_TRY_VALUE(file, scratch.create_file());
  }
  return file->write(offset, bytes);
}

Status read_scratch(vfs::DataFile& file, uint64_t offset, std::span<uint8_t> out) {
  const Result<size_t> size = file.read(offset, out);
  if (size && *size < out.size()) return {Code::kIo, "cannot read a temporary file: it was truncated"};
  return size.status();
}

std::span<uint8_t> bytes_of_hashes(std::vector<uint64_t>& hashes) {
  return {reinterpret_cast<uint8_t*>(hashes.data()), hashes.size() * sizeof(uint64_t)};
}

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

Status SavedPages::save(uint32_t number, ByteView page) {
  page_size_ = page.size();
  if (in_memory_.size() * page_size_ < scratch_.memory_bytes) {
    in_memory_.emplace(number, std::make_shared<const Bytes>(page.begin(), page.end()));
    return Status::ok();
  }
  if (!in_file_.insert(number)) return Status::ok();
  return write_scratch(scratch_, file_, uint64_t{number - 1} * page_size_, page);
}

Result<SharedBytes> SavedPages::find(uint32_t number) const {
  if (const auto found = in_memory_.find(number); found != in_memory_.end()) return found->second;
  if (!in_file_.contains(number)) return SharedBytes();
  Bytes page(page_size_);
  DQLITE_TRY(read_scratch(*file_, uint64_t{number - 1} * page_size_, page));
  return std::make_shared<const Bytes>(std::move(page));
}

void SavedPages::clear() {
  in_memory_.clear();
  in_file_.clear();
  file_.reset();
}

Status DuplicateCounter::add(uint64_t hash) {
  unsorted_.push_back(hash);
  const ByteView bytes = bytes_of_hashes(unsorted_);
  if (bytes.size() < scratch_.memory_bytes) return Status::ok();
  std::sort(unsorted_.begin(), unsorted_.end());
  const uint64_t offset = runs_.empty() ? 0 : runs_.back().end;
  runs_.push_back({.offset = offset, .end = offset + bytes.size()});
  Status status = write_scratch(scratch_, file_, offset, bytes);
  unsorted_.clear();
  return status;
}

// Leaves the block empty at the end of the run.
Status DuplicateCounter::read_block(Run& run) {
  constexpr uint64_t kBlockBytes = 4096;
  run.block.resize(std::min(kBlockBytes, run.end - run.offset) / sizeof(uint64_t));
  run.position = 0;
  if (run.block.empty()) return Status::ok();
  if (scratch_.is_cancelled()) return interrupted();
  const std::span<uint8_t> bytes = bytes_of_hashes(run.block);
  return read_scratch(*file_, std::exchange(run.offset, run.offset + bytes.size()), bytes);
}

Result<uint64_t> DuplicateCounter::count() {
  std::sort(unsorted_.begin(), unsorted_.end());
  runs_.push_back({.block = std::move(unsorted_)});
  using Head = std::pair<uint64_t, size_t>;  // the next hash of a run, and the number of that run
  std::priority_queue<Head, std::vector<Head>, std::greater<>> heads;
  const auto advance = [&](size_t number) {
    Run& run = runs_[number];
    Status status = run.position == run.block.size() ? read_block(run) : Status::ok();
    if (!run.block.empty()) heads.emplace(run.block[run.position++], number);
    return status;
  };
  for (size_t number = 0; number < runs_.size(); number++) DQLITE_TRY(advance(number));
  uint64_t duplicates = 0;
  while (!heads.empty()) {
    const auto [hash, number] = heads.top();
    heads.pop();
    DQLITE_TRY(advance(number));
    if (!heads.empty() && heads.top().first == hash) duplicates++;
  }
  return duplicates;
}

Status RowCounter::page_changing(uint32_t number, ByteView previous) {
  uint32_t page = number;
  while (page != 0 && flagged_.insert(page)) page = parents_.get(page);
  return number <= after_.page_count() ? saved_.save(number, previous) : Status::ok();
}

Status RowCounter::open_states(uint32_t page_count, const ReadPage& read) {
  const auto read_after = [this, &read](uint32_t number) -> Result<SharedBytes> {
    if (scratch_.is_cancelled()) return interrupted();
    return read(number);
  };
  const auto read_before = [this, &read](uint32_t number) -> Result<SharedBytes> {
    if (scratch_.is_cancelled()) return interrupted();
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
