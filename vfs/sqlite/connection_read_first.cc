// Transactions that read first and write later, while others write.
//
// SQLite refuses the first write of such a transaction (SQLITE_BUSY_SNAPSHOT) if anybody has committed since
// it began. Here it may write if none of the pages that it knows was changed: its snapshot moves to the tip
// (`move_to_tip`). SQLite must not notice that, so its wal-index stays as it is. From then on pages are found
// by their page numbers, and not by the frames of the wal-index. Pages in SQLite's cache are the same in both
// states.
//
// Two conditions always hold:
//
// - Until SQLite has WRITE, it is given committed pages only.
// - `shown_.cached_pages` has every page that SQLite may know. SQLite's cache outlives a transaction, so the
//   pages in it count as read by the next one.
//
// If the database has grown or shrunk meanwhile, SQLite would have to learn a new size, which it cannot do
// within a transaction. So the transaction stands apart: SQLite keeps the old size and the old free list, may
// neither allocate nor free a page, and gets no page that refers to one beyond the old size. A table that has
// grown or shrunk is no conflict if the transaction has not read that part of it.
#include <algorithm>
#include <cstring>

#include "codec/base/clock.h"
#include "codec/big_endian.h"
#include "codec/btree_page.h"
#include "vfs/sqlite/connection.h"
#include "vfs/sqlite/connection_registry.h"
#include "vfs/sqlite/error_codes.h"
#include "vfs/sqlite/sqlite_vfs.h"

