#include "vfs/replica/catalog_check.h"

#include <algorithm>
#include <map>

#include "codec/base/log/log_queue.h"
#include "vfs/file/checkpoint_record.h"
#include "vfs/replica/database_set.h"
#include "vfs/replica/log_applier.h"
#include "vfs/replica/repairer.h"
#include "vfs/replica/snapshot_header.h"
#include "vfs/replica/verification.h"

namespace dqlite::vfs {
namespace {

constexpr std::chrono::seconds kCatalogAnswerTime{10};

struct Offer {
  CheckpointRecord newest;
  size_t member_count = 0;
};

std::vector<SnapshotHeader> collect_lists(Replicator& replicator, uint64_t horizon,
                                          CatalogFindings& findings) {
  const std::vector<Result<Bytes>> answers =
      replicator.ask_each(encode_question(ListAll{}), Clock::now() + kCatalogAnswerTime);
  std::vector<SnapshotHeader> lists;
  for (const Result<Bytes>& answer : answers) {
    Result<SnapshotHeader> list = answer ? decode_snapshot_header(*answer) : answer.status();
    if (list && list->last.index >= horizon) lists.push_back(std::move(*list));
  }
  findings.is_alone = answers.empty();
  findings.has_answer = !lists.empty();
  return lists;
}

// Adds a database that others have. If it may have been dropped, all who answer must have it.
Status add_offered(DatabaseSet& set, const Offer& offer, size_t answer_count) {
  DatabaseDirectory& databases = set.directory();
  const CheckpointRecord& theirs = offer.newest;
  const bool may_be_dropped = databases.catalog().was_dropped(theirs.database);
  if (databases.catalog().has_drop_of(theirs.database) ||
      (may_be_dropped && offer.member_count < answer_count))
    return Status::ok();
  if (const SharedDatabase named = databases.find_name(theirs.name); named != nullptr && named->id() != 0) {
    // Of two CREATE entries the first counts, unless a drop lies between them. One member cannot disprove that.
    if (named->id() < theirs.database || (may_be_dropped && offer.member_count == 1)) return Status::ok();
    DQLITE_TRY(set.remove(*named, Removal::kMoveAside));
  }
  return set.add_missing(theirs, "other members have it, and this node had no record of it");
}

void compare_position(DatabaseSet& set, Database& database, const CheckpointRecord& theirs,
                      uint64_t applied) {
  const CommitMark own = database.committed().mark;
  if (theirs.index <= own.index) return;
  if (theirs.index <= applied && !database.is_quarantined()) {
    set.quarantine(
        database,
        {Code::kCorrupt,
         formatted("the copy of {} lacks Raft log entry {}, as if its files had been replaced by older ones",
                   theirs.name, theirs.index)});
  }
  if (!database.is_quarantined()) return;
  database.skip_entry(theirs.index);
  set.request_copy(database);
}

// Stops waiting for unnamed databases that no member has. A node that is alone waits until their files are gone.
Status dismiss_unnamed(DatabaseDirectory& databases, const std::vector<uint64_t>& asked,
                       const CatalogFindings& findings) {
  if (asked.empty() || (!findings.has_answer && !findings.is_alone)) return Status::ok();
  DQLITE_TRY_VALUE(const std::vector<uint64_t> with_files,
                   RecordStore::list_traces(databases.files(), databases.paths().node_directory));
  for (const uint64_t id : asked) {
    if (!databases.catalog().skipped_of_unnamed(id) ||
        (findings.is_alone && std::ranges::binary_search(with_files, id)))
      continue;
    base::queue_log("no member has the database with ID " + std::to_string(id) +
                    ", so its Raft log entries are skipped");
    databases.catalog().forget_unnamed(id);
  }
  return Status::ok();
}

}  // namespace

Bytes encode_own_catalog(DatabaseDirectory& databases, uint64_t applied_index) {
  SnapshotHeader list;
  list.last.index = applied_index;
  for (const SharedDatabase& database : databases.all()) {
    const bool is_served = database->availability().is_ok();
    const DatabaseView view = database->committed();
    const CommitMark& mark = view.mark;
    if (view.database == 0) continue;
    std::vector<CheckpointRecord>& records =
        is_served && mark.index >= view.database ? list.databases : list.missing;
    records.push_back({view.database, database->name(), view.page_size, mark.page_count, mark.index,
                       mark.term, mark.checksum});
  }
  return encode(list);
}

Result<CatalogFindings> compare_catalogs(DatabaseSet& set, Replicator& replicator, LogApplier& applier,
                                         Repairer& repairer, uint64_t horizon) {
  DatabaseDirectory& databases = set.directory();
  Catalog& catalog = databases.catalog();
  if (applier.known_applied_index() < horizon) return Status::unexplained(Code::kBusy);
  const std::vector<uint64_t> unnamed = catalog.unnamed();
  CatalogFindings findings;
  const std::vector<SnapshotHeader> lists = collect_lists(replicator, horizon, findings);
  const MutexLock applying(databases.applying());
  // A snapshot may have removed databases that the lists still have.
  if (repairer.horizon() != horizon) return Status::unexplained(Code::kBusy);
  const uint64_t applied = applier.known_applied_index();
  std::map<uint64_t, Offer> offers;
  for (const SnapshotHeader& list : lists) {
    for (const CheckpointRecord& record : list.databases) {
      Offer& offer = offers[record.database];
      if (record.index >= offer.newest.index) offer.newest = record;
      offer.member_count++;
    }
    for (const CheckpointRecord& record : list.missing) {
      if (catalog.skipped_of_unnamed(record.database) && databases.lacks(record))
        DQLITE_TRY(set.add_missing(record, "its checkpoint record was lost"));
    }
  }
  for (const auto& [id, offer] : offers) {
    findings.offered.insert(id);
    if (id != 0 && id <= applied && catalog.find_id(id) == nullptr)
      DQLITE_TRY(add_offered(set, offer, lists.size()));
    if (const SharedDatabase database = catalog.find_id(id))
      compare_position(set, *database, offer.newest, applied);
  }
  DQLITE_TRY(dismiss_unnamed(databases, unnamed, findings));
  return findings;
}

}  // namespace dqlite::vfs
