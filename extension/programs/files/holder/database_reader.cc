#include "extension/programs/files/holder/database_reader.h"

#include <sys/inotify.h>

#include <algorithm>
#include <vector>

namespace dqlite::launcher::files {
namespace {

// A look is repeated if a writer changes what it reads. After so many attempts, the database counts as busy.
constexpr int kLookAttempts = 8;

bool is_next_salt(uint64_t salt, uint64_t former) {
  return static_cast<uint32_t>(salt >> 32) == static_cast<uint32_t>((former >> 32) + 1);
}

}  // namespace

// Keeps the main file open for one call. The database is lost if that is impossible.
class DatabaseReader::OpenMainFile {
 public:
  explicit OpenMainFile(DatabaseReader& reader) : reader_(reader) {
    if (reader.main_.is_open()) return;

    FileInfo info{};
    Result<Place> place = reader.settings_.locate();
    Result<Descriptor> main = place.is_ok() ? place->open_file(info) : place.status();
    if (!main.is_ok() || info.st_ino != reader.inode_) {
      reader.state_ = State::kLost;
      return;
    }
    reader.place_ = std::move(*place);
    reader.main_ = std::move(*main);
  }
  ~OpenMainFile() {
    if (reader_.wal_.is_open() || reader_.journal_) return;

    reader_.place_.parent = Descriptor();
    reader_.main_ = Descriptor();
    reader_.index_ = WalIndex();
  }
  OpenMainFile(const OpenMainFile&) = delete;
  OpenMainFile& operator=(const OpenMainFile&) = delete;

