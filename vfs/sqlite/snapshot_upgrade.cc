#include "vfs/sqlite/snapshot_upgrade.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <span>
#include <string>
#include <utility>

#include "codec/bytes.h"
#include "vfs/pages/page.h"

namespace dqlite::vfs {
namespace {

// When the pages of a transaction can be moved from the state that it has read to a newer state of another
// size. Pure functions; a mistake here loses rows.
//
// The size of a database and the head of its free list are in page 1 (fileformat2.html, section 1.3), so
// SQLite writes page 1 whenever it allocates or frees a page.

// True if two versions of page 1 are equal except for the size of the database, the first trunk page of the
// free list and the number of free pages.
bool differs_only_in_allocation(ByteView page1, ByteView other) {
  constexpr size_t kBegin = 28;
  constexpr size_t kEnd = 40;
  return page1.size() == other.size() && page1.size() > kEnd &&
         std::ranges::equal(page1.first(kBegin), other.first(kBegin)) &&
         std::ranges::equal(page1.subspan(kEnd), other.subspan(kEnd));
}

// True if the frames have neither page 1 nor a page beyond `page_count`, the size of the smaller state.
bool is_independent_of_allocation(std::span<const PageImage> frames, uint32_t page_count) {
  return std::ranges::none_of(frames, [page_count](const PageImage& frame) {
    return frame.number == 1 || frame.number > page_count;
  });
}

// True if the handle runs another statement than the one that has called the VFS.
bool has_open_statement(sqlite3* handle) {
  return handle != nullptr && next_running(handle, next_running(handle)) != nullptr;
}

// A retry would fail in the same way, because such a statement keeps its snapshot beyond a ROLLBACK.
std::string open_statement_advice(sqlite3* handle) {
  if (!has_open_statement(handle)) return "";
  return "; a SELECT on this connection is still open and keeps an old snapshot, so first fetch all its rows or "
         "close its cursor";
}

}  // namespace

bool SnapshotUpgrade::upgrade(Freedom freedom, std::optional<DatabaseView>& tip) {
  // A snapshot moves only once. Without pages there is nothing to compare.
  if (freedom == Freedom::kNone || !view_.is_exact() || view_.reads_by_number() ||
      view_.snapshot().mark.page_count == 0)
    return false;
  Database::Changes changes = view_.changes();
  if (changes.in_other_pages) return false;
  if (!changes.in_page1) return view_.move_to_tip(changes.tip);
  if (freedom == Freedom::kMoveOrStay && may_stay()) tip = std::move(changes.tip);
  return tip.has_value();
}

// True if page 1 has changed only in the size and the free list.
//
// Keeping the old snapshot is useful for transactions that an application retries, such as its requests. One of a
// kind that has never written (a shell, a script, a migration) is refused before it does its work, where SQLite would
// refuse it.
bool SnapshotUpgrade::may_stay() {
  if (!lock_.has_written_before() || was_refused_) return false;
  const Result<SharedPage> now = access_.state->tip_page(1);
  return now && *now != nullptr && differs_only_in_allocation(view_.page1(), **now);
}

int SnapshotUpgrade::refuse_write() {
  was_refused_ = true;
  lock_.queue_next_transaction();
  return handle_.fail(
      SQLITE_BUSY_SNAPSHOT,
      "write conflict: another transaction has changed data that this transaction read from " +
          access_.write->name() + "; nothing was committed, so run ROLLBACK and retry the transaction" +
          open_statement_advice(handle_.get()));
}

bool SnapshotUpgrade::has_write_conflict() const {
  if (!write_.tip()) return false;
  // Another running statement would keep the snapshot after the COMMIT. That snapshot with the changes of
  // this transaction is no state that the database ever had [P15].
  const bool keeps_snapshot = has_open_statement(handle_.get());
  const uint32_t page_count = std::min(view_.snapshot().mark.page_count, write_.tip()->mark.page_count);
  return keeps_snapshot || !is_independent_of_allocation(write_.frames(), page_count);
}

// SQLite rolls the transaction back after this extended code. After plain SQLITE_BUSY it would keep it [A11].
int SnapshotUpgrade::refuse_commit() {
  write_.note_conflict();
  lock_.record_conflict_at_commit();
  return handle_.fail(SQLITE_BUSY_SNAPSHOT,
                      "transaction not committed: another transaction has changed the size of " +
                          access_.write->name() + " or pages that this one used; retry it from BEGIN" +
                          open_statement_advice(handle_.get()));
}

}  // namespace dqlite::vfs
