// The file of one database on disk: exactly the state of one checkpoint, replaced as a whole by the next.
//
//   <directory>/app.db                       the plain SQLite file
//   <directory>/app.db-journal               during a checkpoint: a rollback journal with the old pages [A9]
//   <directory>/dqlite-node/db-<id>.<a|b>    the checkpoint record of the file; during a checkpoint, two
//
// A checkpoint has these steps, and all but the last are durable before the next one begins:
//
//   1. the pages that will be overwritten go to the journal
//   2. the new record is written beside the old one
//   3. the new pages are written in place
//   4. the journal is deleted: the new checkpoint counts
//   5. a file that shrinks is truncated; until then, SQLite ignores the pages beyond the size in the header
//   6. the old record is deleted
//
// After a crash anywhere the file is at the new checkpoint, or whoever opens it first, this class or stock
// SQLite, rolls it back to the old one. The stamp in its header tells which record is true.
//
// While the file is open it is guarded against stock SQLite by open-file-description locks on SQLite's lock
// bytes: RESERVED always, EXCLUSIVE while pages are copied. They also hold while an idle file has no
// descriptor (vfs/os/virtual_file.h).
//
// Threads: `read` may be called by any thread at any time. All else is called by one thread at a time, unless
// a comment says more. The caller makes sure that no reader still needs a page that a checkpoint overwrites.
//
// A checkpoint that fails is undone if no page was overwritten yet, if disk space or memory ran out, or if a
// new page could not be read. Any other failure leaves the object failed: `read` then works only for pages
// that were not touched yet. The next open recovers the file.
#pragma once

#include <algorithm>
#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "codec/base/clock.h"
#include "codec/base/status.h"
#include "vfs/file/copy_guard.h"
#include "vfs/file/file_state.h"
#include "vfs/file/page_changes.h"
#include "vfs/file/read_ahead.h"
#include "vfs/os/files.h"
#include "vfs/pages/frame_list.h"
#include "vfs/pages/page.h"

namespace dqlite::vfs {

// The state that a database file holds. Its format on disk is in checkpoint_record.h.
struct CheckpointRecord {
  uint64_t database = 0;  // log index of its CREATE entry
  std::string name;       // of the file
  uint32_t page_size = 0;
  uint32_t page_count = 0;  // 0: the file is empty
  uint64_t index = 0;       // of the newest log entry of this database that is in the file
  uint64_t term = 0;
  uint64_t checksum = 0;  // rolling: XOR of codec::page_hash over all pages
  // No later entry in the file has also changed another database. UINT64_MAX if unknown; `fields` omits it.
  uint64_t shared_entry = UINT64_MAX;
  static void fields(auto& m, auto& each) {
    each(m.database, m.name, m.page_size, m.page_count, m.index, m.term, m.checksum);
  }
};

constexpr uint64_t pages_bytes(const CheckpointRecord& record) {
  return uint64_t{record.page_count} * record.page_size;
}

// Returns the entry that the other databases must have, so that this file shows no transaction in part.
constexpr uint64_t last_shared_entry(const CheckpointRecord& record) {
  return std::min(record.shared_entry, record.index);
}

// The content of a file without a checkpoint record.
struct FoundFile {
  bool empty = true;  // missing or of size 0
  uint32_t page_size = 0;
  uint32_t page_count = 0;
};

struct CheckpointCost {
  uint32_t pages = 0;  // written in place
  uint64_t bytes = 0;  // to the journal and to the file
};

class DatabaseFile {
 public:
  // Opens a database that has a record: takes RESERVED, recovers from an interrupted checkpoint, and checks
  // that the file is the record's (stamp, size, inode and ctime; no -journal or -wal of another program
  // [A9 iii, V-C8]). kRefused: another program changed the file, and the message says what to do. kCorrupt:
  // the file cannot be restored here.
  static Result<std::unique_ptr<DatabaseFile>> open(Files& files, const std::string& directory,
                                                    const std::string& node_directory, uint64_t database);

