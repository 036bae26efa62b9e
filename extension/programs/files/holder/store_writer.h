// The holder's changes of the store. Chunks are written first, and stay invisible until `publish` names them. One thread.
//
// Any call may be repeated after a failure, also if its outcome is unknown. kPoisoned: somebody else has changed the store.
#pragma once

#include <functional>
#include <map>
#include <optional>
#include <string>
#include <unordered_set>

#include "extension/programs/files/holder/page_changes.h"
#include "extension/programs/files/store/marks.h"

namespace dqlite::launcher::files {

// Fails if the store would grow beyond a limit.
Status check_totals(const Limits& limits, const Head& next, const Head& before);

struct WriterSettings {
  std::string selection;
  RunId run;
  std::string spool_path;  // for a PageSpool
  std::string machine{};   // StoredMarks::machine
  Limits limits{};
};

class StoreWriter {
 public:
  // The first `publish` records the run. If the store has no content or another selection, it also gives the store a new ID.
  static Result<StoreWriter> open(Store& store, WriterSettings settings);

  [[nodiscard]] const Head& head() const { return head_; }
  [[nodiscard]] const Limits& limits() const { return settings_.limits; }
  Status check_unchanged();

  // Whoever reads a key for the store calls `note_progress` after each part. The observer can then report a long flush.
  void set_observer(std::function<void(const std::string& key)> observer) { observer_ = std::move(observer); }
  void note_progress(const std::string& key) const {
    if (observer_) observer_(key);
  }

  // Returns a chunk with that content, which is kept until `release_chunks`.
  Result<ChunkRef> add_chunk(ByteView data, uint64_t checksum);
  void keep_chunk(const ChunkRef& chunk) { kept_.insert(chunk.id); }
  void release_chunks() {
    kept_.clear();
    first_new_chunk_ = INT64_MAX;
  }
  Status write_chunks();

  // Begins to collect the pages of a key, until `close_pages`. They are published with its entry.
  Result<PageChanges*> open_pages(const std::string& key);
  void close_pages(const std::string& key) { pages_.erase(key); }
  // Writes the pages ahead if they take much memory.
  Status maybe_write_ahead(PageChanges& changes);
  // Moves the pages to their spool if they take much memory.
  Status maybe_spool(PageChanges& changes) const;
  // Must be called before `publish`. Calls `between` after each transaction.
  Status write_spooled_pages(const std::function<void()>& between);

  // Makes all of `batch` visible at once, and removes from it the entries that the store had already. It must have the entries of
  // all changed pages. `marks` replace the stored ones, except where the loss is accepted.
  Status publish(Batch& batch, const Marks& marks);
  // Removes a key and overwrites its content, but publishes no deletion.
  Status erase(const std::string& key);
  // Deletes some chunks that no file uses. Returns true if more may be left.
  Result<bool> collect_garbage();
  // Truncates the store a little if more than a fifth of it, and more than 16 MiB, is free. Returns true if it has.
  Result<bool> shrink();

 private:
  struct PendingChunk {
    ChunkRef ref;
    Bytes data;
  };

  StoreWriter(Store& store, WriterSettings settings) : store_(store), settings_(std::move(settings)) {}

  Result<Head> stored_head();
  Status insert_pending();
  Result<size_t> delete_unused(size_t max_count);
  Status drop_unchanged(Batch& batch);
  Status write_entry(const std::string& key, const std::optional<Entry>& entry, Head& head,
                     std::map<int64_t, int64_t>& uses);
  Status write_pages(const std::string& key, const Entry& before, const Entry& after, int64_t version);
  Status record_run();
  Status erase_entry(const std::string& key, const Entry& entry);
  Result<std::optional<StoredMarks>> marks_to_write(const Marks& marks);
  Result<Head> write_batch(const Batch& batch, const Marks& marks, uint64_t nonce);

  Store& store_;
  const WriterSettings settings_;
  std::function<void(const std::string& key)> observer_;
  Head head_;
  bool may_have_marks_ = true;
  bool may_change_format_ = false;  // true if the open transaction has written something that decides it
  // The nonces of the attempts since the last success. Each may have been committed.
  std::unordered_set<uint64_t> attempts_;
  int64_t last_chunk_id_ = 0;
  std::vector<PendingChunk> pending_;
  size_t pending_bytes_ = 0;
  std::unordered_set<int64_t> kept_;
  // The chunks from this ID on are in `kept_` or are pages. Without it, each transaction of a large batch would step over all of them.
  int64_t first_new_chunk_ = INT64_MAX;
  std::map<std::string, PageChanges> pages_;  // by key
};

}  // namespace dqlite::launcher::files
