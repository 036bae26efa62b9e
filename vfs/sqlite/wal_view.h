// The state of the database that SQLite sees through one connection: the snapshot, the private wal-index that
// describes it (README.md in this folder), its pages, and which of these SQLite may have cached.
//
// A snapshot begins at SQLite's read lock. If the wal-index header has to change for it, SQLite notices that (wal.c,
// walTryBeginRead): it releases the lock, drops its page cache and asks again. That is the *second attempt*.
//
// Called on the connection's thread.
#pragma once

#include <functional>
#include <span>
#include <vector>

#include "vfs/access/node_access.h"
#include "vfs/pages/wal_index.h"
#include "vfs/sqlite/connection_settings.h"
#include "vfs/sqlite/sqlite_handle.h"

namespace dqlite::vfs {

constexpr size_t kWalHeaderBytes = 32;
constexpr size_t kFrameHeaderBytes = 24;

// An offset in SQLite's WAL file, after the header.
struct WalPosition {
  WalPosition(sqlite3_int64 offset, uint32_t size)
      : page_size(size),
        frame((static_cast<uint64_t>(offset) - kWalHeaderBytes) / (size + kFrameHeaderBytes) + 1),
        within((static_cast<uint64_t>(offset) - kWalHeaderBytes) % (size + kFrameHeaderBytes)) {}
  uint32_t page_size;
  uint64_t frame;  // its number in the private wal-index, from 1
  size_t within;
};

// Returns the cause and remedy for a use of the WAL that the VFS does not know. `action` is what SQLite did.
std::string unsupported_wal_access(const std::string& action);

class WalView {
 public:
  WalView(const DatabaseAccess& access, SqliteHandle& handle, const ConnectionSettings& settings)
      : access_(access), handle_(handle), settings_(settings) {}

  // --- the wal-index ---
  void* map(size_t region);
  void unmap();
  [[nodiscard]] bool is_mapped() const { return is_mapped_; }
  // Makes the next snapshot build the wal-index anew, because it or SQLite's cache may have invalid pages.
  void invalidate() { must_rebuild_ = true; }
  [[nodiscard]] bool is_valid() const { return !must_rebuild_; }
  // Makes the next snapshot change the header even for the same state, so that SQLite drops its cache.
  void drop_cache() { drops_cache_ = true; }
  // Makes SQLite ask for the first read lock next, as for an empty WAL. The next snapshot builds the wal-index anew.
  void direct_to_first_slot();
  // While `is_hidden`, snapshots show a database without pages (JoiningSchema).
  void hide(bool is_hidden);
  // True if pages were left out for that reason.
  [[nodiscard]] bool hides_pages() const { return hides_pages_; }
  // Called in a forked child. Forgets the parent's snapshot without releasing it.
  void leak_inherited();

  // --- snapshots ---
  void set_read_lock(bool is_held) { has_read_lock_ = is_held; }
  [[nodiscard]] bool has_read_lock() const { return has_read_lock_; }
  // Holds the last snapshot again, without the database's mutex. Returns false if there is a newer commit.
  bool begin_same();
  // Holds the state of the first attempt again. Returns false if this is no second attempt, or that state is gone.
  bool begin_again();
  // Shows `view`, which the StateAccess holds. Returns false if its frames are gone. See LockClient::Snapshot.
  bool begin(const DatabaseView& view, bool only_committed);
  void end() { access_.state->end_read(view_, header_has_changed_); }
  // Ends the snapshot of a read lock that is refused.
  void cancel();
  [[nodiscard]] const DatabaseView& snapshot() const { return view_; }
  [[nodiscard]] bool header_has_changed() const { return header_has_changed_; }
  [[nodiscard]] bool is_second_attempt() const { return header_has_changed_ && !must_rebuild_; }
  // True if SQLite reads exactly `snapshot`, by the frames of the wal-index or by page numbers.
  [[nodiscard]] bool is_exact() const;
  [[nodiscard]] bool is_tip() const { return !hides_pages_ && access_.state->is_tip(view_.mark); }
  // Waits until all that SQLite was given is committed. Returns false if it is not, or not in time.
  bool wait_until_committed() const { return wait_until_committed(settings_.options().timeout_ms); }
  bool wait_until_committed(int timeout_ms) const;

