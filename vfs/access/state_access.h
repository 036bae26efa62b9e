// How one connection reads its database: in the memory of its own process (LocalSnapshot), or in that of the host
// (SharedState). It holds one snapshot at most. One thread at a time.
//
// A method without a comment does what the one of that name in vfs/database/database.h does.
#pragma once

#include <chrono>
#include <optional>
#include <span>
#include <vector>

#include "codec/base/clock.h"
#include "codec/base/threads/worker.h"
#include "vfs/commit/read_lease_view.h"
#include "vfs/database/database.h"

namespace dqlite::vfs {

class StateAccess {
 public:
  virtual ~StateAccess() = default;

  // --- before a snapshot ---
  // Lets a guest move to the memory of the present host.
  virtual void follow_host() {}
  virtual void set_timeout(int timeout_ms) = 0;
  virtual ReadLeaseView read_lease() = 0;  // cheap; also allowed during a snapshot
  // See Replication::has_state. Once it is ok for a database with pages, it stays so.
  virtual Status has_state() = 0;
  virtual bool wait_timed_out(const Cancel& is_cancelled) = 0;  // Leadership::wait_timed_out
  virtual Status availability() = 0;                            // WithheldDatabases::wait_readable
  virtual DatabaseView committed() = 0;
  virtual Result<SharedPage> newest_page(uint32_t page_number) = 0;
  virtual WritePredictor& write_predictor() = 0;
  virtual WriterLimit& writer_limit() = 0;

  // --- snapshots ---
  // Holds the newest commit until `end_read`.
  virtual DatabaseView begin_read() = 0;
  // Holds `shown` again if it is the last snapshot, and still the newest commit.
  virtual bool begin_same_read(DatabaseView& shown) = 0;
  // Holds an earlier snapshot again, with the present file. Nothing: see ReaderSet::can_hold.
  virtual std::optional<DatabaseView> begin_read_again(const DatabaseView& shown) = 0;
  // Holds the tip, for the owner of the write lock. Waits for a proposed change of the schema, and holds the newest
  // commit if that change is not committed by `deadline`. SQLite caches a schema by its version, and a discarded
  // change's version is reused [B11].
  virtual DatabaseView begin_write(Deadline deadline) = 0;
  // Holds the tip for a deferred transaction, which has the write lock and calls `wait_frame` before it shows a page.
  // Page 1, and with it the schema and the size, is committed on return. Returns nothing if it is not committed by
  // `deadline`.
  virtual std::optional<DatabaseView> begin_read_ahead(Deadline deadline) = 0;
  // `comes_again`: SQLite's second attempt follows.
  virtual void end_read(DatabaseView& shown, bool comes_again) = 0;

  // --- pages of the snapshot ---
  // Fills `out` for the frames in (from, to]. False if they were discarded, or the whole copy was replaced.
  virtual bool page_numbers(uint64_t from, uint64_t to, std::vector<uint32_t>& out) = 0;
  // Returns an image of page 0 if the frame is gone.
  virtual PageImage frame(uint64_t sequence) = 0;
  // Returns an image of page 0 if the page is in the file, and nothing if the frames up to `until` are gone.
  virtual std::optional<PageImage> newest_frame(uint32_t page_number, uint64_t until) = 0;
  // kBusy: the page is gone.
  virtual Status read_file(const DatabaseView& shown, uint32_t page_number, std::span<uint8_t> out) = 0;
  // Returns the same page without a copy if the PageCache has it, else null.
  virtual SharedPage cached_page(const DatabaseView& shown, uint32_t page_number) = 0;
  // Called when a frame in a spill file is corrupt.
  virtual void suspect_disk() = 0;

  // --- the tip ---
  virtual bool is_tip(const CommitMark& mark) = 0;
  virtual Result<SharedPage> tip_page(uint32_t page_number) = 0;
  virtual Database::Changes changes_since(const DatabaseView& shown, const PageSet& known) = 0;
  // Returns nothing if `tip` is not the tip any more.
  virtual std::optional<DatabaseView> move_to_tip(const DatabaseView& tip) = 0;
  // Waits until the frame is committed or discarded (`is_lost`). Returns the last committed frame that is valid.
  virtual uint64_t wait_frame(uint64_t sequence, Deadline deadline, bool& is_lost) = 0;
  // Lowers the snapshot to its newest commit, and returns the last frame. No uncommitted page may have been shown.
  virtual uint64_t fall_back() = 0;
  // False if the snapshot was discarded, or is not committed by `deadline`.
  virtual bool wait_committed(Deadline deadline) = 0;
  virtual bool wait_drained(Deadline deadline) = 0;
  // Called when SQLite gets WRITE: frames after the snapshot may be the connection's own.
  virtual void begin_writing() = 0;
  // Moves the snapshot to `mark`, its own commit, because a statement may read on. Returns the newest commit, or
  // nothing if another host committed `mark`.
  virtual std::optional<DatabaseView> committed_by(const CommitMark& mark) = 0;
};

}  // namespace dqlite::vfs
