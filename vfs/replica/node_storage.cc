#include "vfs/replica/node_storage.h"

#include <utility>

#include "vfs/pages/spill_file.h"
#include "vfs/replica/checkpointer.h"
#include "vfs/replica/repairer.h"
#include "vfs/replica/responder.h"
#include "vfs/replica/snapshot.h"
#include "vfs/replica/snapshot_fetcher.h"
#include "vfs/replica/verifier.h"

namespace dqlite::vfs {
namespace {

std::vector<SharedDatabase> unusable_of(DatabaseDirectory& databases) {
  std::vector<SharedDatabase> found = databases.all();
  std::erase_if(found,
                [](const SharedDatabase& each) { return !is_unusable(each->versions().file().state()); });
  return found;
}

}  // namespace

NodeStorage::NodeStorage(Files& files, NodePaths paths, const LockTimings& timings)
    : databases_(files, std::move(paths), timings),
      set_(databases_, replication_,
           {.watch = [this](Database& database) { watch(database); },
            .fetch = [this](Database& database,
                            const Status& reason) { repairer_->resync(database, reason); }}) {
  verifier_ = std::make_unique<Verifier>(set_);
  repairer_ = std::make_unique<Repairer>(set_, replication_, applier_, *verifier_);
  responder_ = std::make_unique<Responder>(databases_, applier_, *verifier_);
  snapshot_fetcher_ = std::make_unique<SnapshotFetcher>(databases_, set_.strays(), replication_);
}

NodeStorage::~NodeStorage() {
  stop_reading();
}

Result<std::unique_ptr<NodeStorage>> NodeStorage::open(Files& files, NodePaths paths, const Recover& recover,
                                                       const LockTimings& timings,
                                                       StrayFiles::CompleteWrite complete_write) {
  std::unique_ptr<NodeStorage> storage(new NodeStorage(files, std::move(paths), timings));
  DatabaseDirectory& databases = storage->databases_;
  DatabaseSet& set = storage->set_;
  DQLITE_TRY(SpillFile::sweep(files, databases.paths().node_directory));
  DQLITE_TRY(DatabaseFile::finish_removals(files, databases.paths().node_directory));

  DQLITE_TRY_VALUE(const std::vector<CheckpointRecord> expected, databases.catalog().load());
  for (const CheckpointRecord& listed : expected) DQLITE_TRY(set.load(listed));
  DQLITE_TRY(set.strays().load(std::move(complete_write)));
  DQLITE_TRY(set.dropped_copies().load());
  if (const auto unusable = unusable_of(databases); recover && !unusable.empty())
    DQLITE_TRY(recover(set, unusable));
  (void)databases.catalog().save();
  if (databases.has_subdirectories())
    (void)mark_subdirectories(files, databases.paths().directory, true);  // replaces a lost marker
  set.permissions().start(/*has_databases=*/!expected.empty());

  DQLITE_TRY(finish_installation(*storage));
  set.withheld().withhold_newer_files(databases.all());
  set.strays().dispose_of_candidates();
  if (!recover && !unusable_of(databases).empty())
    return unusable_of(databases).front()->versions().file().failure();
  return storage;
}

void NodeStorage::attach(Replicator& replicator) {
  replication_.attach(replicator);
  checkpointer_ = std::make_unique<Checkpointer>(databases_, replication_, applier_, *repairer_, *verifier_);
  applier_.attach(*checkpointer_, *repairer_);
}

void NodeStorage::begin_reading(Members members) {
  // The log may have no entry after its start.
  set_.withheld().applied(replication_.replicator().applied_index());
  responder_->begin_answering();
  for (const SharedDatabase& database : databases_.all()) set_.request_copy(*database);
  repairer_->begin_checking(members);
}

void NodeStorage::stop_reading() {
  set_.strays().stop();
  snapshot_fetcher_->stop();
  repairer_->stop();
  responder_->stop();
  verifier_->stop();
}

void NodeStorage::release_files() {
  stop_reading();
  checkpointer_->stop();
  for (const SharedDatabase& database : databases_.all()) database->versions().file().release();
}

void NodeStorage::leadership_gained(uint64_t term) {
  set_.withheld().release_all();
  replication_.leadership().gain(term, applier_.outcomes().has_seen_names());
  checkpointer_->leadership_gained();
}

void NodeStorage::failed(const Status& reason) {
  leadership_lost();
  replication_.committer().drop_all(reason);
}

// Corrupt pages are found by whoever reads them: a connection, the applier, a checkpoint, a snapshot, a backup
// or a verification.
void NodeStorage::watch(Database& database) {
  database.versions().file().watch_corruption([this, &database](uint32_t page_number, const Status& fault) {
    if (replication_.is_attached()) repairer_->begin(database, page_number, fault);
  });
  database.watch_waits([this] { replication_.committer().hurry(); });
  database.file_watcher().on_missing([this] { checkpointer_->file_lost(); });
  if (database.committed().mark.page_count != 0) return;
  database.watch_first_page([this, &database] {
    // There is none yet while a start completes the installation of a snapshot, whose pages go to the file anyway.
    if (checkpointer_ != nullptr) checkpointer_->first_page_committed(database.name());
  });
}

}  // namespace dqlite::vfs