  // --- pages ---
  // Reads a part of one page of the main file. `done` is the number of bytes read, or 0 if there is no such page.
  int read(std::span<uint8_t> out, sqlite3_int64 offset, size_t& done);
  // Returns the snapshot's mxFrame. The frames of a write transaction follow it.
  [[nodiscard]] uint32_t last_frame() const { return last_frame_; }
  // True if the snapshot could not follow the connection's own COMMIT. Reads then return `fail_lost_frame`.
  [[nodiscard]] bool is_lost() const { return is_lost_; }
  int fail_lost_frame();
  // True if `wait_for_frame` has to precede `read_wal`. It calls `after_step` at intervals, and returns its duration.
  [[nodiscard]] bool must_wait_for(uint64_t frame) const;
  Clock::duration wait_for_frame(uint64_t frame, const std::function<void()>& after_step);
  int read_wal(const WalPosition& at, std::span<uint8_t> out);
  // Answers a read of the WAL from `frame`. `page_count` is not 0 in a commit frame.
  int copy_frame(const PageImage& frame, uint32_t page_count, const WalPosition& at, std::span<uint8_t> out);
  // Returns a page that SQLite may read in place until `unfetch`, or null if SQLite has to use `read`.
  const void* fetch(sqlite3_int64 offset, int amount);
  void unfetch(const void* page);

  // --- for SnapshotUpgrade ---
  // Returns the tip, and which of the pages that SQLite may know differ there.
  [[nodiscard]] Database::Changes changes() const {
    return access_.state->changes_since(view_, cached_pages_);
  }
  [[nodiscard]] bool reads_by_number() const { return by_number_until_ != 0; }
  // Moves the snapshot and leaves the wal-index as it is. Returns false if `tip` is not the tip any more.
  bool move_to_tip(const DatabaseView& tip);
  // Returns page 1 of the snapshot, or nothing if it cannot be read.
  Bytes page1();

  // --- while SQLite itself changes the wal-index, under WRITE or CHECKPOINT ---
  void begin_write();
  void note_written(uint32_t page_number) { cached_pages_.add(page_number); }
  // Returns how many frames SQLite has committed, by moving mxFrame past them (wal.c, walIndexWriteHdr) [V-A5].
  [[nodiscard]] uint32_t sealed_frames() const { return index_.header().max_frame - last_frame_; }
  // Restores the header of `begin_write`.
  void unseal();
  // Makes the next snapshot remove the frames that SQLite has added.
  void discard_own_frames() { has_own_frames_ = true; }
  // Moves the snapshot to `mark`, the state that this connection has committed with that many frames.
  void committed(const CommitMark& mark, size_t frames, bool was_on_older_snapshot);
  void begin_checkpoint();
  void end_checkpoint();

 private:
  [[nodiscard]] bool needs_new_header() const { return must_rebuild_ || drops_cache_ || has_own_frames_; }
  [[nodiscard]] bool is_renumbering_due(const DatabaseView& view) const {
    return view.backfill > offset_ + settings_.options().renumber_after;
  }
  [[nodiscard]] uint32_t private_number(uint64_t sequence) const {
    return static_cast<uint32_t>(sequence - offset_);
  }
  DatabaseView without_pages(DatabaseView view);
  bool show(const DatabaseView& view);
  void keep_header(const DatabaseView& view);
  int read_frame(const PageImage& frame, std::span<uint8_t> page);
  int read_file(uint32_t page_number, std::span<uint8_t> page);
  int read_by_number(uint32_t page_number, std::span<uint8_t> page);

  const DatabaseAccess& access_;
  SqliteHandle& handle_;
  const ConnectionSettings& settings_;

  WalIndex index_;
  bool is_mapped_ = false;
  uint64_t offset_ = 0;   // a frame's number in the wal-index is its sequence - offset_
  uint64_t indexed_ = 0;  // frames up to this sequence are in the wal-index
  uint32_t last_frame_ = 0;
  uint32_t change_ = 0;  // newest iChange in a header
  uint32_t salt_ = 0;    // raised when frame numbers begin again, so that no header comes back [B11]
  bool must_rebuild_ = false;
  bool drops_cache_ = false;
  bool has_own_frames_ =
      false;  // true if the wal-index has frames of a finished transaction above `indexed_`
  WalIndexHeader header_before_{};  // of WRITE or CHECKPOINT, which exclude each other

  DatabaseView view_;
  bool has_read_lock_ = false;
  bool header_has_changed_ = false;  // true from the first attempt until the second [V-B5]
  bool is_lost_ = false;
  bool is_hidden_ = false;
  bool hides_pages_ = false;
  bool only_committed_ = false;
  // If not 0, a page is looked up by its number, in its newest version up to this sequence, and not by its frame.
  uint64_t by_number_until_ = 0;

  PageSet cached_pages_;             // all pages that SQLite may have in its cache
  uint64_t cached_uncommitted_ = 0;  // newest frame that was not committed when SQLite read it; 0 if none
  std::vector<SharedPage> fetched_;
};

}  // namespace dqlite::vfs
