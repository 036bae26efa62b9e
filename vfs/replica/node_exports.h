// All databases of a node at one position of the Raft log, held for the process that writes a backup of them.
//
// An export is one StateReader for each database, all created between two entries. It needs no descriptors. Commits,
// checkpoints and drops continue while it is read. An export expires if it is not used, because its process may have
// been killed.
//
// Any thread.
#pragma once

#include <chrono>
#include <deque>
#include <map>
#include <memory>
#include <vector>

#include "codec/base/clock.h"
#include "codec/base/threads/mutex.h"
#include "codec/base/threads/worker.h"
#include "vfs/database/state_reader.h"

namespace dqlite::vfs {

class DatabaseDirectory;
class LogApplier;
class Replication;

struct ExportListing {
  uint64_t id = 0;
  uint64_t index = 0;                         // of the newest entry whose effects the states have
  std::vector<CheckpointRecord> databases{};  // those with pages, in the order of their names
  static void fields(auto& m, auto& each) { each(m.id, m.index, m.databases); }
};

class NodeExports {
 public:
  // A backup has to begin again if its disk takes longer than this for one sync.
  static constexpr std::chrono::minutes kIdleTime{2};

  NodeExports(DatabaseDirectory& databases, Replication& replication, LogApplier& applier)
      : databases_(databases), replication_(replication), applier_(applier) {}

  // Fails, and names the database, if one is unavailable. After a snapshot or a repair some databases are ahead of
  // the others [A5]; the call then waits until `deadline` for the entries in between.
  Result<ExportListing> begin(Deadline deadline, const Cancel& is_cancelled);
  // Returns one or more consecutive pages of `ExportListing::databases[database]`, and releases the databases before
  // that one. kBusy: the export is unknown. For other failures see StateReader::read.
  Result<Bytes> read(uint64_t id, size_t database, uint32_t first_page);
  void end(uint64_t id);
  // Ends the exports that were not used for kIdleTime.
  void expire(Deadline now);

 private:
  struct HeldState {
    explicit HeldState(SharedDatabase held) : database(std::move(held)), reader(*database) {}
    const SharedDatabase database;
    StateReader reader;
  };
  struct Export {
    std::deque<HeldState> states;
    size_t released_count = 0;
    uint64_t index = 0;
    uint64_t needed_index = 0;  // the states are at one position if this is not above `index`
    Deadline used_at;

    Result<Bytes> read(size_t database, uint32_t first_page);
  };

  Result<std::unique_ptr<Export>> hold_all();
  // An export is outside `exports_` while it is used or destroyed, so that `mutex_` is held over no other call.
  std::unique_ptr<Export> take(uint64_t id);
  void put(uint64_t id, std::unique_ptr<Export> held);

  DatabaseDirectory& databases_;
  Replication& replication_;
  LogApplier& applier_;
  Mutex mutex_;
  std::map<uint64_t, std::unique_ptr<Export>> exports_ DQLITE_GUARDED_BY(mutex_);
};

}  // namespace dqlite::vfs
