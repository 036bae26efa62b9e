#include "extension/programs/files/holder/store_writer.h"

#include <algorithm>

#include "codec/base/random.h"
#include "codec/base/text/megabytes.h"

namespace dqlite::launcher::files {
namespace {

constexpr size_t kGarbageChunksAtOnce = 256;
// Less free space is not worth shrinking the store.
constexpr uint64_t kSpareBytes = 16 << 20;
// A barrier waits for the current step, in which SQLite searches the free list once for each page.
constexpr const char* kShrinkStep = "PRAGMA incremental_vacuum(32)";
// A waiter that has missed more batches compares all of its files.
constexpr int64_t kRememberedBatches = 4096;

// Versions are forgotten in groups, so that most publications write fewer pages.
int64_t last_forgotten(int64_t version) {
  return version - version % 256 - kRememberedBatches;
}

}  // namespace

Status check_totals(const Limits& limits, const Head& next, const Head& before) {
  const std::string remedy = "; delete some, or leave them out with --files-exclude";
  if (next.count > limits.count && next.count > before.count)
    return {Code::kRefused,
            "too many files for --files: the limit is " + std::to_string(limits.count) + remedy};
  if (next.bytes > limits.total_bytes && next.bytes > before.bytes)
    return {Code::kRefused, "the files are too large for --files: the limit is " +
                                base::megabytes_text(limits.total_bytes) + remedy};
  return Status::ok();
}

Result<StoreWriter> StoreWriter::open(Store& store, WriterSettings settings) {
  StoreWriter writer(store, std::move(settings));
  DQLITE_TRY(store.database().run("PRAGMA secure_delete = OFF"));
  DQLITE_TRY(store.create());
  DQLITE_TRY(store.database().write([&] {
    DQLITE_TRY(store.extend_for_runs());
    DQLITE_TRY_VALUE(const std::optional<Head> head, store.head());
    writer.head_ = head.value_or(Head());
    DQLITE_TRY_VALUE(writer.last_chunk_id_, store.database().number("SELECT max(id) FROM chunk"));
    return Status::ok();
  }));
  return writer;
}

Result<Head> StoreWriter::stored_head() {
  DQLITE_TRY_VALUE(const std::optional<Head> stored, store_.head());
  const Head head = stored.value_or(Head());
  if (head.position == head_.position || attempts_.contains(head.position.nonce)) return head;
  return Status(Code::kPoisoned, "the stored files were restored or changed while the program was running");
}

Status StoreWriter::check_unchanged() {
  return stored_head().status();
}

// --- chunks ---

// The bytes are compared, because the checksum does not resist an attacker who uploads files.
Result<ChunkRef> StoreWriter::add_chunk(ByteView data, uint64_t checksum) {
  if (pending_bytes_ >= limits().transaction_bytes) DQLITE_TRY(write_chunks());

  const char* find_equal =
      "SELECT id FROM chunk_use JOIN chunk USING(id) WHERE checksum = ? AND data = ? LIMIT 1";
  DQLITE_TRY_VALUE(const int64_t equal, store_.database().number(find_equal, {checksum, data}));
  const ChunkRef chunk{equal != 0 ? equal : ++last_chunk_id_, checksum};
  keep_chunk(chunk);
  if (equal != 0) return chunk;

  first_new_chunk_ = std::min(first_new_chunk_, chunk.id);
  pending_.push_back({chunk, Bytes(data.begin(), data.end())});
  pending_bytes_ += data.size();
  return chunk;
}

// Deletes first, so that the database reuses its pages even if the holder is never idle.
Status StoreWriter::insert_pending() {
  if (!pending_.empty()) DQLITE_TRY(delete_unused(pending_.size()));
  for (const PendingChunk& chunk : pending_) {
    DQLITE_TRY(store_.database().run("INSERT OR IGNORE INTO chunk VALUES(?, ?)",
                                     {chunk.ref.id, ByteView(chunk.data)}));
    DQLITE_TRY(store_.database().run("INSERT OR IGNORE INTO chunk_use VALUES(?, ?, 0)",
                                     {chunk.ref.id, chunk.ref.checksum}));
  }
  return Status::ok();
}

Status StoreWriter::write_chunks() {
  if (pending_.empty()) return Status::ok();

  DQLITE_TRY(store_.database().write([this] {
    DQLITE_TRY(check_unchanged());
    return insert_pending();
  }));
  pending_.clear();
  pending_bytes_ = 0;
  return Status::ok();
}

Result<size_t> StoreWriter::delete_unused(size_t max_count) {
  std::vector<int64_t> unused;
  const auto take = [&](const SqlRow& row) {
    if (unused.size() < max_count && !kept_.contains(row.number(0))) unused.push_back(row.number(0));
  };
  int64_t first_kept = first_new_chunk_;
  for (const auto& [key, changes] : pages_) first_kept = std::min(first_kept, changes.first_chunk_ahead());
  DQLITE_TRY(store_.database().run("SELECT id FROM chunk_use WHERE uses = 0 AND id < ? LIMIT ?",
                                   {first_kept, uint64_t{max_count + kept_.size()}}, take));

  for (const int64_t id : unused) {
    DQLITE_TRY(store_.database().run("DELETE FROM chunk WHERE id = ?", {id}));
    DQLITE_TRY(store_.database().run("DELETE FROM chunk_use WHERE id = ?", {id}));
  }
  return unused.size();
}

Result<bool> StoreWriter::collect_garbage() {
  DQLITE_TRY_VALUE(const int64_t has_unused,
                   store_.database().number("SELECT 1 FROM chunk_use WHERE uses = 0 LIMIT 1"));
  size_t count = 0;
  if (has_unused == 0) return false;

  DQLITE_TRY(store_.database().write([&] {
    DQLITE_TRY(check_unchanged());
    DQLITE_TRY_VALUE(count, delete_unused(kGarbageChunksAtOnce));
    return Status::ok();
  }));
  return count == kGarbageChunksAtOnce;
}

// Each step moves chunks from the end of the file, so they pass through the Raft log again. The free pages that stay serve later changes.
Result<bool> StoreWriter::shrink() {
  const char* is_worthwhile =
      "SELECT auto_vacuum AND freelist_count * page_size > max(?, page_count * page_size / 5) "
      "FROM pragma_auto_vacuum, pragma_freelist_count, pragma_page_count, pragma_page_size";
  DQLITE_TRY_VALUE(const int64_t has_much_free_space, store_.database().number(is_worthwhile, {kSpareBytes}));
  if (has_much_free_space == 0) return false;

  DQLITE_TRY(store_.database().run_script(kShrinkStep));
  return true;
}

// --- pages ---

// While the outcome of a publication is unknown, so are the stored pages. The database is then stored anew.
Result<PageChanges*> StoreWriter::open_pages(const std::string& key) {
  DQLITE_TRY_VALUE(const std::optional<Entry> stored, store_.find(key));
  pages_.erase(key);
  if (stored && stored->pages && stored->is_valid() && stored->size <= limits().database_bytes &&
      attempts_.empty())
    return &pages_.try_emplace(key, store_, *stored->pages, stored->page_count(), settings_.spool_path)
                .first->second;

  // No stored file has this ID, because each has a chunk with a higher ID than its own.
  return &pages_.try_emplace(key, store_, Pages{++last_chunk_id_}, 0, settings_.spool_path).first->second;
}

Status StoreWriter::maybe_write_ahead(PageChanges& changes) {
  if (changes.bytes_in_memory() < limits().transaction_bytes) return Status::ok();

  const int64_t first_id = last_chunk_id_ + 1;
  last_chunk_id_ += static_cast<int64_t>(changes.pages_in_memory());
  DQLITE_TRY(store_.database().write([&] {
    DQLITE_TRY(check_unchanged());
    DQLITE_TRY(delete_unused(changes.pages_in_memory()));
    return changes.write_ahead(first_id);
  }));
  changes.note_written_ahead(first_id);
  return Status::ok();
}

Status StoreWriter::maybe_spool(PageChanges& changes) const {
  return changes.bytes_in_memory() < limits().transaction_bytes ? Status::ok() : changes.spool();
}

Status StoreWriter::write_spooled_pages(const std::function<void()>& between) {
  for (auto& [key, changes] : pages_) {
    for (;; between()) {
      DQLITE_TRY_VALUE(const bool has_pages, changes.unspool(limits().transaction_bytes));
      if (!has_pages) break;
      DQLITE_TRY(maybe_write_ahead(changes));
      note_progress(key);
    }
  }
  return Status::ok();
}

Status StoreWriter::write_pages(const std::string& key, const Entry& before, const Entry& after,
                                int64_t version) {
  may_change_format_ |= (before.size > limits().file_bytes) != (after.size > limits().file_bytes);
  const bool is_same_file = before.pages && after.pages && before.pages->file == after.pages->file;
  if (before.pages && (!is_same_file || after.page_count() < before.page_count()))
    DQLITE_TRY(truncate_pages(store_, before.pages->file, is_same_file ? after.page_count() : 0));
  if (before.pages && !is_same_file)
    DQLITE_TRY(store_.database().run("DELETE FROM paged_file WHERE file = ?", {before.pages->file}));
  if (!after.pages) return Status::ok();

  if (!is_same_file) {
    DQLITE_TRY(store_.extend_for_pages());
    may_change_format_ = true;
    DQLITE_TRY(store_.database().run("REPLACE INTO paged_file VALUES(?, ?)", {after.pages->file, key}));
  }
  DQLITE_TRY(store_.database().run("DELETE FROM page_change WHERE version <= ?", {last_forgotten(version)}));
  return pages_.at(key).publish(version, [this] { return ++last_chunk_id_; });
}

// --- names ---

Status StoreWriter::drop_unchanged(Batch& batch) {
  return store_.database().read([&] {
    DQLITE_TRY(check_unchanged());
    for (auto each = batch.begin(); each != batch.end();) {
      DQLITE_TRY_VALUE(const std::optional<Entry> stored, store_.find(each->first));
      each = stored == each->second ? batch.erase(each) : std::next(each);
    }
    return Status::ok();
  });
}

Status StoreWriter::write_entry(const std::string& key, const std::optional<Entry>& entry, Head& head,
                                std::map<int64_t, int64_t>& uses) {
  DQLITE_TRY_VALUE(const std::optional<Entry> former, store_.find(key));
  if (former == entry) return Status::ok();

  const Entry deleted;
  const Entry& before = former ? *former : deleted;
  const Entry& after = entry ? *entry : deleted;
  head.count = head.count + (entry ? 1 : 0) - (former ? 1 : 0);
  head.bytes = head.bytes + after.size - before.size;
  for (const ChunkRef& chunk : before.chunks) uses[chunk.id]--;
  for (const ChunkRef& chunk : after.chunks) uses[chunk.id]++;
  DQLITE_TRY(write_pages(key, before, after, head.position.version));
  DQLITE_TRY(store_.write_attributes(key, before, after));

  const Bytes content = content_of(after);
  return store_.database().run(
      "INSERT INTO entry VALUES(?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8) ON CONFLICT(key) DO UPDATE SET "
      "(version, mode, owner, owner_group, mtime_ns, size, content) = (?2, ?3, ?4, ?5, ?6, ?7, ?8)",
      {key, head.position.version, mode_column_of(after), after.owner, after.group, after.mtime_ns,
       after.size, ByteView(content)});
}

// Returns nothing if the store has the right marks.
Result<std::optional<StoredMarks>> StoreWriter::marks_to_write(const Marks& marks) {
  if (!may_have_marks_) return std::optional<StoredMarks>();

  DQLITE_TRY_VALUE(Marks wanted, without_accepted(store_, marks));
  DQLITE_TRY_VALUE(const StoredMarks stored, read_marks(store_));
  if (wanted == stored.marks) return std::optional<StoredMarks>();
  return std::optional(StoredMarks{std::move(wanted), settings_.machine});
}

Result<Head> StoreWriter::write_batch(const Batch& batch, const Marks& marks, uint64_t nonce) {
  SqlDatabase& database = store_.database();
  DQLITE_TRY_VALUE(const Head before, stored_head());
  Head head = before;
  head.selection = settings_.selection;
  head.run = settings_.run;
  head.position = {before.selection == settings_.selection ? before.position.store_id : nonce,
                   before.position.version + 1, nonce};

  DQLITE_TRY_VALUE(const std::optional<StoredMarks> changed_marks, marks_to_write(marks));
  if (changed_marks) DQLITE_TRY(write_marks(store_, *changed_marks));
  may_change_format_ = changed_marks.has_value();

  DQLITE_TRY(insert_pending());
  std::map<int64_t, int64_t> uses;
  for (const auto& [key, entry] : batch) DQLITE_TRY(write_entry(key, entry, head, uses));
  DQLITE_TRY(check_totals(limits(), head, before));
  if (may_change_format_) DQLITE_TRY(store_.update_format(limits().file_bytes));
  for (const auto& [id, change] : uses) {
    if (change != 0)
      DQLITE_TRY(database.run("UPDATE chunk_use SET uses = uses + ? WHERE id = ?", {change, id}));
  }

  const Position& position = head.position;
  DQLITE_TRY(
      database.run("DELETE FROM entry WHERE mode = 0 AND version <= ?", {last_forgotten(position.version)}));
  DQLITE_TRY(database.run("DELETE FROM batch WHERE version <= ?", {last_forgotten(position.version)}));
  DQLITE_TRY(database.run("INSERT INTO batch VALUES(?, ?)", {position.version, nonce}));
  DQLITE_TRY(database.run(
      "REPLACE INTO head(rowid, store_id, version, nonce, selection, count, bytes, tenure, epoch) VALUES(1, ?, ?, ?, ?, ?, ?, ?, ?)",
      {position.store_id, position.version, nonce, head.selection, head.count, head.bytes,
       settings_.run.tenure, settings_.run.epoch}));
  return head;
}

// The position stays, because a machine that has it still has all files.
Status StoreWriter::record_run() {
  if (head_.run == settings_.run) return Status::ok();

  DQLITE_TRY(store_.database().write([this] {
    DQLITE_TRY(check_unchanged());
    return store_.database().run("UPDATE head SET tenure = ?, epoch = ?",
                                 {settings_.run.tenure, settings_.run.epoch});
  }));
  head_.run = settings_.run;
  return Status::ok();
}

Status StoreWriter::publish(Batch& batch, const Marks& marks) {
  may_have_marks_ |= !marks.empty();

  // Only a write shows whether an earlier attempt was committed.
  if (attempts_.empty() && head_.selection == settings_.selection) {
    DQLITE_TRY(drop_unchanged(batch));
    DQLITE_TRY_VALUE(const std::optional<StoredMarks> changed_marks, marks_to_write(marks));
    if (batch.empty() && !changed_marks) {
      may_have_marks_ = !marks.empty();
      for (auto& [key, changes] : pages_) changes.note_published();
      DQLITE_TRY(record_run());
      return write_chunks();
    }
  }

  DQLITE_TRY_VALUE(const uint64_t nonce, base::random_number());
  Head published;
  DQLITE_TRY(store_.database().write([&] {
    DQLITE_TRY_VALUE(published, write_batch(batch, marks, nonce));
    attempts_.insert(nonce);
    return Status::ok();
  }));

  head_ = published;
  may_have_marks_ = !marks.empty();
  attempts_.clear();
  for (auto& [key, changes] : pages_) changes.note_published();
  pending_.clear();
  pending_bytes_ = 0;
  return Status::ok();
}

Status StoreWriter::erase_entry(const std::string& key, const Entry& entry) {
  SqlDatabase& database = store_.database();
  DQLITE_TRY(check_unchanged());
  DQLITE_TRY(database.run("DELETE FROM entry WHERE key = ?", {key}));
  DQLITE_TRY(store_.write_attributes(key, entry, Entry()));
  DQLITE_TRY(database.run("UPDATE head SET count = count - 1, bytes = bytes - ?", {entry.size}));
  for (const ChunkRef& chunk : entry.chunks)
    DQLITE_TRY(database.run("UPDATE chunk_use SET uses = uses - 1 WHERE id = ?", {chunk.id}));
  return delete_unused(kGarbageChunksAtOnce).status();
}

Status StoreWriter::erase(const std::string& key) {
  DQLITE_TRY_VALUE(const std::optional<Entry> stored, store_.find(key));
  if (!stored) return Status::ok();

  DQLITE_TRY(store_.database().run_script("PRAGMA secure_delete = ON"));
  const Status erased = store_.database().write([&] {
    // An earlier attempt may have been committed meanwhile.
    DQLITE_TRY_VALUE(const std::optional<Entry> entry, store_.find(key));
    return entry ? erase_entry(key, *entry) : Status::ok();
  });
  DQLITE_TRY(store_.database().run_script("PRAGMA secure_delete = OFF"));
  DQLITE_TRY(erased);

  DQLITE_TRY_VALUE(head_, stored_head());
  return Status::ok();
}

}  // namespace dqlite::launcher::files
