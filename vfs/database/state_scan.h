// Reads one committed state of a database, page by page, while commits and checkpoints continue. For backups
// (vfs/database/backup.h) and for `verify_copy` (vfs/replica/verification.h).
//
// Pages that are newer than the file are taken from the memory WAL at the beginning; all others are read from
// the file in order. A checkpoint that is about to overwrite a page which was not read yet hands it over
// first (PageKeeper): it puts a copy into a queue, which the scan visits before it reads on. So neither waits
// for the other, however long a visit takes. If the queue is full, the scan fails. Apart from queue and WAL,
// a scan takes one bit a page.
//
// One thread owns the scan and makes the visits; the checkpoint thread only adds to the queue.
#pragma once

#include <deque>
#include <functional>
#include <vector>

#include "codec/base/mutex.h"
#include "vfs/database/database.h"

namespace dqlite::vfs {

class StateScan final : private PageKeeper {
 public:
  // Called once for every page of the state, in no order, except for the page of SQLite's lock bytes, which
  // holds nothing. `page` is canonical. `fault`: why it is not what it should be, or ok. A visit that fails
  // ends the scan.
  using Visit = std::function<Status(uint32_t page_number, ByteView page, const Status& fault)>;
  // Memory for pages that checkpoints handed over and that were not visited yet.
  static constexpr uint64_t kQueueLimit = 64 << 20;

  StateScan(Database& database, Visit visit) : database_(database), visit_(std::move(visit)) {}
  ~StateScan() override { end(); }
  StateScan(const StateScan&) = delete;
  StateScan& operator=(const StateScan&) = delete;

  // Takes the newest committed state. kBusy: the whole copy is being replaced at this moment.
  Status begin();
  // Visits all pages. `pause` is called every so many of them, and ends the scan if it fails. kBusy: the copy
  // was replaced meanwhile, or checkpoints overwrote pages faster than they were visited.
  Status run(const std::function<Status()>& pause);

  [[nodiscard]] const CommitMark& mark() const { return mark_; }
  [[nodiscard]] uint64_t database() const { return id_; }  // 0: not created yet, and empty
  [[nodiscard]] uint32_t page_size() const { return page_size_; }
  // The rolling checksum of the pages that were visited.
  [[nodiscard]] uint64_t checksum() const { return checksum_; }

 private:
  bool needs(uint32_t page_number) override;
  void keep(uint32_t page_number, ByteView page, const Status& fault) override;
  void lose() override;

  struct QueuedPage {
    uint32_t number = 0;
    Bytes page;
    Status fault;
  };

  // True for the first caller with this page number: only that one visits it, or queues it.
  bool take(uint32_t page_number);
  Status visit(uint32_t page_number, ByteView page, const Status& fault);
  Status maybe_pause(const std::function<Status()>& pause);
  Status visit_changes(const std::function<Status()>& pause);
  Status visit_file(const std::function<Status()>& pause);
  Status visit_queued(const std::function<Status()>& pause);
  void end();

  Database& database_;
  const Visit visit_;
  CommitMark mark_;
  uint64_t id_ = 0;
  uint32_t page_size_ = 0;
  uint32_t lock_page_ = 0;  // of SQLite's lock bytes; 0: none
  std::vector<PageImage> changes_;
  bool is_keeper_ = false;
  uint64_t visited_ = 0;
  uint64_t checksum_ = 0;

  Mutex mutex_;  // taken before the database's mutex
  bool begun_ DQLITE_GUARDED_BY(mutex_) = false;
  std::vector<bool> taken_
      DQLITE_GUARDED_BY(mutex_);  // by page number: needs no visit from the file any more
  std::deque<QueuedPage> queue_ DQLITE_GUARDED_BY(mutex_);
  Status failure_ DQLITE_GUARDED_BY(mutex_);
};

}  // namespace dqlite::vfs