  // Opens like `open`, but returns a file that is unusable, too, and leaves it as it is. Fails only if another attempt
  // may succeed, or for a newer format. `listed` stands for a record that is lost.
  static Result<std::unique_ptr<DatabaseFile>> inspect(Files& files, const std::string& directory,
                                                       const std::string& node_directory,
                                                       const CheckpointRecord& listed);
  // Returns such a file without looking at the disk.
  static std::unique_ptr<DatabaseFile> unusable(Files& files, const std::string& directory,
                                                const std::string& node_directory,
                                                const CheckpointRecord& record, FileState found, Status why);
  // Carries out FileAction::kMoveAside: renames the file to `<name>.changed-<n>`, and returns that path, or an empty
  // one if there was nothing to rename. If the file still had the pages of the checkpoint, a copy of them is in place
  // afterwards. Otherwise the state is kAwaitingCopy until all pages are written after `begin_replacing`. The record
  // stays, because it names the oldest state that may replace them. After a failure the object must be destroyed.
  Result<std::string> move_aside();

  // Returns the state without a system call, so never kUnlinked or kReplaced. If the file is unusable or awaits a copy,
  // reads return zeros, which must not be served. Any thread.
  [[nodiscard]] FileState state() const;
  // Like `state`, but also looks whether the file still has its name.
  [[nodiscard]] FileState locate() const;

  // Opens a file without a record: takes RESERVED, and finds out what the file holds. `create`: a missing
  // file is created, empty. kRefused, with a message: it is no SQLite database, or transactions wait in a
  // -journal or -wal beside it. The content is not changed.
  static Result<std::unique_ptr<DatabaseFile>> open_unrecorded(Files& files, const std::string& directory,
                                                               const std::string& node_directory,
                                                               const std::string& name, bool create);
  [[nodiscard]] const FoundFile& found() const;

  // Returns an empty database that has neither a record nor a file. It can only be read until `open_late` has
  // succeeded, which does what `open_unrecorded` does.
  static std::unique_ptr<DatabaseFile> without_file(Files& files, const std::string& directory,
                                                    const std::string& node_directory,
                                                    const std::string& name);
  Status open_late(bool create);
  // Unlocks a file without a record, and leaves the object as `without_file` returns it.
  void close_unrecorded();
  // Lets `establish` succeed although another file has the name and cannot be moved. See `ensure_path`.
  Status open_nameless();

  // Keeps other programs from using a file without a record, until this object is destroyed. kBusy: one still does.
  Status lock_found();
  // Passes the pages of such a file to `add`, as a checkpoint's file would have them. Does not change the file.
  Status read_found(const std::function<Status(uint32_t page_number, Bytes page)>& add);

  // Computes the rolling checksum of a file without a record, for adoption [B8]. Reads the whole file once.
  // Before that, a stale size in its header is corrected, and trailing bytes are padded to a whole page.
  Result<uint64_t> compute_checksum();

  // Writes the first record, of a new database or of an adopted file (then page_count > 0). An adopted file
  // also gets the header of a checkpoint, with its stamp and format versions, protected by a journal. Durable
  // on return.
  Status establish(const CheckpointRecord& record);

  // Called for every page that a read finds corrupt: it is not what the last checkpoint wrote (kCorrupt), or
  // cannot be read from the disk (kIo). Runs on the reading thread; must neither block nor throw. Set before
  // the first read.
  using CorruptionWatcher = std::function<void(uint32_t page_number, const Status& fault)>;
  void watch_corruption(CorruptionWatcher watcher);

  // Reads one page as of the last checkpoint, in canonical form; zeros above the end. `out` is one page long.
  Status read(uint32_t page_number, std::span<uint8_t> out);
  // Reads like `read`, for connections, which ask for the same pages again: perhaps from the memory of this
  // process (vfs/file/page_cache.h).
  Status read_cached(uint32_t page_number, std::span<uint8_t> out);
  // Returns the page if that memory has it, else null.
  SharedPage cached_page(uint32_t page_number);
  // Reads a page of a scan. Returns false if `read_cached` is needed.
  bool read_ahead(ReadAhead& ahead, uint32_t page_number, std::span<uint8_t> out);
  // Reads consecutive pages with one system call. False if any of them needs a closer check, since a
  // checkpoint is writing it, for instance, or it is corrupt: `read` them one by one then.
  bool read_run(uint32_t first_page, std::span<uint8_t> out);

  // Drops the file from the kernel's page cache, so that the next reads come from the disk. Best effort. Any
  // thread.
  void forget_cached();

  // Moves the file to `next`, which has the same id and name. `pages` are canonical and ascending, none above
  // next.page_count; those in a spill file are read one by one. Pages in range that are neither in `pages`
  // nor in the file become zeros. `before_copy` is called before the first page is overwritten. kBusy: stock
  // SQLite still read the file at `deadline`; the message says which process, if that is known, and nothing
  // has changed.
  Result<CheckpointCost> checkpoint(
      const CheckpointRecord& next, const std::vector<PageImage>& pages, Deadline deadline,
      const std::function<void()>& before_copy = [] {});

