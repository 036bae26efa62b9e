// Repairs this node's copies with the help of other members: single pages that are corrupt, and whole copies
// that differ. Has a thread of its own, since it waits for others.
//
// A corrupt page is asked for by its hash (vfs/replica/verification.h). So any member will do that still has
// this version, at whatever log index it is, and nothing but the right bytes is ever written. From the first
// read that meets a corrupt page until all are repaired, or replaced by a checkpoint, the node has a corrupt copy and
// should not lead [B9]. Reads of a corrupt page fail; all others are served, since each page is checked when
// it is read.
//
// A copy that differs, and nobody can tell where, is quarantined until another one has taken its place
// (vfs/replica/resync.h). The other databases are served however long that takes. A file that another program wrote over
// is treated in the same way, once another member has answered: page by page would take long, and nobody may
// have the old ones any more. Copies go before pages, since nothing of them is served meanwhile.
//
// The same thread compares the catalog with those of the other members (vfs/replica/catalog_check.h).
#pragma once

#include <chrono>
#include <map>
#include <optional>
#include <set>
#include <utility>
#include <vector>

#include "codec/base/clock.h"
#include "codec/base/threads/mutex.h"
#include "codec/base/threads/worker.h"
#include "vfs/replica/catalog_check.h"
#include "vfs/replica/verification.h"

namespace dqlite::vfs {

class DatabaseDirectory;
class DatabaseSet;
class LogApplier;
class Replication;
class Verifier;

class Repairer {
 public:
  // How long to wait before failed repairs are tried again, and the corruption is reported again, since the first
  // report may have been lost.
  static constexpr std::chrono::seconds kRetryInterval{1};

  Repairer(DatabaseSet& set, Replication& replication, LogApplier& applier, Verifier& verifier);

  // Called when a read meets a corrupt page of the file. Any thread, also one that holds locks; never waits.
  // Without memory nothing is done: the next read of the page reports it again.
  void begin(Database& database, uint32_t page_number, const Status& fault) noexcept;
  // The number of pages that were reported so far, without repetitions. Any thread.
  [[nodiscard]] uint64_t pages_found();
  // Called after a checkpoint or snapshot has written to files, with what `pages_found` returned before. If a
  // page was reported meanwhile, the copies are read again: a reading that began during the writes has not
  // read the written pages from the file.
  void maybe_read_again(uint64_t found_before);
  // Has the copy of `database`, which is quarantined, fetched again. Any thread; never waits.
  void resync(Database& database, const Status& reason);
  // True while a database is being fetched of which this node has had no usable copy. An open waits for that.
  [[nodiscard]] bool fetches_first_copy(Database& database);
  // True if a quarantined database is not about to come back, so that a snapshot should not wait for it.
  [[nodiscard]] bool cannot_fetch(Database& database);
  // True if the members that have answered lack that database, too. None of them would serve or lead better then.
  [[nodiscard]] bool is_missing_everywhere(Database& database);
  // Has the catalogs compared once the entry `index` is applied. Any thread; never waits.
  void check_catalog(uint64_t index);
  // Called when the consensus runs. No comparison begins before.
  void begin_checking(Members members);
  // The highest index for which a comparison was requested.
  [[nodiscard]] uint64_t horizon();
  void stop();

 private:
  // Why a database is quarantined.
  struct Difference {
    Status reason;
    bool was_served = true;
    Status obstacle{};  // of the last attempt to fetch it
    Deadline retry_at{};
    uint64_t reports = 0;
    uint64_t failures = 0;
    uint64_t missing_bytes = 0;  // while pages are being fetched
    bool is_offered = true;      // false if no member offered a copy in the last comparison
    bool is_everywhere = false;  // true if those that answered lack it, too
  };
  using Page = std::pair<SharedDatabase, uint32_t>;
  // Pages of one database that have arrived, and are written with one sync.
  using Batch = std::vector<PageImage>;

  Deadline step();
  void repair_all();
  std::optional<Page> next_after(const std::optional<Page>& page);
  Page repair_batch(const Page& first);
  bool fetch_page(Database& database, uint32_t page_number, Batch& batch);
  void write_batch(Database& database, const Batch& batch);
  void resync_overwritten(Database& database, const Status& reason);
  void forget(const Page& page);
  void wake();
  void maybe_compare_catalogs();
  std::optional<Difference> difference_of(Database& database);
  Status fetch_copy(Database& database, const Difference& difference);
  void note_progress(Database& database, uint64_t missing_bytes);
  void resync_all();
  bool resync_copy(Database& database, Difference& difference);
  void report_corruption() DQLITE_REQUIRES(mutex_);

  DatabaseSet& set_;
  DatabaseDirectory& databases_;
  Replication& replication_;
  LogApplier& applier_;
  Verifier& verifier_;
  Mutex mutex_;  // taken last, but for the replicator's own
  std::set<Page> pages_ DQLITE_GUARDED_BY(mutex_);
  uint64_t pages_found_ DQLITE_GUARDED_BY(mutex_) = 0;
  std::map<SharedDatabase, Difference> differences_ DQLITE_GUARDED_BY(mutex_);
  bool has_corrupt_copy_ DQLITE_GUARDED_BY(mutex_) = false;  // as the replicator knows, or is about to learn
  std::optional<Members> members_at_start_ DQLITE_GUARDED_BY(mutex_);  // unset before `begin_checking`
  bool must_compare_ DQLITE_GUARDED_BY(mutex_) = false;
  uint64_t horizon_ DQLITE_GUARDED_BY(mutex_) = 0;
  std::optional<CatalogFindings> findings_;  // of the comparison in this round; belongs to the thread
  Deadline next_comparison_;                 // unless one is requested; belongs to the thread
  Deadline next_progress_report_;            // belongs to the thread
  base::Worker worker_{"dqlite-repair", [this] { return step(); }};
};

}  // namespace dqlite::vfs
