#include "vfs/replica/repairer.h"

#include <algorithm>
#include <new>
#include <utility>

#include "codec/base/clock.h"
#include "codec/base/log/log_queue.h"
#include "codec/base/text/amount_text.h"
#include "vfs/os/launcher.h"
#include "vfs/replica/database_set.h"
#include "vfs/replica/resync.h"
#include "vfs/replica/verifier.h"

namespace dqlite::vfs {
namespace {

constexpr std::chrono::seconds kAnswerTime{10};
// A batch is written when it has this many pages, or when its first page has waited for this time.
constexpr size_t kRepairBatchPages = 64;
constexpr std::chrono::milliseconds kRepairBatchTime{500};
// Snapshots wait for this many attempts to fetch a database that another member has. A leader hands over meanwhile.
constexpr uint64_t kMostFetchesBeforeSnapshot = 10;
// A comparison of catalogs holds up the applier for a time that grows with the number of databases.
constexpr std::chrono::milliseconds kComparisonPausePerDatabase{1};

std::string fetch_progress(uint64_t missing_bytes, const Status& failure) {
  if (missing_bytes != 0) return "; " + base::amount_text(missing_bytes) + " left to fetch";
  if (failure.is_ok()) return "";

  const Code code = failure.code();
  if (code == Code::kFull || code == Code::kBusy || code == Code::kTimeout)
    return "; the last attempt failed and will be retried: " + failure.message();
  return "; the last attempt failed (" + failure.message() +
         "); if no member can provide it, restart the node, or replace the database on all members with dqlite-ctl restore";
}

}  // namespace

Repairer::Repairer(DatabaseSet& set, Replication& replication, LogApplier& applier, Verifier& verifier)
    : set_(set),
      databases_(set.directory()),
      replication_(replication),
      applier_(applier),
      verifier_(verifier) {}

void Repairer::begin(Database& database, uint32_t page_number, const Status& fault) noexcept {
  try {
    {
      MutexLock lock(mutex_);
      if (worker_.is_stopping() || !pages_.emplace(database.shared_from_this(), page_number).second) return;
      pages_found_++;
      wake();
      if (pages_.size() > 1) return;
      report_corruption();
    }
    base::queue_log(fault.message());
    verifier_.suspect();
  } catch (const std::bad_alloc&) {
    // Pages that are known already are repaired all the same.
  }
}

uint64_t Repairer::pages_found() {
  MutexLock lock(mutex_);
  return pages_found_;
}

void Repairer::maybe_read_again(uint64_t found_before) {
  if (pages_found() != found_before) verifier_.suspect();
}

void Repairer::wake() {
  (void)worker_.try_start();  // if that fails, the next report tries again
  worker_.wake();
}

void Repairer::resync(Database& database, const Status& reason) {
  const FileState state = database.versions().file().state();
  const bool was_served = state != FileState::kAwaitingCopy && !is_unusable(state) &&
                          !databases_.catalog().is_outdated(database.id());
  {
    MutexLock lock(mutex_);
    if (worker_.is_stopping()) return;
    const auto [known, is_new] =
        differences_.try_emplace(database.shared_from_this(), Difference{reason, was_served});
    // An attempt to create its files may just have failed.
    if (is_new && is_unusable(state)) known->second.retry_at = Clock::now() + kRetryInterval;
    known->second.reports++;
    if (!is_new) return;
    wake();
    report_corruption();
  }
  base::queue_log(reason.message());
}

std::optional<Repairer::Difference> Repairer::difference_of(Database& database) {
  MutexLock lock(mutex_);
  const auto found = differences_.find(database.shared_from_this());
  return found == differences_.end() ? std::nullopt : std::optional(found->second);
}

bool Repairer::fetches_first_copy(Database& database) {
  const std::optional<Difference> difference = difference_of(database);
  return difference && !difference->was_served && !difference->is_everywhere;
}

bool Repairer::cannot_fetch(Database& database) {
  const std::optional<Difference> difference = difference_of(database);
  return is_unusable(database.versions().file().state()) ||
         (difference && difference->failures >= (difference->is_offered ? kMostFetchesBeforeSnapshot : 1));
}

bool Repairer::is_missing_everywhere(Database& database) {
  const std::optional<Difference> difference = difference_of(database);
  return difference && difference->is_everywhere;
}

void Repairer::check_catalog(uint64_t index) {
  const uint64_t last_drop = databases_.catalog().last_drop().index;
  MutexLock lock(mutex_);
  horizon_ = std::max({horizon_, index, last_drop});
  must_compare_ = true;
  if (members_at_start_) wake();
}

void Repairer::begin_checking(Members members) {
  const uint64_t start =
      std::max(replication_.replicator().applied_index(), databases_.catalog().last_drop().index);
  const bool is_complete = databases_.catalog().check_complete().is_ok();
  MutexLock lock(mutex_);
  horizon_ = std::max(horizon_, start);
  members_at_start_ = members;
  must_compare_ |= members == Members::kSeveral || !is_complete;
  if (!is_complete || !differences_.empty()) report_corruption();
  if (must_compare_ || !differences_.empty()) wake();
}

uint64_t Repairer::horizon() {
  MutexLock lock(mutex_);
  return horizon_;
}

void Repairer::maybe_compare_catalogs() {
  uint64_t asked = 0;
  {
    MutexLock lock(mutex_);
    if (worker_.is_stopping() || !members_at_start_ ||
        (!must_compare_ && (differences_.empty() || Clock::now() < next_comparison_)))
      return;
    asked = horizon_;
  }
  Result<CatalogFindings> found = compare_catalogs(set_, replication_.replicator(), applier_, *this, asked);
  if (!found) {
    if (found.status().reason() != Reason::kUnexplained) base::queue_log(found.status().message());
    return;
  }
  findings_ = std::move(*found);
  next_comparison_ =
      Clock::now() + kComparisonPausePerDatabase * static_cast<int64_t>(databases_.catalog().size());
  MutexLock lock(mutex_);
  if (findings_->is_final() && horizon_ == asked) must_compare_ = !databases_.catalog().check_complete();
}

void Repairer::report_corruption() {
  has_corrupt_copy_ = true;  // also if the report fails for lack of memory, so that it is retried
  if (const Status complete = databases_.catalog().check_complete(); !complete)
    return replication_.replicator().report_corrupt_copy(complete.message());
  for (const auto& [database, difference] : differences_) {
    const bool needs_operator = is_unusable(database->versions().file().state());
    // No other member would lead better. The node's health check reports these databases.
    if (difference.is_everywhere || (needs_operator && members_at_start_ != Members::kSeveral)) continue;
    if (needs_operator) return replication_.replicator().report_corrupt_copy(difference.reason.message());
    return replication_.replicator().report_corrupt_copy(
        database->versions().file().path() +
        " is unavailable on this node while it is fetched again from another member: " +
        difference.reason.message() + fetch_progress(difference.missing_bytes, difference.obstacle));
  }
  if (pages_.empty()) {
    replication_.replicator().report_corrupt_copy("");
    has_corrupt_copy_ = !differences_.empty();
    return;
  }
  const auto& [database, number] = *pages_.begin();
  const size_t others = pages_.size() - 1;
  replication_.replicator().report_corrupt_copy(
      formatted("page {} of {} is corrupt or unreadable{}; it is repaired as soon as another member provides "
                "a good copy",
                number, database->versions().file().path(),
                others == 0 ? "" : " (other pages affected: " + std::to_string(others) + ")"));
}

void Repairer::stop() {
  worker_.join();
  MutexLock lock(mutex_);  // waits for a report that another thread is making
}

Deadline Repairer::step() {
  repair_all();
  MutexLock lock(mutex_);
  return has_corrupt_copy_ || must_compare_ ? Clock::now() + kRetryInterval : base::Worker::kWhenWoken;
}

// The comparison comes last, because it waits for members that are down.
void Repairer::repair_all() {
  findings_.reset();
  resync_all();
  for (std::optional<Page> page = next_after({}); page; page = next_after(page)) {
    page = repair_batch(*page);
    resync_all();
  }
  if (MutexLock lock(mutex_); !worker_.is_stopping() && (has_corrupt_copy_ || must_compare_))
    report_corruption();
  maybe_compare_catalogs();
  if (!findings_) return;
  resync_all();
  MutexLock lock(mutex_);
  if (!worker_.is_stopping() && has_corrupt_copy_) report_corruption();
}

void Repairer::resync_all() {
  std::map<SharedDatabase, Difference> differences;
  {
    MutexLock lock(mutex_);
    if (!members_at_start_) return;  // nobody can be asked yet
    differences = differences_;
  }
  for (auto& [database, difference] : differences) {
    const uint64_t id = database->id();
    {
      MutexLock lock(mutex_);
      if (worker_.is_stopping()) return;
      if (findings_) differences_.at(database).is_offered = findings_->offered.contains(id);
      if (findings_ && findings_->has_answer)
        differences_.at(database).is_everywhere = !findings_->offered.contains(id);
    }
    // A snapshot may have replaced the copy meanwhile, or another object this one.
    const bool is_over = database->availability() || databases_.find_id(id) != database;
    const bool needs_findings =
        is_unusable(database->versions().file().state()) || databases_.catalog().is_outdated(id);
    if (!is_over && (Clock::now() < difference.retry_at || (needs_findings && !findings_))) continue;
    const Deadline begin = Clock::now();
    const bool is_renewed = is_over || resync_copy(*database, difference);
    MutexLock lock(mutex_);
    Difference& known = differences_.at(database);
    if (!is_renewed) {
      known.obstacle = difference.obstacle;
      known.failures++;
      known.retry_at = Clock::now() + std::max<Clock::duration>(
                                          kRetryInterval, pause_after(known.obstacle, Clock::now() - begin));
      continue;
    }
    // The new copy may be quarantined already, as by the end of a transaction whose first fragments were
    // skipped. If it was reported meanwhile, the next round checks again.
    if (known.reports == difference.reports) differences_.erase(database);
    worker_.wake();
  }
}

// An outdated copy does not tell which state is new enough. The comparison does, and otherwise only the leader is trusted.
Status Repairer::fetch_copy(Database& database, const Difference& difference) {
  const bool knows_index = !databases_.catalog().is_outdated(database.id()) ||
                           (findings_ && findings_->offered.contains(database.id()));
  if (!knows_index) return {Code::kNotFound, "no member that is reachable and up to date has a copy"};

  const auto observe = [&](std::optional<uint64_t> missing_bytes) {
    if (missing_bytes) note_progress(database, *missing_bytes);
    return worker_.is_stopping() || database.is_dropped();
  };
  Status resynced = Resync(set_, replication_, database,
                           {.was_served = difference.was_served, .asks_leader = !knows_index}, observe)
                        .run();
  note_progress(database, 0);
  if (database.is_dropped()) databases_.staging().remove(database.id());
  return resynced;
}

void Repairer::note_progress(Database& database, uint64_t missing_bytes) {
  if (missing_bytes != 0 && Clock::now() < next_progress_report_) return;
  next_progress_report_ = Clock::now() + kRetryInterval;

  MutexLock lock(mutex_);
  Difference& difference = differences_.at(database.shared_from_this());
  if (std::exchange(difference.missing_bytes, missing_bytes) != missing_bytes && !worker_.is_stopping())
    report_corruption();
}

bool Repairer::resync_copy(Database& database, Difference& difference) {
  const std::string& path = database.versions().file().path();
  if (is_unusable(database.versions().file().state())) {
    // What may be the only copy stays where it is.
    if (!findings_ || !findings_->offered.contains(database.id())) return false;
    const Result<std::string> warning = set_.reopen(database, Members::kSeveral);
    if (warning.is_ok() && !warning->empty()) {
      base::queue_log(*warning);
      report_warning_to_launcher(*warning);
    }
    return warning.is_ok();
  }
  const Status resynced = fetch_copy(database, difference);
  if (resynced) {
    base::queue_log(path + " was fetched again from another member, and is available again");
    verifier_.suspect();  // whatever damaged the file may have continued while pages travelled
    return true;
  }
  if (database.is_dropped()) return true;
  if (resynced.message() != difference.obstacle.message())
    base::queue_log("cannot fetch " + path + " from another member yet: " + resynced.message());
  difference.obstacle = resynced;
  // After a failed write or sync, nothing else on that disk can be trusted either. A node that has neither another
  // member nor another database loses nothing by stopping, and a restart rebuilds its copy from the log. That
  // needs an intact file. Without one, the node keeps running, so that it can commit a restore.
  const std::optional<Page> corrupt = next_after(Page{database.shared_from_this(), 0});
  const bool has_intact_file = difference.was_served && !(corrupt && corrupt->first.get() == &database);
  const bool has_nothing_else = resynced.code() == Code::kRefused && databases_.all().size() == 1;
  if ((has_nothing_else && has_intact_file) || !database.versions().file().failure().is_ok()) {
    const Status reason(Code::kCorrupt,
                        difference.reason.message() +
                            "; the database cannot be fetched from another member: " + resynced.message());
    replication_.replicator().fail(reason);
  }
  return false;
}

std::optional<Repairer::Page> Repairer::next_after(const std::optional<Page>& page) {
  MutexLock lock(mutex_);
  const auto next = page ? pages_.upper_bound(*page) : pages_.begin();
  if (worker_.is_stopping() || next == pages_.end()) return std::nullopt;
  return *next;
}

void Repairer::forget(const Page& page) {
  MutexLock lock(mutex_);
  pages_.erase(page);
}

// Leaves the file as it is if no other member answers.
void Repairer::resync_overwritten(Database& database, const Status& reason) {
  if (!database.availability()) return;
  const uint64_t hash = database.versions().file().expected_hash(1);
  const Result<Bytes> answer = replication_.replicator().ask_others(
      encode_question(PageName{database.id(), 1, hash}), Clock::now() + kAnswerTime);
  const Members members =
      answer || answer.status().code() == Code::kNotFound ? Members::kSeveral : Members::kAlone;
  if (set_.action_for(database, members) == FileAction::kFetch) set_.quarantine(database, reason);
}

// Returns the last page that was checked.
Repairer::Page Repairer::repair_batch(const Page& first) {
  Database& database = *first.first;
  const auto end = Clock::now() + kRepairBatchTime;
  Batch batch;
  Page last = first;
  for (std::optional<Page> page = first; page && page->first == first.first; page = next_after(page)) {
    if (!fetch_page(database, page->second, batch)) return {first.first, UINT32_MAX};
    last = *page;
    if (batch.size() == kRepairBatchPages || Clock::now() >= end) break;
  }
  write_batch(database, batch);
  return last;
}

// Adds the page to `batch`, if it is still corrupt and a member has it. False: this file cannot be repaired
// page by page.
bool Repairer::fetch_page(Database& database, uint32_t page_number, Batch& batch) {
  DatabaseFile& file = database.versions().file();
  const Status present = database.check_page(page_number);
  if (present) {  // a checkpoint or a new copy has replaced the page
    forget({database.shared_from_this(), page_number});
    return true;
  }
  if (present.code() == Code::kPoisoned) {
    replication_.replicator().fail(present.in(file.path() + " cannot be repaired"));
    return false;
  }
  if (file.state() == FileState::kOverwritten) {
    resync_overwritten(database, present);
    return false;
  }
  const uint64_t hash = file.expected_hash(page_number);
  if (hash == 0) {
    batch.emplace_back(page_number, nullptr);
    return true;
  }
  Result<Bytes> found = replication_.replicator().ask_others(
      encode_question(PageName{database.id(), page_number, hash}), Clock::now() + kAnswerTime);
  if (found) batch.emplace_back(page_number, std::make_shared<const Bytes>(std::move(*found)));
  return true;
}

void Repairer::write_batch(Database& database, const Batch& batch) {
  if (batch.empty() || !database.repair(batch)) return;
  for (const PageImage& page : batch) {
    forget({database.shared_from_this(), page.number});
    base::queue_log(formatted("page {} of {} was repaired with a copy from another member", page.number,
                              database.versions().file().path()));
  }
}

}  // namespace dqlite::vfs
