#include "vfs/sqlite/wal_view.h"

#include <algorithm>
#include <array>
#include <bit>
#include <cstring>
#include <memory>
#include <new>
#include <utility>

#include "codec/big_endian.h"
#include "vfs/sqlite/error_codes.h"

namespace dqlite::vfs {
namespace {

// Sets most frames to page 0 that a later one of the same page hides. Writers change the same few pages again
// and again, and each frame makes the page's chain in the wal-index longer. Only for committed frames: the
// index never goes back before those.
void drop_replaced(std::span<uint32_t> page_numbers) {
  std::array<uint32_t, 64> seen{};
  for (auto page = page_numbers.rbegin(); page != page_numbers.rend(); ++page) {
    if (std::exchange(seen[*page % seen.size()], *page) == *page) *page = 0;
  }
}

// True for a leaf of a table or an index (fileformat2.html, section 1.6). `page` is not page 1.
bool is_leaf(ByteView page) {
  constexpr uint8_t kIndexLeaf = 10;
  constexpr uint8_t kTableLeaf = 13;
  return page[0] == kIndexLeaf || page[0] == kTableLeaf;
}

// Reads a part of a page. Pages are read whole, so that each can be compared with its hash.
template <typename ReadWhole>
int read_part(uint32_t page_size, size_t within, std::span<uint8_t> out, ReadWhole read_whole) {
  if (out.size() == page_size) return read_whole(out);
  Bytes page(page_size);
  const int rc = read_whole(page);
  if (rc == SQLITE_OK) std::memcpy(out.data(), page.data() + within, out.size());
  return rc;
}

}  // namespace

std::string unsupported_wal_access(const std::string& action) {
  return formatted(
      "SQLite {} {}, which this version of dqlite does not support; upgrade dqlite, or use an older SQLite",
      sqlite3_libversion(), action);
}

// --- the wal-index ---

void* WalView::map(size_t region) {
  void* memory = index_.region(region);
  if (is_mapped_) return memory;
  // The header is valid from the beginning, so that SQLite never runs WAL recovery.
  must_rebuild_ = true;
  const DatabaseView view = access_.state->begin_read();
  try {
    show(view);
  } catch (const std::bad_alloc&) {
    end();
    throw;
  }
  end();
  is_mapped_ = true;
  return memory;
}

void WalView::unmap() {
  index_.release();
  is_mapped_ = false;
}

void WalView::direct_to_first_slot() {
  index_.set_backfill(index_.header().max_frame);
  invalidate();
}

void WalView::leak_inherited() {
  std::construct_at(&view_.file);
  header_has_changed_ = only_committed_ = false;
  by_number_until_ = 0;
  must_rebuild_ = true;
}

// Writes `view` into the wal-index. Returns false if its frames are gone, because the whole copy was replaced
// meanwhile, or the host has exited or is silent.
bool WalView::show(const DatabaseView& view) {
  bool renumber =
      must_rebuild_ || view.epoch != view_.epoch || view.backfill > indexed_ || is_renumbering_due(view);
  if (renumber) {
    index_.clear();
    // Frame 1 stands for everything in the file. So mxFrame is never 0, and SQLite writes no WAL header,
    // except for an empty database, whose page size that header tells [V-D6].
    offset_ = view.mark.page_count == 0 ? view.backfill : view.backfill - 1;
    indexed_ = view.backfill;
    salt_++;
  } else if (has_own_frames_ || view.mark.sequence < indexed_) {
    // SQLite's own frames, or those of a tip that was shown before: the next frames get the same numbers
    // [P18].
    indexed_ = std::min(indexed_, view.mark.sequence);
    index_.cut(private_number(indexed_));
  }
  must_rebuild_ = true;  // until the index is complete: memory may run out
  std::vector<uint32_t> page_numbers;
  if (!access_.state->page_numbers(indexed_, view.mark.sequence, page_numbers)) return false;
  const uint64_t committed = view.committed - std::min(view.committed, indexed_);
  drop_replaced(std::span(page_numbers).first(std::min<uint64_t>(committed, page_numbers.size())));
  for (uint32_t page_number : page_numbers) {
    indexed_++;
    if (page_number != 0) index_.append(private_number(indexed_), page_number);
  }

  WalIndexHeader header;
  header.change = ++change_;
  uint32_t size = view.page_size;
  header.page_size = static_cast<uint16_t>((size & 0xff00) | (size >> 16));
  header.max_frame = private_number(view.mark.sequence);
  header.page_count = view.mark.page_count;
  header.salt[0] = salt_;
  header.salt[1] = static_cast<uint32_t>(view.epoch);
  index_.show(header);
  index_.set_backfill(private_number(view.backfill));
  view_ = view;
  last_frame_ = header.max_frame;
  cached_pages_.clear();
  cached_uncommitted_ = 0;
  must_rebuild_ = false;
  drops_cache_ = false;
  has_own_frames_ = false;
  is_lost_ = false;
  return true;
}

// Lets SQLite read `view`, which the wal-index shows already. A checkpoint may have moved frames to the file since.
void WalView::keep_header(const DatabaseView& view) {
  index_.set_backfill(private_number(view.backfill));
  view_ = view;
  last_frame_ = private_number(view.mark.sequence);
  cached_uncommitted_ = 0;
  header_has_changed_ = false;
}

// --- snapshots ---

void WalView::hide(bool is_hidden) {
  if (is_hidden_ == is_hidden) return;
  is_hidden_ = is_hidden;
  hides_pages_ = false;
  invalidate();
}

DatabaseView WalView::without_pages(DatabaseView view) {
  hides_pages_ = hides_pages_ || view.mark.page_count != 0;
  view.mark.page_count = view.file_page_count = 0;
  view.backfill = view.mark.sequence;
  return view;
}

bool WalView::begin_same() {
  if (needs_new_header() || cached_uncommitted_ != 0 || !access_.state->begin_same_read(view_)) return false;
  header_has_changed_ = only_committed_ = false;
  by_number_until_ = 0;
  return true;
}

// The second attempt gets the state that is in the header, even if there is a newer one by now. Otherwise steady
// commits would make SQLite begin again until it gives up with SQLITE_PROTOCOL [V-B5].
bool WalView::begin_again() {
  if (!is_second_attempt()) return false;
  std::optional<DatabaseView> again = access_.state->begin_read_again(view_);
  if (again && is_hidden_) again = without_pages(*again);
  if (again) keep_header(*again);
  return again.has_value();
}

bool WalView::begin(const DatabaseView& view, bool only_committed) {
  if (is_hidden_ && view.mark.page_count != 0) return begin(without_pages(view), only_committed);
  is_lost_ = false;
  only_committed_ = only_committed;
  by_number_until_ = 0;
  const bool is_shown = !needs_new_header() && view.epoch == view_.epoch &&
                        view.mark.sequence == view_.mark.sequence && cached_uncommitted_ <= view.committed;
  // A connection that sees only its own commits needs no new header for them, but frame numbers must begin again.
  if (is_shown && !is_renumbering_due(view)) {
    keep_header(view);
    return true;
  }
  header_has_changed_ = show(view);
  return header_has_changed_;
}

void WalView::cancel() {
  has_read_lock_ = header_has_changed_ = false;
  end();
}

bool WalView::is_exact() const {
  return (by_number_until_ == 0 || by_number_until_ == view_.mark.sequence) && !must_rebuild_ && !is_lost_;
}

bool WalView::wait_until_committed(int timeout_ms) const {
  return !view_.mark.is_proposed() || only_committed_ ||
         access_.state->wait_committed(Clock::now() + std::chrono::milliseconds(timeout_ms));
}

// --- pages ---

// Without a read lock SQLite reads only the database header, when it opens the file. It gets the newest one.
// If that cannot be read, as while the copy is replaced, SQLite needs only the page size (Connection::read). The first
// statement reads the header again, and reports a failure with its proper code.
int WalView::read(std::span<uint8_t> out, sqlite3_int64 offset, size_t& done) {
  if (has_read_lock_ && is_lost_) return fail_lost_frame();
  std::optional<DatabaseView> newest;
  const DatabaseView& view = has_read_lock_ ? view_ : newest.emplace(access_.state->committed());
  if (view.page_size == 0 || view.mark.page_count == 0) return SQLITE_OK;
  const auto page_number = static_cast<uint32_t>(offset / view.page_size + 1);
  const auto within = static_cast<size_t>(offset % view.page_size);
  const std::span<uint8_t> part = out.first(std::min<size_t>(out.size(), view.page_size - within));
  int rc = SQLITE_OK;
  if (has_read_lock_) {
    cached_pages_.add(page_number);
    if (by_number_until_ == 0 && page_number > view.file_page_count) return SQLITE_OK;
    rc = read_part(view.page_size, within, part, [&](std::span<uint8_t> page) {
      return by_number_until_ != 0 ? read_by_number(page_number, page) : read_file(page_number, page);
    });
  } else {
    const Result<SharedPage> page = access_.state->newest_page(page_number);
    if (!page.is_ok() || *page == nullptr) return SQLITE_OK;
    std::memcpy(part.data(), (*page)->data() + within, part.size());
  }
  if (rc == SQLITE_OK) done = part.size();
  return rc;
}

bool WalView::must_wait_for(uint64_t frame) const {
  return only_committed_ && by_number_until_ == 0 && view_.committed < frame + offset_;
}

// The application must not see the page before it is committed. An older version will not do either, because the
// transaction is to write on the tip.
//
// If the frame is discarded, or is not committed within `commit_wait` because there is no majority, the transaction
// continues with the newest commit. All that it has read so far is the same there [P3, P4].
Clock::duration WalView::wait_for_frame(uint64_t frame, const std::function<void()>& after_step) {
  const LockTimings& timings = access_.node->timings();
  const uint64_t sequence = frame + offset_;
  const Deadline start = Clock::now();
  bool is_discarded = false;
  for (Deadline now = start; view_.committed < sequence; now = Clock::now()) {
    if (is_discarded || now >= start + timings.commit_wait) {
      by_number_until_ = access_.state->fall_back();
      drops_cache_ = true;  // the header describes a newer state than SQLite was given
      break;
    }
    view_.committed = access_.state->wait_frame(sequence, now + timings.commit_step, is_discarded);
    after_step();
  }
  return Clock::now() - start;
}

int WalView::read_wal(const WalPosition& at, std::span<uint8_t> out) {
  const uint64_t sequence = at.frame + offset_;
  const uint32_t page_number = index_.page_number(static_cast<uint32_t>(at.frame));
  cached_pages_.add(page_number);
  if (by_number_until_ != 0 && at.within == kFrameHeaderBytes && out.size() <= at.page_size)
    return read_part(view_.page_size, 0, out,
                     [&](std::span<uint8_t> page) { return read_by_number(page_number, page); });
  if (sequence > view_.committed) cached_uncommitted_ = std::max(cached_uncommitted_, sequence);
  return copy_frame(access_.state->frame(sequence), 0, at, out);
}

int WalView::copy_frame(const PageImage& frame, uint32_t page_count, const WalPosition& at,
                        std::span<uint8_t> out) {
  if (frame.number == 0) return fail_lost_frame();
  if (at.within == 0 && out.size() == at.page_size + kFrameHeaderBytes) {
    codec::put_big_endian(out.data(), frame.number);
    codec::put_big_endian(out.data() + 4, page_count);
    return read_frame(frame, out.subspan(kFrameHeaderBytes));
  }
  if (at.within < kFrameHeaderBytes || at.within - kFrameHeaderBytes + out.size() > at.page_size) {
    const std::string action = formatted("read {} bytes at offset {} of a frame", out.size(), at.within);
    return handle_.fail(SQLITE_IOERR_READ, "unexpected WAL read: " + unsupported_wal_access(action));
  }
  return read_part(at.page_size, at.within - kFrameHeaderBytes, out,
                   [&](std::span<uint8_t> page) { return read_frame(frame, page); });
}

// Says why a frame of the snapshot is gone: it was discarded, or the whole copy was replaced.
int WalView::fail_lost_frame() {
  if (view_.mark.is_proposed() && !is_lost_) return handle_.fail_commit(base_is_lost());
  return handle_.fail(
      codec::kSnapshotLost,
      "read snapshot lost: this node's copy of " + access_.write->name() +
          " was replaced by a newer one, or the process that ran the node exited; retry the read");
}

int WalView::read_frame(const PageImage& frame, std::span<uint8_t> page) {
  const Status status = frame.read(page);
  if (status) return SQLITE_OK;
  if (status.code() == Code::kCorrupt) access_.state->suspect_disk();
  return handle_.fail(SQLITE_IOERR_READ, status.message());
}

int WalView::read_file(uint32_t page_number, std::span<uint8_t> page) {
  const Status status = access_.state->read_file(view_, page_number, page);
  if (status) return SQLITE_OK;
  return handle_.fail(status.code() == Code::kBusy ? codec::kSnapshotLost : SQLITE_IOERR_READ,
                      status.message());
}

int WalView::read_by_number(uint32_t page_number, std::span<uint8_t> page) {
  const std::optional<PageImage> frame = access_.state->newest_frame(page_number, by_number_until_);
  if (!frame) return fail_lost_frame();
  if (frame->number != 0) return read_frame(*frame, page);
  if (page_number <= view_.file_page_count) return read_file(page_number, page);
  std::fill(page.begin(), page.end(), uint8_t{0});
  return SQLITE_OK;
}

// SQLite drops its own cache at each commit of another connection. Beside writers a reader would copy a leaf into that
// cache for nearly every row, and never use it again. So a leaf is fetched from the process's PageCache when it is
// first used after such a commit, and copied only when it is used once more.
//
// SQLite asks only for pages that have no frame in its wal-index (pager.c, getPageMMap).
const void* WalView::fetch(sqlite3_int64 offset, int amount) {
  if (!has_read_lock_ || is_lost_ || by_number_until_ != 0) return nullptr;
  const auto page_number =
      static_cast<uint32_t>(offset >> std::countr_zero(static_cast<unsigned>(amount))) + 1;
  if (page_number > view_.file_page_count || cached_pages_.has(page_number)) return nullptr;
  SharedPage page = access_.state->cached_page(view_, page_number);
  if (page == nullptr || page->size() != static_cast<size_t>(amount) || !is_leaf(*page)) return nullptr;
  cached_pages_.add(page_number);
  return fetched_.emplace_back(std::move(page))->data();
}

// `page` is null when SQLite drops its cache.
void WalView::unfetch(const void* page) {
  const auto found = std::find_if(fetched_.begin(), fetched_.end(),
                                  [page](const SharedPage& each) { return each->data() == page; });
  if (found != fetched_.end()) fetched_.erase(found);
}

// --- for SnapshotUpgrade ---

bool WalView::move_to_tip(const DatabaseView& tip) {
  const std::optional<DatabaseView> moved = access_.state->move_to_tip(tip);
  if (!moved) return false;
  view_ = *moved;
  by_number_until_ = view_.mark.sequence;
  has_own_frames_ = true;
  return true;
}

Bytes WalView::page1() {
  Bytes page(view_.page_size);
  const std::optional<PageImage> frame = access_.state->newest_frame(1, view_.mark.sequence);
  if (!frame) return {};
  const int rc = frame->number != 0 ? read_frame(*frame, page) : read_file(1, page);
  return rc == SQLITE_OK ? page : Bytes();
}

// --- while SQLite itself changes the wal-index ---

void WalView::begin_write() {
  only_committed_ = false;
  header_before_ = index_.header();
  access_.state->begin_writing();
}

// SQLite's rollback then drops the pages of all frames after mxFrame from its cache (wal.c, sqlite3WalUndo).
void WalView::unseal() {
  index_.show(header_before_);
  must_rebuild_ = true;
}

// The wal-index stays as SQLite wrote it, or SQLite would drop its cache [V-D7].
void WalView::committed(const CommitMark& mark, size_t frames, bool was_on_older_snapshot) {
  const WalIndexHeader header = index_.header();
  const uint64_t expected = view_.mark.sequence + frames;
  change_ = std::max(change_, header.change);
  if (was_on_older_snapshot) {
    // SQLite knows another size than `mark` has. No statement of this handle reads on (SnapshotUpgrade),
    // but with a shared cache one of another handle may, and gets an error [P15].
    is_lost_ = has_own_frames_ = true;
    return;
  }
  const std::optional<DatabaseView> now =
      mark.sequence != 0 ? access_.state->committed_by(mark) : std::nullopt;
  if (!now) {
    is_lost_ = must_rebuild_ = true;
    return;
  }
  // An entry that came from the leader has its pages in another order, even if it has as many [G50].
  if (has_own_frames_ || mark.proposal == 0 || mark.sequence != expected ||
      header.max_frame != private_number(expected)) {
    // SQLite has added its frames to the wal-index under other numbers than the database has for them. The
    // next snapshot removes them. A statement that reads on until then gets its pages by page number [P9].
    has_own_frames_ = true;
    by_number_until_ = mark.sequence;
  } else {
    indexed_ = mark.sequence;
  }
  last_frame_ = header.max_frame;
  view_.mark = mark;
  view_.committed = mark.sequence;
  cached_uncommitted_ = 0;  // all that it depends on is committed as well
  view_.database = now->database;
  view_.page_size = now->page_size;
}

// SQLite must not copy frames itself, so its wal-index says that all of them are in the file.
void WalView::begin_checkpoint() {
  header_before_ = index_.header();
  index_.set_backfill(header_before_.max_frame);
}

void WalView::end_checkpoint() {
  const WalIndexHeader header = index_.header();
  // SQLite may have restarted the WAL in its wal-index (walRestartHdr).
  if (std::memcmp(&header, &header_before_, sizeof(header)) != 0) must_rebuild_ = true;
  index_.set_backfill(private_number(view_.backfill));
}

}  // namespace dqlite::vfs