 private:
  DatabaseReader& reader_;
};

std::optional<Entry> DatabaseReader::main_file_attributes() {
  const OpenMainFile open(*this);
  FileInfo info{};
  if (::fstat(main_.get(), &info) != 0) return std::nullopt;

  Result<Entry> entry = attributes_of(info, main_.get(), "");
  return entry.is_ok() ? std::optional(std::move(*entry)) : std::nullopt;
}

MainLock DatabaseReader::main_lock() {
  const OpenMainFile open(*this);
  return main_lock_of(main_);
}

void DatabaseReader::note_event(std::string_view ending, uint32_t mask) {
  has_event_ = true;
  const bool is_moved = (mask & IN_MOVE) != 0;
  const bool is_replaced = ending.empty() ? is_moved || (mask & (IN_CREATE | IN_DELETE)) != 0 : is_moved;
  if (is_replaced) state_ = State::kLost;

  note_restore(ending, mask);
  if (ending == "-wal" && (mask & IN_DELETE) != 0) is_wal_deleted_ = true;
  // A last close may move the first commit of a WAL to the main file, and delete the WAL, while the next look is under way.
  if (ending == "-wal") is_main_examined_ = false;
  if (ending == "-journal") is_journal_newer_ = is_journal_used_ = true;
  if (!ending.empty() || (mask & IN_MODIFY) == 0) return;

  is_main_written_ = true;
  is_write_explained_ = is_main_examined_ = is_journal_newer_ = false;
  is_written_without_wal_ |= is_wal_deleted_;
}

// A program that copies its backup over an open database writes the main file just as a checkpoint does. But SQLite's last close deletes
// the WAL before it closes that file, and a copy is closed first. A copy that stays open is noticed when the WAL is deleted.
void DatabaseReader::note_restore(std::string_view ending, uint32_t mask) {
  if (ending.empty() && (mask & IN_MODIFY) != 0) may_be_restored_ = true;
  if (ending == "-wal" && (mask & IN_CREATE) != 0) wal_created_at_ = Clock::now();

  const bool is_closed = ending.empty() && (mask & IN_CLOSE_WRITE) != 0;
  const bool is_deleted = (ending == "-wal" || ending == "-journal") && (mask & IN_DELETE) != 0;
  if ((!is_closed && !is_deleted) || !std::exchange(may_be_restored_, false)) return;

  // A transaction with a hot journal overwrites free pages without saving them, so the close of its killed writer counts too.
  const auto old_age = settings_.old_wal_age_per_byte * static_cast<int64_t>(size_.bytes());
  const bool is_wal_old = !wal_created_at_ || Clock::now() - *wal_created_at_ >= old_age;
  if (is_closed ? !has_rollback_journal_ || journal_ : ending == "-wal" && is_wal_old) forget_image();
}

void DatabaseReader::forget_image() {
  unread_.clear();
  first_unread_ = 1;
  comparisons_++;
  changes_++;
}

void DatabaseReader::mark_unread(uint32_t page) {
  if (page != 0 && page < first_unread_) unread_.insert(page);
}

void DatabaseReader::resize(const DatabaseSize& size) {
  is_too_large_ = size.bytes() > settings_.max_bytes;
  if (is_too_large_) state_ = State::kLost;
  if (size == size_ || state_ == State::kLost) return;

  if (size.page_size != size_.page_size) forget_image();
  size_ = size;
  first_unread_ = std::min(first_unread_, size.pages + 1);
  unread_.erase(unread_.upper_bound(static_cast<uint32_t>(size.pages)), unread_.end());
  changes_++;
}

// --- finding the last commit ---

bool DatabaseReader::look() {
  const std::pair before(changes_, state_);
  const OpenMainFile open(*this);
  bool is_done = false;
  for (int attempt = 0; attempt < kLookAttempts && !is_done && state_ != State::kLost; attempt++)
    is_done = try_look();

  if (!is_done && state_ != State::kLost) state_ = State::kBusy;
  return before != std::pair(changes_, state_);
}

bool DatabaseReader::try_look() {
  has_event_ = false;
  if (std::exchange(is_wal_deleted_, false)) {
    begin_run(0, !std::exchange(is_written_without_wal_, false) && wal_.salt() == run_.commit.salt);
    is_main_written_ = false;
    wal_ = WalFile();
  }

  const std::optional<WalCommit> commit = last_commit();
  if (!commit) return false;

  if (commit->salt != run_.commit.salt) {
    settings_.drain();  // so that the checkpoint before this restart is known
    if (!is_wal_deleted_) begin_run(commit->salt, is_next_salt(commit->salt, run_.commit.salt));
    return false;
  }
  if (!add_frames(*commit)) return false;

  is_main_written_ = false;
  if (commit->frames == 0) return examine_main_file();

  if (std::exchange(journal_, std::nullopt)) forget_image();
  is_write_explained_ = true;
  has_rollback_journal_ = false;
  state_ = State::kAtCommit;
  resize(commit->size);
  return true;
}

// Returns true if a process holds the index.
bool DatabaseReader::open_side_files() {
  const auto open = [this](const char* ending) {
    Result<Descriptor> file = open_side_file(place_, ending);
    if (file.is_ok()) return std::move(*file);

    state_ = State::kLost;
    return Descriptor();
  };
  if (!wal_.is_open()) wal_ = WalFile(open("-wal"));
  if (index_.is_held()) return true;

  index_ = WalIndex(open("-shm"));
  return index_.is_held();
}

// While a process holds the index, the checksums must not decide. A writer that is killed during its sync leaves a valid commit, which
// the others overwrite. Before 3.50.2, SQLite may also commit frames without checksums.
std::optional<WalCommit> DatabaseReader::last_commit() {
  const bool is_held = open_side_files();
  if (state_ == State::kLost) return std::nullopt;

  // A commit becomes visible after its last event, but before its lock is released.
  has_writer_ = is_held && index_.has_writer();
  if (!is_held) return commit_without_index();

  // With locking_mode=EXCLUSIVE, a writer does not take that lock.
  const std::optional<WalCommit> commit = index_.last_commit();
  if (commit && !has_writer_ && main_lock_of(main_) == MainLock::kExclusive) {
    const WalCommit written = wal_.recover(*commit);
    has_writer_ =
        (written.frames != 0 && (written.salt != commit->salt || written.frames > commit->frames)) ||
        wal_.has_commit_without_checksums(written.frames);
  }
  return commit;
}

// A commit without checksums cannot be told from one that is being written. So its database is busy until the WAL restarts.
std::optional<WalCommit> DatabaseReader::commit_without_index() const {
  const WalCommit commit = wal_.recover(has_last_frame() ? run_.commit : WalCommit());
  const bool is_in_use = main_lock_of(main_) == MainLock::kExclusive;
  return is_in_use && wal_.has_commit_without_checksums(commit.frames) ? std::nullopt : std::optional(commit);
}

bool DatabaseReader::has_last_frame() const {
  const WalCommit& known = run_.commit;
  return known.frames == 0 || wal_.frame(known.size.page_size, known.frames - 1) == run_.last_frame;
}

// Returns false if the WAL has been restarted meanwhile.
bool DatabaseReader::add_frames(const WalCommit& commit) {
  // SQLite's recovery has dropped commits.
  if (commit.frames < run_.commit.frames || !has_last_frame()) {
    if (wal_.salt() != commit.salt) return false;

    run_ = {{commit.salt}};
    is_main_examined_ = false;
    forget_image();
  }
  if (commit.frames == run_.commit.frames) return true;

  std::vector<uint32_t> pages;
  std::optional<FrameHeader> frame;
  for (uint32_t index = run_.commit.frames; index < commit.frames; index++) {
    frame = wal_.frame(commit.size.page_size, index);
    if (!frame) return false;
    pages.push_back(frame->page);
  }
  // A restart writes the header before any frame.
  if (!frame || wal_.salt() != commit.salt) return false;

  for (const uint32_t page : pages) {
    run_.frame_of[page] = run_.commit.frames++;
    mark_unread(page);
  }
  run_.commit = commit;
  run_.last_frame = *frame;
  changes_++;
  return true;
}

// SQLite drops frames only after it has copied them to the main file. So none was missed unless that file has been written since the
// WAL was last read to its end.
void DatabaseReader::begin_run(uint64_t salt, bool may_have_remainder) {
  if (is_main_written_ && !(may_have_remainder && add_remainder())) forget_image();
  for (const auto& [page, frame] : run_.frame_of) mark_unread(page);

  run_ = {{salt}};
  is_write_explained_ = true;
  is_main_examined_ = false;
  changes_++;
}

// Marks the pages of the frames that follow the known ones. Returns false if some of those may have been overwritten or truncated.
bool DatabaseReader::add_remainder() {
  const WalCommit& known = run_.commit;
  if (known.frames == 0 || run_.last_frame.salt != known.salt) return false;

  // A frame without a checksum has no salt either. Too many pages do no harm.
  uint32_t index = known.frames;
  for (;; index++) {
    const std::optional<FrameHeader> frame = wal_.frame(known.size.page_size, index);
    if (!frame || frame->page == 0 || (frame->salt != known.salt && frame->salt != 0)) break;
    mark_unread(frame->page);
  }
  // The next run overwrites the frames in their order.
  return !wal_.ends_within(known.size.page_size, index) && has_last_frame();
}

// Called while the WAL has no commit. Returns false if the file was written meanwhile.
bool DatabaseReader::examine_main_file() {
  if (journal_ && follow_hot_journal()) return true;
  if (!std::exchange(is_write_explained_, true)) forget_image();
  if (is_main_examined_) {
    state_ = State::kAtCommit;
    return true;
  }

  const std::optional<MainHeader> header = read_main_header(main_);
  // A commit that shrinks the database truncates the file only after it has cleared the journal.
  if (header && is_journal_used_ && !header->has_surplus && header->size.bytes() < size_.bytes())
    is_journal_newer_ = true;

  const bool is_at_commit = header && is_between_transactions(*header);
  if (header && !is_at_commit && (journal_ = HotJournal::open(place_))) {
    forget_image();
    if (follow_hot_journal()) return true;
  }

  settings_.drain();
  changes_++;
  if (is_main_written_ || state_ == State::kLost) return false;

  is_main_examined_ = is_at_commit;
  state_ = is_at_commit ? State::kAtCommit : header ? State::kBusy : State::kNoDatabase;
  if (!header || !is_at_commit) return true;

  is_journal_used_ &= header->has_surplus;
  has_rollback_journal_ = !header->uses_wal;
  resize(header->size);
  return true;
}

// Returns false if its transaction has ended. New pages in the journal change no commit, so they do not count as a change.
bool DatabaseReader::follow_hot_journal() {
  journal_->find_pages([this](uint32_t number) { mark_unread(number); });
  if (!journal_->is_pending()) {
    journal_.reset();
    is_write_explained_ = is_main_examined_ = false;
    return false;
  }

  state_ = State::kAtCommit;
  has_rollback_journal_ = true;
  resize(journal_->size());
  return true;
}

bool DatabaseReader::is_between_transactions(const MainHeader& header) const {
  if (!header.is_complete) return false;

  // A writer changes the main file only with the exclusive lock. Without a writer, a hot journal awaits its rollback.
  const MainLock lock = main_lock_of(main_);
  const Journal journal = journal_of(place_);
  if (journal == Journal::kHot) return lock == MainLock::kReserved;
  if (header.uses_wal || lock != MainLock::kExclusive) return true;

  // With locking_mode=EXCLUSIVE the lock stays, and a commit clears the journal.
  return journal == Journal::kCold && is_journal_newer_;
}

// --- reading pages ---

uint32_t DatabaseReader::next_unread() const {
  return unread_.empty() ? static_cast<uint32_t>(first_unread_) : *unread_.begin();
}

bool DatabaseReader::is_in_side_file(uint32_t page) const {
  return journal_ ? journal_->has_page(page) : run_.frame_of.contains(page);
}

// Returns false if the WAL or the journal no longer has the page.
Result<bool> DatabaseReader::read_page(uint32_t number) {
  page_.resize(size_.page_size);
  if (is_in_side_file(number))
    return journal_ ? journal_->read_page(number, page_) : wal_.read_page(run_.frame_of.at(number), page_);

  // The event of a concurrent write may come late, but not after the writer has released its lock.
  has_event_ = true;
  is_main_examined_ = false;
  DQLITE_TRY(read_padded(main_, place_.path, uint64_t{number - 1} * page_.size(), page_));
  return true;
}

Result<bool> DatabaseReader::read_next(const TakePage& take) {
  const uint32_t number = next_unread();
  DQLITE_TRY_VALUE(const bool has_read, read_page(number));
  if (!has_read) return false;

  DQLITE_TRY(take(number, page_));
  if (unread_.erase(number) == 0) first_unread_++;
  return true;
}

Status DatabaseReader::read_some(uint64_t count, const TakePage& take) {
  const OpenMainFile open(*this);
  for (bool has_read = main_.is_open(); has_read && count > 0 && unread_pages() > 0; count--) {
    DQLITE_TRY_VALUE(has_read, read_next(take));
  }
  return Status::ok();
}

Status DatabaseReader::read_again(uint64_t first, uint64_t count, const TakePage& take) {
  const OpenMainFile open(*this);
  for (uint64_t number = first; main_.is_open() && number < first + count && number <= size_.pages;
       number++) {
    DQLITE_TRY_VALUE(const bool has_read, read_page(static_cast<uint32_t>(number)));
    if (has_read) DQLITE_TRY(take(static_cast<uint32_t>(number), page_));
  }
  return Status::ok();
}

Result<bool> DatabaseReader::read_rest(const TakePage& take) {
  if (state_ != State::kAtCommit) return false;
  if (unread_pages() == 0) return true;

  // A checkpoint or a transaction may have written something later to the main file.
  while (unread_pages() > 0) {
    if (!is_in_side_file(next_unread())) return false;

    DQLITE_TRY_VALUE(const bool has_read, read_next(take));
    if (!has_read) return false;
  }
  if (journal_) return journal_->is_pending();

  const std::optional<WalCommit> now = index_.is_held() ? index_.last_commit() : std::nullopt;
  const bool has_lost_frames = now && now->salt == run_.commit.salt && now->frames < run_.commit.frames;
  return !has_lost_frames && has_last_frame() && wal_.salt() == run_.commit.salt;
}

}  // namespace dqlite::launcher::files