namespace dqlite::vfs {
namespace {

using std::chrono::steady_clock;

// Offsets in page 1 (fileformat2.html, section 1.3).
constexpr size_t kReserved = 20;  // unused bytes at the end of each page
// From here to kAllocationEnd: the size, the first trunk page of the free list, and the number of free pages.
constexpr size_t kAllocation = 28;
constexpr size_t kAllocationEnd = 40;
constexpr size_t kAutoVacuum = 52;  // not 0: there are pointer-map pages

}  // namespace

// Waits until a frame is committed, before SQLite is given its page. The application must not see the page
// earlier, and an older version will not do either, since the transaction is to write on the tip.
//
// If the frame is withdrawn, or is not committed within kCommitWait since there is no majority, the
// transaction goes on with the newest commit. All that it has read so far is the same there [P3, P4].
void Connection::wait_for_frame(uint64_t sequence) {
  if (shown_.view.committed >= sequence) return;
  const Deadline begin = steady_clock::now();
  bool is_lost = false;
  for (Deadline now = begin; shown_.view.committed < sequence; now = steady_clock::now()) {
    if (is_lost || now >= begin + kCommitWait) {
      read_first_.by_number_until = state_->fall_back();
      shown_.drops_cache = true;  // the header describes a newer state than SQLite was given
      break;
    }
    shown_.view.committed = state_->wait_frame(sequence, now + kCommitStep, is_lost);
    writer_->turn().keep(this);  // [P5]
  }
  turn_.reads_since += steady_clock::now() - begin;
}

// Answers the WRITE lock of a transaction that has read already. Grants it with the write turn, if the
// snapshot is the tip or can move there. SQLite calls no busy handler within a transaction, since with stock
// SQLite a wait could not help: `wait_for_turn` calls it [V-B2].
int Connection::write_after_reading() {
  WriteTurn& turn = writer_->turn();
  const steady_clock::duration thought = steady_clock::now() - turn_.reads_since;
  turn_.writes_later = true;  // no prediction any more: it writes
  const bool is_first_here = turn.take(this) || turn.take_after_early_loan(this) || wait_for_turn();
  Result<Permit> permit = is_first_here ? wait_for_permit(Deadline::max()) : Status(Code::kTimeout, "");
  turn_.writes_later = false;
  if (!permit && permit.status().code() != Code::kTimeout) return refuse_write(permit.status());
  const bool has_turn = permit && turn.take(this);
  const bool is_newest = has_turn && is_as_shown() && state_->is_tip(shown_.view.mark);
  const bool may_write = is_newest || (has_turn && move_to_tip());
  if (sqlite3_get_autocommit(handle()) == 0) {
    state_->write_predictor().wrote(turn_.opening, thought);
    if (!turn_.did_without) {
      state_->write_predictor().had_turn(turn_.opening);
    } else if (has_turn) {
      state_->write_predictor().went_without(turn_.opening, !may_write);
    }
  }
  if (may_write) {
    begin_writing(std::move(*permit));
    return SQLITE_OK;
  }
  // The application has to roll back and begin anew. Its next transaction gets the turn before it reads [B1].
  turn.step_back(this);
  turn_.was_refused = true;
  turn_.refused_statement = nullptr;
  return has_turn ? refuse_conflict() : refuse_busy(permit.status());
}

int Connection::refuse_conflict() {
  return fail(SQLITE_BUSY_SNAPSHOT, "another transaction has changed what this one read of " + name() +
                                        ": nothing of it is committed; ROLLBACK, and do it again");
}

// True if SQLite reads exactly the state that was shown last: what its wal-index header describes, or since
// the snapshot moved or an open statement outlived a COMMIT, the same by page numbers.
bool Connection::is_as_shown() const {
  const uint64_t until = read_first_.by_number_until;
  const bool has_all = until == 0 || until == shown_.view.mark.sequence;
  return has_all && !shown_.must_rebuild && schema_.cookie == 0;
}

// True if the transaction only reads another replicated database, which was changed since. That snapshot
// cannot move, so on the tip here it could see half of a transaction over both [P13].
bool Connection::reads_older_state_elsewhere() const {
  const std::vector<Connection*> siblings = ConnectionRegistry::of(handle());
  return std::any_of(siblings.begin(), siblings.end(), [this](Connection* sibling) {
    if (sibling == this || !sibling->read_held_ || sibling->write_.phase != WritePhase::kNone) return false;
    return !sibling->is_as_shown() || !sibling->state_->is_tip(sibling->shown_.view.mark);
  });
}

// Moves the snapshot to the tip, within the transaction. False, and nothing has moved: pages that SQLite
// knows differ there.
bool Connection::move_to_tip() {
  // Without pages there is nothing to compare. A snapshot moves once.
  const bool has_moved = read_first_.by_number_until != 0;
  if (!is_as_shown() || has_moved || shown_.view.mark.page_count == 0 || reads_older_state_elsewhere())
    return false;
  shown_.cached_pages.add(1);  // SQLite always knows the size, which is in page 1
  const Database::Changes changes = state_->changes_since(shown_.view, shown_.cached_pages);
  if (changes.are_many || (!changes.pages.empty() && !stand_apart(changes.pages))) return false;
  const std::optional<DatabaseView> tip = state_->move_to_tip(changes);
  if (!tip) {
    read_first_.apart.reset();
    return false;
  }
  shown_.view = *tip;
  read_first_.by_number_until = shown_.view.mark.sequence;
  shown_.has_own_frames = true;
  return true;
}

// Prepares the transaction to stand apart. `changed`: the pages that SQLite may know and that differ on the
// tip. False if they differ in more than the size, the free list, and such children of a table's interior
// pages as the transaction has not read.
bool Connection::stand_apart(const std::vector<uint32_t>& changed) {
  Apart apart;
  bool has_page1 = false;
  for (const uint32_t page_number : changed) {
    const Bytes before = page_as_shown(page_number);
    const Result<SharedPage> now = state_->tip_page(page_number);
    if (before.empty() || !now || *now == nullptr) return false;
    if (page_number == 1) {
      has_page1 = true;
      if (!note_size(before, **now, apart)) return false;
      continue;
    }
    const std::optional<std::vector<uint32_t>> displaced = codec::displaced_children(before, **now);
    const auto is_known = [this](uint32_t child) { return shown_.cached_pages.has(child); };
    if (!displaced || std::any_of(displaced->begin(), displaced->end(), is_known)) return false;
    apart.parents.push_back(page_number);
    apart.displaced.insert(apart.displaced.end(), displaced->begin(), displaced->end());
  }
  if (!has_page1) return false;
  apart.page_count = shown_.view.mark.page_count;
  read_first_.apart = std::move(apart);
  return true;
}

// Notes the size and the free list of both states. False if page 1 differs in anything else.
bool Connection::note_size(ByteView before, ByteView now, Apart& apart) {
  // With pointer-map pages, or in a database of this size, `largest_page_named` could not tell the kind of
  // each page. Without pointer-map pages only VACUUM makes a database smaller, and it changes the schema
  // version in page 1 as well.
  const bool has_pointer_map = codec::get_big_endian(before.data() + kAutoVacuum) != 0;
  if (has_pointer_map || shown_.view.mark.page_count >= codec::kFirstAmbiguousPage) return false;
  const auto is_same = [&](size_t from, size_t to) {
    return std::equal(before.data() + from, before.data() + to, now.data() + from);
  };
  if (!is_same(0, kAllocation) || !is_same(kAllocationEnd, before.size())) return false;
  std::copy_n(before.data() + kAllocation, apart.known.size(), apart.known.begin());
  std::copy_n(now.data() + kAllocation, apart.tip.size(), apart.tip.begin());
  apart.reserved = before[kReserved];
  return true;
}

// Returns a page as of the snapshot, which has not moved yet. Empty if the page cannot be read.
Bytes Connection::page_as_shown(uint32_t page_number) {
  Bytes page(shown_.view.page_size);
  const std::optional<PageImage> frame = state_->newest_frame(page_number, shown_.view.mark.sequence);
  if (!frame) return {};
  const int rc = frame->number != 0 ? read_frame(*frame, page) : read_file(shown_.view, page_number, 0, page);
  return rc == SQLITE_OK ? page : Bytes();
}

// Reads a part of a page in its newest version up to `by_number_until`, from a frame or from the file.
int Connection::read_by_number(uint32_t page_number, size_t within, std::span<uint8_t> out) {
  if (out.size() == shown_.view.page_size) return read_whole_by_number(page_number, out);
  Bytes page(shown_.view.page_size);
  const int rc = read_whole_by_number(page_number, page);
  if (rc == SQLITE_OK) std::memcpy(out.data(), page.data() + within, out.size());
  return rc;
}

// Reads the whole page. A transaction that stands apart gets page 1 with the size and the free list that
// SQLite knows, and no page that refers to one beyond that size [P11, P15].
int Connection::read_whole_by_number(uint32_t page_number, std::span<uint8_t> page) {
  const std::optional<PageImage> frame = state_->newest_frame(page_number, read_first_.by_number_until);
  if (!frame) return fail_lost_frame();
  int rc = SQLITE_OK;
  if (frame->number != 0) {
    rc = read_frame(*frame, page);
  } else if (page_number <= shown_.view.file_page_count) {
    rc = read_file(shown_.view, page_number, 0, page);
  } else {
    std::fill(page.begin(), page.end(), uint8_t{0});
  }
  if (rc != SQLITE_OK || !read_first_.apart) return rc;
  const Apart& apart = *read_first_.apart;
  if (page_number == 1) {
    std::memcpy(page.data() + kAllocation, apart.known.data(), apart.known.size());
    return SQLITE_OK;
  }
  if (std::count(apart.displaced.begin(), apart.displaced.end(), page_number) != 0) return refuse_apart();
  // SQLite searches the free list from the first trunk page that it knows, which may be another kind of page
  // now.
  const bool is_trunk = page_number == codec::get_big_endian(apart.known.data() + 4);
  if (!is_trunk && codec::largest_page_named(page, apart.reserved) <= apart.page_count) {
    return SQLITE_OK;
  }
  return refuse_apart();
}

// Refuses a page to a transaction that stands apart. From then on it can only be rolled back: after an
// extended code SQLite does that even within COMMIT, but after plain SQLITE_BUSY it would keep the
// transaction open [A11].
//
// Some statements have no statement journal. If one of them fails halfway, SQLite keeps what it has changed
// by then in any database, and COMMIT would write it. So each replicated database of the transaction refuses
// its part [P12].
int Connection::refuse_apart() {
  read_first_.was_refused = true;
  for (Connection* sibling : ConnectionRegistry::of(handle())) sibling->read_first_.was_refused = true;
  if (!commits_after_plain_database()) return refuse_conflict();
  // A refusal at COMMIT would come too late for that one. After an error of this family SQLite rolls back at
  // once.
  return fail(kSnapshotLost, "what was read of " + writer_->name() + " was changed meanwhile; read again");
}

// True if COMMIT would take effect in a changed database that is not replicated before it asks this one:
// SQLite goes through its databases in order.
bool Connection::commits_after_plain_database() const {
  if (sqlite3_libversion_number() < 3039000) return !main_is_ours();
  for (int i = 0; const char* schema = sqlite3_db_name(handle(), i); i++) {
    const Connection* ours = connection_of(handle(), schema);
    if (ours == this) return false;
    if (ours == nullptr && sqlite3_txn_state(handle(), schema) == SQLITE_TXN_WRITE) return true;
  }
  return false;
}

// Checks a page that a transaction which stands apart writes. Into page 1 it puts the size and the free list
// of the tip; what SQLite changed there (the schema table, a cookie) stays. Refused if SQLite has allocated
// or freed a page, or has changed a page that has other children on the tip [P16].
int Connection::write_apart(uint32_t page_number, Bytes& image) {
  const Apart& apart = *read_first_.apart;
  if (std::count(apart.parents.begin(), apart.parents.end(), page_number) != 0) return refuse_apart();
  // Page 1 does not show an allocation that ROLLBACK TO has undone. SQLite may still write such a page, when
  // its cache is full: it takes it to be beyond the end, but on the tip it is in use.
  if (page_number > apart.page_count) return refuse_apart();
  if (page_number != 1) return SQLITE_OK;
  if (!std::equal(apart.known.begin(), apart.known.end(), image.begin() + kAllocation)) return refuse_apart();
  std::copy(apart.tip.begin(), apart.tip.end(), image.begin() + kAllocation);
  return SQLITE_OK;
}

}  // namespace dqlite::vfs
