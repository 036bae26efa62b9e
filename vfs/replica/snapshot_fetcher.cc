#include "vfs/replica/snapshot_fetcher.h"

#include <utility>

#include "vfs/replica/database_set.h"
#include "vfs/replica/page_transfer.h"

namespace dqlite::vfs {
namespace {

// How often a snapshot checks whether a repair has released the staging area.
constexpr std::chrono::milliseconds kStagingRetryInterval{50};

}  // namespace

SnapshotFetch::SnapshotFetch(SnapshotHeader fetched, uint64_t sender)
    : header(std::move(fetched)), member(sender) {
  for (const CheckpointRecord& record : header.databases) total_bytes += pages_bytes(record);
}

Result<std::optional<StagedCopy>> open_staged_copy(DatabaseDirectory& databases, StrayFiles& strays,
                                                   const CheckpointRecord& record,
                                                   const Cancel& is_cancelled) {
  const SharedDatabase database = databases.find_id(record.database);
  if (database == nullptr && databases.catalog().was_dropped(record.database))
    return std::optional<StagedCopy>();

  if (database != nullptr) {
    // The pages are compared with the file, which a later checkpoint would change.
    DatabaseSet::flush(*database);
    if (is_unusable(database->versions().file().state()) ||
        database->committed().file->record().index >= record.index)
      return std::optional<StagedCopy>();
  }

  DQLITE_TRY_VALUE(StagedCopy copy, StagedCopy::open(databases, strays, record, is_cancelled));
  return std::optional(std::move(copy));
}

void remove_staged_pages(DatabaseDirectory& databases) {
  for (const uint64_t id : databases.staging().list()) {
    const SharedDatabase database = databases.find_id(id);
    if (database == nullptr || !database->is_quarantined()) databases.staging().remove(id);
  }
}

void SnapshotFetcher::discard_pages() {
  must_discard_ = true;
  (void)worker_.try_start();  // if that fails, the next start removes them
  worker_.wake();
}

Result<std::shared_ptr<SnapshotFetch>> SnapshotFetcher::begin(SnapshotHeader header, uint64_t member) {
  DQLITE_TRY(worker_.try_start());

  auto work = std::make_shared<SnapshotFetch>(std::move(header), member);
  const MutexLock lock(mutex_);
  waiting_ = work;
  must_discard_ = false;
  worker_.wake();
  return work;
}

Deadline SnapshotFetcher::step() {
  if (must_discard_) {
    const StagingArea::Lock staging = databases_.staging().try_lock();
    if (staging == nullptr) return Clock::now() + kStagingRetryInterval;
    if (must_discard_.exchange(false)) remove_staged_pages(databases_);
  }
  if (Clock::now() < paused_until_) return paused_until_;

  std::shared_ptr<SnapshotFetch> work;
  {
    const MutexLock lock(mutex_);
    work = waiting_.lock();
  }
  if (work == nullptr || work->has_ended) return base::Worker::kWhenWoken;

  if (work->staging == nullptr) work->staging = databases_.staging().try_lock();
  if (work->staging == nullptr) return Clock::now() + kStagingRetryInterval;

  const Deadline begin = Clock::now();
  work->copies.clear();  // an exception may have ended an earlier step
  work->outcome = fetch(*work, [&] { return worker_.is_stopping() || work.use_count() == 1; });
  paused_until_ = Clock::now() + pause_after(work->outcome, Clock::now() - begin);
  work->has_ended = true;
  return base::Worker::kWhenWoken;
}

Status SnapshotFetcher::fetch(SnapshotFetch& work, const Cancel& is_cancelled) {
  std::vector<PageTransfer::Source> sources;
  for (size_t i = 0; i < work.header.databases.size(); i++) {
    if (is_cancelled()) return interrupted();

    const CheckpointRecord& record = work.header.databases[i];
    DQLITE_TRY_VALUE(std::optional<StagedCopy> copy,
                     open_staged_copy(databases_, strays_, record, is_cancelled));
    if (!copy) continue;

    StagedCopy& added = work.copies.emplace(record.database, std::move(*copy)).first->second;
    sources.push_back({&added, work.header.first_export + i});
  }

  PageTransfer transfer(databases_, replication_.replicator(), [&](std::optional<uint64_t> missing_bytes) {
    if (missing_bytes) work.held_bytes = work.total_bytes - *missing_bytes;
    return is_cancelled();
  });
  DQLITE_TRY(transfer.run(work.member, sources));

  work.held_bytes = work.total_bytes;
  return Status::ok();
}

}  // namespace dqlite::vfs
