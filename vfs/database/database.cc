#include "vfs/database/database.h"

#include <algorithm>
#include <new>
#include <utility>

#include "codec/checksum.h"
#include "vfs/database/dropped_error.h"

namespace dqlite::vfs {
namespace {

CommitMark mark_of(const CheckpointRecord& record, uint64_t sequence) {
  return {sequence, record.index, record.term, record.page_count, record.checksum};
}

}  // namespace

Database::Database(std::string name, std::unique_ptr<DatabaseFile> file, const TransactionLimits& limits,
                   const LockTimings& timings, Checks& checks)
    : name_(std::move(name)),
      limits_(limits),
      checks_(checks),
      versions_(std::move(file)),
      write_lock_(timings, checks),
      file_watcher_(versions_, [this] {
        MutexLock lock(mutex_);
        readers_.retire_observer();  // guests have the deleted file open [G39]
      }) {
  // Sequences begin at 1, with everything in the file: so frame number 1 of a connection means "all is in the
  // file".
  wal_.reset(mark_of(versions_.file().record(), 1));
  changed();
}

uint64_t Database::id() {
  MutexLock lock(mutex_);
  return versions_.current()->record().database;
}

DatabaseView Database::view(const CommitMark& mark) const {
  DatabaseView view;
  view.epoch = epoch_;
  view.mark = mark;
  view.committed = wal_.newest().sequence;
  view.backfill = wal_.checkpointed();
  view.file = versions_.current();
  view.file_page_count = view.file->record().page_count;
  view.database = view.file->record().database;
  view.page_size = view.file->record().page_size;
  return view;
}

WritePredictor& Database::write_predictor() {
  MutexLock lock(mutex_);
  if (write_predictor_ == nullptr) write_predictor_ = std::make_unique<WritePredictor>();
  return *write_predictor_;
}

void Database::report_to(std::shared_ptr<PendingDatabases> pending) {
  MutexLock lock(mutex_);
  if (pending == nullptr) return pending_.reset();
  pending_.emplace(std::move(pending), weak_from_this());
  report_pending();
}

void Database::report_pending() {
  if (!pending_) return;
  if (is_dropped_) return pending_.reset();
  pending_->update(is_quarantined_ || !is_all_in_file(), wal_.frame_count(), wal_.pending_bytes());
}

void Database::changed() {
  newest_index_ = wal_.newest().index;
  report_pending();
  readers_.state_changed();
  tell_observer();
  if (first_page_watcher_ && wal_.newest().page_count != 0) std::exchange(first_page_watcher_, nullptr)();
  if (waiting_for_decisions_ != 0) decided_.notify_all();
}

void Database::tell_observer() {
  DatabaseObserver* observer = readers_.observer().get();
  if (observer == nullptr) return;

  const bool is_served = !is_quarantined_ && !is_dropped_ && !is_withheld();
  if (!observer->changed(wal_, versions_.current(), is_served)) readers_.retire_observer();
}

bool Database::append(const std::vector<PageImage>& frames, const CommitMark& mark) {
  try {
    return wal_.append(frames, mark);
  } catch (const std::bad_alloc&) {
    epoch_++;  // it may have forgotten when a page was changed last, on which `changes_since` relies
    throw;
  }
}

// --- readers ---

void Database::observe(std::shared_ptr<DatabaseObserver> observer) {
  MutexLock lock(mutex_);
  readers_.set_observer(std::move(observer));
  tell_observer();
}

void Database::release_unread() {
  MutexLock lock(mutex_);
  readers_.release_frames();
}

// Compares log indexes: a commit that left all pages as they were has no frames on a node that decoded it.
bool Database::is_all_in_file() const {
  return wal_.newest().index == versions_.current()->record().index && skipped_entry_ == 0;
}

PinnedVersion Database::begin_file_read(ReadSnapshot& reader, uint64_t& index, uint64_t& term) {
  MutexLock lock(mutex_);
  // A running checkpoint has already decided which old pages are needed.
  while (readers_.checkpoint_target() != 0) checkpoint_ended_.wait(mutex_);
  reader.of_file = true;
  reader.backfill = UINT64_MAX;
  reader.sequence = wal_.checkpointed();
  reader.active = true;
  readers_.add(reader);
  PinnedVersion version = versions_.current();
  if (!is_all_in_file() && version->record().index < index) {
    index = version->record().index;
    term = version->record().term;
  }
  return version;
}

void Database::remove_reader(ReadSnapshot& reader) {
  MutexLock lock(mutex_);
  readers_.remove(reader);
}

DatabaseView Database::committed() {
  MutexLock lock(mutex_);
  return view(wal_.newest());
}

bool Database::wait_published(uint64_t index, Deadline deadline) {
  MutexLock lock(mutex_);
  return wait_decided(deadline, [&](const MemoryWal& wal) { return wal.newest().index >= index; });
}

CommitMark Database::mark_at(uint64_t index) {
  MutexLock lock(mutex_);
  const CommitMark& mark = wal_.newest_at(index);
  return mark.index == index ? mark : CommitMark{.index = index};
}

CheckpointRecord Database::record_at(const CommitMark& mark, CheckpointRecord file) const {
  file.shared_entry = std::max(last_shared_entry(file), shared_entry_.load());
  file.page_count = mark.page_count;
  file.index = mark.index;
  file.term = mark.term;
  file.checksum = mark.checksum;
  return file;
}

Result<SharedPage> Database::newest_page(uint32_t page_number) {
  return page_at(&MemoryWal::newest, page_number);
}

Result<SharedPage> Database::tip_page(uint32_t page_number) {
  // A follower's transaction is encoded against these pages, and a file that is lost reads as zeros.
  if (Status served = availability(); !served) return Status(Code::kNotCommitted, served.message());
  return page_at(&MemoryWal::tip, page_number);
}

Result<SharedPage> Database::page_at(const CommitMark& (MemoryWal::*mark)() const, uint32_t page_number) {
  PinnedVersion version;
  MemoryWal::Found found;
  {
    MutexLock lock(mutex_);
    found = wal_.find(page_number, (wal_.*mark)());
    version = versions_.current();
  }
  if (found.source != MemoryWal::Source::kFile) return found.page.load();
  auto page = std::make_shared<Bytes>(version->record().page_size);
  // No checkpoint changes the page meanwhile: it has no frame, and gets none while the caller has the
  // write lock or is the applier. Other callers may read a newer page: a connection that opens needs only the
  // header, and `find_page` compares the hash.
  DQLITE_TRY(versions_.read(*version, page_number, *page));
  return SharedPage(std::move(page));
}

uint64_t Database::newest_hash_above(uint32_t page_count) {
  return hash_above(&MemoryWal::newest, page_count);
}

Result<uint64_t> Database::tip_hash_above(uint32_t page_count) {
  if (Status served = availability(); !served.is_ok()) return Status(Code::kNotCommitted, served.message());
  return hash_above(&MemoryWal::tip, page_count);
}

// As in `page_at`, no checkpoint changes a page that has no frame.
uint64_t Database::hash_above(const CommitMark& (MemoryWal::*mark)() const, uint32_t page_count) {
  constexpr uint64_t kPagesAtOnce = 1024;  // with the mutex held
  uint64_t total = 0;
  std::vector<MemoryWal::Found> found;
  for (uint64_t done = page_count;; done += found.size()) {
    {
      MutexLock lock(mutex_);
      const CommitMark& state = (wal_.*mark)();
      if (done >= state.page_count) return total;

      found.resize(std::min(kPagesAtOnce, state.page_count - done));
      for (size_t i = 0; i < found.size(); i++)
        found[i] = wal_.find(static_cast<uint32_t>(done + 1 + i), state);
    }

    std::vector<uint64_t> in_file(found.size());
    versions_.file().expected_hashes(static_cast<uint32_t>(done + 1), in_file);
    for (size_t i = 0; i < found.size(); i++)
      total ^= found[i].source == MemoryWal::Source::kFile ? in_file[i] : found[i].page.hash();
  }
}

Result<Bytes> Database::find_page(uint32_t page_number, uint64_t hash) {
  Result<SharedPage> newest = newest_page(page_number);
  if (newest && *newest != nullptr && codec::page_hash(page_number, **newest) == hash) return Bytes(**newest);
  const PinnedVersion version = versions_.current();
  Bytes page(version->record().page_size);
  Status read = versions_.file().read(page_number, page);
  if (read && codec::page_hash(page_number, page) == hash) return page;
  return Status(Code::kNotFound,
                formatted("page {} of {} has since changed on this member", page_number, name_));
}

Status Database::check_page(uint32_t page_number) {
  MutexLock work(file_watcher_.file_mutex());
  if (is_dropped_) return Status::ok();
  DatabaseFile& file = versions_.file();
  // Whatever is read after a failure may come from the kernel's cache, and not from the disk.
  if (!file.failure().is_ok()) return {Code::kPoisoned, file.failure().message()};
  if (Status checked = file_watcher_.check_now(); checked.code() == Code::kCorrupt) return checked;
  Bytes page(file.record().page_size);
  return file.read(page_number, page);
}

Status Database::repair(const std::vector<PageImage>& pages) {
  MutexLock work(file_watcher_.file_mutex());
  if (is_dropped_) return availability();
  if (Status checked = file_watcher_.check_now(); checked.code() == Code::kCorrupt) return checked;
  return versions_.file().repair(pages);
}

// --- proposals ---

DatabaseView Database::tip() {
  MutexLock lock(mutex_);
  return view(wal_.tip());
}

// If the tip grows during the search, changes after `Changes::tip` may be reported too, which is safe.
Database::Changes Database::changes_since(const DatabaseView& shown, const PageSet& known) {
  constexpr size_t kAtOnce = 1024;  // pages, with the mutex held
  const std::vector<uint32_t>& pages = known.pages();
  Changes changes{.tip = tip(), .in_other_pages = known.is_all()};
  changes.tip.file.reset();
  size_t done = 0;
  do {
    MutexLock lock(mutex_);
    changes.in_page1 = wal_.last_change(1) > shown.mark.sequence;
    changes.in_other_pages |= shown.epoch != epoch_;
    for (const size_t end = std::min(pages.size(), done + kAtOnce); done < end; done++)
      changes.in_other_pages |= pages[done] != 1 && wal_.last_change(pages[done]) > shown.mark.sequence;
  } while (done < pages.size() && !changes.in_other_pages);
  return changes;
}

bool Database::put_on_tip(const CommitMark& base, const std::vector<PageImage>& frames,
                          const CommitMark& mark, const std::atomic<uint64_t>& term, TipProposal proposal) {
  MutexLock lock(mutex_);
  if (!DQLITE_CHECK(checks_, mark.is_proposed() && mark.proposal == proposal.id)) return false;
  if (mark.term == 0) return false;  // 0 admits no proposal, but a faulty leader could grant it
  // Compared under the mutex: whoever ends the term changes it first, and then discards what is here.
  if (is_dropped_ || term.load() != mark.term || !is_same_commit(base, wal_.tip())) return false;
  if (!DQLITE_CHECK(checks_, proposals_.all().size() == wal_.proposed_count())) return false;
  proposals_.append(std::move(proposal));
  try {
    if (!append(frames, mark)) return false;
  } catch (const std::bad_alloc&) {
    proposals_.keep(wal_.proposed_count());
    throw;
  }
  tell_observer();
  return true;
}

Database::Listing Database::list_proposals() {
  MutexLock lock(mutex_);
  return {wal_.newest(), wal_.tip(), {proposals_.all().begin(), proposals_.all().end()}};
}

bool Database::proposals_fit_grant() {
  MutexLock lock(mutex_);
  return proposals_.fits_grant();
}

size_t Database::keep_proposals(std::span<const ProposalKey> keys) {
  MutexLock lock(mutex_);
  const size_t kept = proposals_.shared_with(keys);
  discard_all_but(kept);
  return kept;
}

bool Database::commit_if_oldest(const ProposalKey& key, uint64_t index, uint64_t term) {
  MutexLock lock(mutex_);
  if (is_quarantined_ || proposals_.shared_with({&key, 1}) == 0) return false;
  if (!commit_oldest(index, term)) return false;
  readers_.prune();
  report_pending();
  return true;
}

// The waiter is woken last, so that its next read, in any process, finds the commit.
bool Database::commit_oldest(uint64_t index, uint64_t term) {
  if (!DQLITE_CHECK(checks_, wal_.has_proposed() && proposals_.all().size() == wal_.proposed_count()))
    return false;
  if (!DQLITE_CHECK(checks_, proposals_.all().front().id == wal_.oldest_proposed().proposal)) return false;
  if (!wal_.commit_oldest(index, term)) return false;
  changed();
  proposals_.commit_oldest(wal_.newest());
  return true;
}

std::optional<size_t> Database::commits_after(uint64_t index) {
  MutexLock lock(mutex_);
  return wal_.commits_after(index);
}

void Database::discard(uint64_t proposal) {
  MutexLock lock(mutex_);
  if (wal_.discard(proposal)) forget_discarded();
}

void Database::discard_all() {
  MutexLock lock(mutex_);
  discard_all_but(0);
}

void Database::discard_all_but(size_t count) {
  if (count < proposals_.all().size() && wal_.discard(proposals_.all()[count].id)) forget_discarded();
}

// Begins a new epoch, since the same sequences will come again with other frames [B11]. Readers that still
// hold discarded frames read none of them any more.
void Database::forget_discarded() {
  epoch_++;
  changed();
  readers_.proposals_discarded();
  proposals_.keep(wal_.proposed_count());
}

bool Database::is_newest(const CommitMark& mark) {
  MutexLock lock(mutex_);
  return is_same_commit(mark, wal_.newest());
}

bool Database::commit(const std::vector<PageImage>& frames, CommitMark& mark) {
  MutexLock lock(mutex_);
  if (wal_.has_proposed()) {
    if (!DQLITE_CHECK(checks_, wal_.oldest_proposed().proposal == mark.proposal)) return false;
    if (!commit_oldest(mark.index, mark.term)) return false;
  } else {
    // The proposal was discarded when this node lost its leadership, and the next leader had the entry.
    if (!append(frames, mark)) return false;
    changed();
  }
  mark.sequence = wal_.newest().sequence;
  readers_.prune();
  report_pending();
  return true;
}

bool Database::has_proposed() {
  MutexLock lock(mutex_);
  return wal_.has_proposed();
}

bool Database::wait_drained(Deadline deadline) {
  MutexLock lock(mutex_);
  return wait_decided(deadline, [](const MemoryWal& wal) { return !wal.has_proposed(); });
}

// --- quarantine ---

void Database::quarantine(const std::string& reason) {
  MutexLock lock(mutex_);
  if (is_quarantined_) return;
  quarantine_reason_ = reason;
  is_quarantined_ = true;
  report_pending();
  tell_observer();
}

std::string Database::quarantine_reason() {
  MutexLock lock(mutex_);
  return quarantine_reason_;
}

Status Database::availability() {
  if (is_dropped_) return dropped_error(name_);
  if (!is_quarantined_.load(std::memory_order_acquire)) return Status::ok();
  MutexLock lock(mutex_);
  if (!is_quarantined_) return Status::ok();
  if (is_unusable(versions_.file().state())) return {Code::kCorrupt, quarantine_reason_};
  return {Code::kCorrupt,
          name_ + " is unavailable on this node until it has been fetched again from another member: " +
              quarantine_reason_};
}

uint64_t Database::skipped_entry() {
  MutexLock lock(mutex_);
  return skipped_entry_;
}

void Database::skip_entry(uint64_t index) {
  MutexLock lock(mutex_);
  skipped_entry_ = std::max(skipped_entry_, index);
  report_pending();
}

// --- a file that is ahead of the other databases ---

void Database::set_awaited_entry(uint64_t entry) {
  MutexLock lock(mutex_);
  awaited_entry_ = entry;
  tell_observer();
}

Status Database::readability() {
  DQLITE_TRY(availability());
  const uint64_t entry = awaited_entry_;
  if (entry == 0) return Status::ok();
  return {
      Code::kBusy,
      name_ +
          " is ahead of the other databases of this node, which may lack their part of a transaction up to Raft log entry " +
          std::to_string(entry) +
          "; retry when the node has caught up with a leader. If no other member has "
          "that entry, a forced recovery keeps the databases as they are"};
}

// --- the applier thread ---

Status Database::create(uint64_t id, uint32_t page_size, uint64_t index, uint64_t term) {
  MutexLock work(file_watcher_.file_mutex());
  CheckpointRecord record{id, name_, page_size, 0, index, term, 0};
  record.shared_entry = 0;
  DQLITE_TRY(versions_.file().establish(record));
  MutexLock lock(mutex_);
  versions_.record_changed();
  wal_.reset(mark_of(record, wal_.newest().sequence));
  changed();
  return Status::ok();
}

void Database::close_unrecorded(const std::function<void()>& and_then) {
  if (id() != 0) return;  // first without the mutex, which a checkpoint may hold for long
  MutexLock work(file_watcher_.file_mutex());
  if (id() != 0) return;
  versions_.file().close_unrecorded();
  {
    MutexLock lock(mutex_);
    readers_.retire_observer();  // guests have the file open
  }
  and_then();
}

Status Database::adopt(uint64_t id, uint64_t term) {
  MutexLock work(file_watcher_.file_mutex());
  const FoundFile& found = versions_.file().found();
  DQLITE_TRY_VALUE(uint64_t checksum, versions_.file().compute_checksum());
  CheckpointRecord record{id, name_, found.page_size, found.page_count, id, term, checksum};
  record.shared_entry = 0;
  DQLITE_TRY(versions_.file().establish(record));
  MutexLock lock(mutex_);
  readers_.retire_observer();
  versions_.record_changed();
  epoch_++;
  wal_.reset(mark_of(record, wal_.newest().sequence));
  changed();
  return Status::ok();
}

bool Database::publish(const std::vector<PageImage>& frames, const CommitMark& mark) {
  MutexLock lock(mutex_);
  discard_all_but(0);
  if (!append(frames, mark)) return false;
  changed();
  readers_.prune();
  report_pending();
  return true;
}

Status Database::drop(const std::function<Status()>& before_removal) {
  MutexLock work(file_watcher_.file_mutex());
  file_watcher_.stop();
  {
    MutexLock lock(mutex_);
    is_dropped_ = true;
    discard_all_but(0);
    changed();
  }
  write_lock_.end_term();  // wakes the writers in its queue
  DQLITE_TRY(before_removal());
  return versions_.file().remove();
}

Status Database::prepare_replacing() {
  if (is_dropped_) return availability();
  const Status checked = file_watcher_.check_now();
  if (checked.code() == Code::kRefused) return {Code::kBusy, checked.message()};
  const FileState state = versions_.file().state();
  const bool is_damaged = state == FileState::kOverwritten || state == FileState::kAwaitingCopy;
  return is_damaged ? versions_.file().begin_replacing() : Status::ok();
}

Status Database::replace(const CheckpointRecord& record, const PageSource& source, Deadline deadline) {
  MutexLock work(file_watcher_.file_mutex());
  DQLITE_TRY(prepare_replacing());
  Status status = versions_.replace([&](const auto& before_copy) {
    return versions_.file().replace(record, source, deadline, before_copy).status();
  });
  if (status) replaced_by(record);
  return status;
}

Status Database::take(const CheckpointRecord& record, const std::string& path, std::vector<uint64_t> hashes,
                      Deadline deadline) {
  MutexLock work(file_watcher_.file_mutex());
  if (is_dropped_) return availability();
  const Status checked = file_watcher_.check_now();
  if (checked.code() == Code::kRefused) return {Code::kBusy, checked.message()};
  Status status = versions_.replace([&](const auto& before_copy) {
    return versions_.file().take(record, path, std::move(hashes), deadline, before_copy);
  });
  if (status) replaced_by(record);
  return status;
}

Status Database::replace_state(const CheckpointRecord& record, const PageChanges& changes,
                               Deadline deadline) {
  MutexLock work(file_watcher_.file_mutex());
  DQLITE_TRY(prepare_replacing());
  DatabaseFile& file = versions_.file();
  Status status;
  if (record.index != file.record().index) {
    status = versions_.replace(
        [&](const auto& before_copy) { return file.apply(record, changes, deadline, before_copy).status(); });
  } else if (!changes.numbers.empty()) {  // otherwise only the frames in memory were wrong
    status = file.repair(changes);
  }
  if (!status) return status;
  replaced_by(record);
  (void)file_watcher_.check_now();  // so that commits need not wait for the next check
  return Status::ok();
}

// Changes file version and mark in one step: nobody may see the new file with the old mark.
void Database::replaced_by(const CheckpointRecord& record) {
  MutexLock lock(mutex_);
  readers_.retire_observer();
  versions_.record_changed();
  epoch_++;
  wal_.reset(mark_of(record, wal_.tip().sequence + 1));
  proposals_.keep(0);
  readers_.copy_replaced();
  changed();
  readers_.release_frames();
  is_quarantined_ = false;
  quarantine_reason_.clear();
  skipped_entry_ = 0;
  report_pending();
}

}  // namespace dqlite::vfs
