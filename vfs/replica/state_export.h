// The committed states of databases that other members are fetching (vfs/replica/page_transfer.h).
//
// An exported state stays as it is while commits and checkpoints continue [B2]. The export for a repair expires if it
// is not used. The exports of a snapshot last until the snapshot ends them.
//
// Any thread, but only one at a time may call `answer`.
#pragma once

#include <chrono>
#include <map>
#include <memory>
#include <vector>

#include "codec/base/clock.h"
#include "codec/base/threads/mutex.h"
#include "vfs/database/state_reader.h"
#include "vfs/replica/verification.h"

namespace dqlite::vfs {

class StateExports {
 public:
  static constexpr std::chrono::seconds kIdleTime{20};

  // Exports the newest state for a repair. kNotFound: the database is unavailable, or does not reach the entry
  // `at_least` yet.
  Result<ExportedState> begin_repair(Database& database, uint64_t at_least);
  // Exports the newest state for a snapshot, under an ID of the caller's choice.
  CheckpointRecord begin_snapshot(uint64_t export_id, Database& database);
  void end(uint64_t export_id);

  // These return kNotFound for an unknown export, and kInvalid for pages that it does not have.
  Result<Bytes> answer(const RangeHashes& question);
  Result<Bytes> answer(const PageHashes& question);
  Result<Bytes> answer(const ExportedPages& question);
  Result<Bytes> answer(const SharedEntry& question);

  // Ends the exports for repairs that were not used for kIdleTime. Returns the time for the next call.
  Deadline expire(Deadline now);

 private:
  struct Export {
    explicit Export(Database& exported) : database(exported.shared_from_this()), reader(exported) {}
    const SharedDatabase database;
    StateReader reader;
  };

  Result<std::shared_ptr<Export>> find(uint64_t export_id);

  Mutex mutex_;  // is held over no other call
  std::map<uint64_t, std::shared_ptr<Export>> exports_ DQLITE_GUARDED_BY(mutex_);
  std::map<uint64_t, Deadline> repairs_used_at_ DQLITE_GUARDED_BY(mutex_);
};

}  // namespace dqlite::vfs