  // Like `checkpoint`, for pages that are not in memory. kCorrupt, and nothing has changed: the pages do not lead to
  // the checksum of `next`, or one of them does not have its hash.
  Result<CheckpointCost> apply(
      const CheckpointRecord& next, const PageChanges& changes, Deadline deadline,
      const std::function<void()>& before_copy = [] {});

  // Replaces the whole content by another copy of the same database, such as a snapshot. Has the steps and
  // guarantees of a checkpoint, takes bounded memory, and leaves equal pages alone. `source` returns each
  // page from 1 to next.page_count in canonical form, and may be asked twice.
  Result<CheckpointCost> replace(
      const CheckpointRecord& next, const PageSource& source, Deadline deadline,
      const std::function<void()>& before_copy = [] {});

  // Replaces a file that has no page, or awaits a copy, by the one at `path`, without copying. That is a plain file
  // which begins with the pages of `next`; `hashes` are theirs, from page 1. Nobody may have it open, since
  // closing that descriptor would be unsafe [V-C6]. kUnsupported, and nothing has changed: the database
  // has pages, or another program has its old file open and would never see the new one.
  Status take(
      const CheckpointRecord& next, const std::string& path, std::vector<uint64_t> hashes, Deadline deadline,
      const std::function<void()>& before_copy = [] {});

  // True if `take` would fail because of another program. Any thread.
  bool is_open_elsewhere();
  // A checkpoint that is to wait for copies of the file keeps the result until it ends.
  [[nodiscard]] CopyGuard guard_copies();

  // False if the file was deleted, truncated or overwritten, or if another file has its name. Any thread.
  bool has_path();
  // Checks only whether the file has its name, and not the content. kNotFound: it was deleted or moved.
  // kRefused: another file has the name, or this one has just got it back. Any thread.
  Status check_path();
  // Describes the open file, wherever it is now. kCorrupt: another program wrote into it.
  Result<FileInfo> info();
  // Gives the database its name back if need be: true if the file was deleted, and has been written anew.
  // kRefused: another file has the name, and is left alone, or the directory is gone. kCorrupt: another
  // program wrote into the file. The message says what to do.
  Result<bool> ensure_path();
  // Removes the file and its records, durably. Only reads may follow, which find the pages as they were. May be
  // repeated after a failure. A file without a record is removed only if it is empty.
  Status remove();
  // Completes the removals that a crash interrupted. Called when a node starts.
  static Status finish_removals(Files& files, const std::string& node_directory);
  // Unlocks the file for the next host. Only reads may follow: a page that it has changed is kBusy [G30].
  void release();

  // Rewrites corrupt pages in place, with one sync. Each must be what the last checkpoint wrote there, else
  // kInvalid. After a crash on the way a page is no worse than before, and the file opens as before, whatever else is
  // corrupt in it (checkpoint_record.h). A failed sync leaves the object failed, as in a checkpoint.
  Status repair(const std::vector<PageImage>& pages);
  Status repair(const PageChanges& changes);
  // Prepares a file that another program wrote over for being replaced by a checkpoint: gives it its size,
  // and sets the repair mark, so that it can be opened after a crash on the way.
  Status begin_replacing();
  // Returns the hash of a page as of the last checkpoint; 0 for zeros, and above the end.
  [[nodiscard]] uint64_t expected_hash(uint32_t page_number) const;
  // Fills `out` with these hashes, from `first_page` on. Any thread.
  void expected_hashes(uint32_t first_page, std::span<uint64_t> out) const;

  // Why the file is unusable, or the failure that left it between two checkpoints. Otherwise ok.
  [[nodiscard]] const Status& failure() const;

  [[nodiscard]] const CheckpointRecord& record() const;
  [[nodiscard]] const std::string& path() const;
  // The directory of the node's databases, and its free space.
  [[nodiscard]] const std::string& directory() const;
  [[nodiscard]] Result<uint64_t> free_bytes() const;
  // Returns an empty list for pages of this file. What exceeds `memory_bytes` goes to a spill file of the
  // node.
  [[nodiscard]] FrameList page_list(size_t memory_bytes) const;

  ~DatabaseFile();

 private:
  struct State;
  explicit DatabaseFile(std::unique_ptr<State> state);
  std::unique_ptr<State> state_;
};

}  // namespace dqlite::vfs
