// Fragments of large transactions that have arrived and did not take effect yet [A3, B13]. Whole transactions
// are decoded here, too.
//
// A fragment is decoded when it is applied, against the state that its transaction depends on. That cannot
// change before the set has ended, since the writer holds the write lock. The frames wait here, most of them
// in a spill file, and nobody sees them; so the closing entry has little left to do. (Reading them again from
// the log at the close would stop all databases for as long as decoding takes.)
//
// Nothing here is durable: after a restart the log brings the fragments again. So neither log compaction nor
// a snapshot may pass `retention_point()` while a set is open.
//
// A set ends with
//
// - its closing entry, or an abort;
// - the first entry of a higher term, since only its own leader can finish it;
// - a fragment that is not its next one, or another change of one of its databases: its writer has given up.
//
// Later fragments of a set that has ended are skipped, and a closing entry whose fragments are not all here
// is an error.
//
// Fragments of this node's own transactions are only counted, since the committer has their frames. Called on
// the applier thread, unless a comment says more.
#pragma once

#include <functional>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "codec/base/threads/mutex.h"
#include "codec/base/threads/worker.h"
#include "vfs/commit/change_codec.h"
#include "vfs/database/transaction_limits.h"
#include "vfs/pages/frame_list.h"

namespace dqlite::vfs {

struct LogPoint {
  uint64_t index = 0;
  uint64_t term = 0;
  static void fields(auto& m, auto& each) { each(m.index, m.term); }
};

class TransactionStage {
 public:
  // `is_cancelled`: true when the node has failed or stops; then nobody waits for disk space any more. Any
  // thread.
  TransactionStage(Files& files, std::string directory, const TransactionLimits& limits, Cancel is_cancelled)
      : files_(files),
        directory_(std::move(directory)),
        limits_(limits),
        is_cancelled_(std::move(is_cancelled)) {}

  // Called when an entry of this term is applied.
  void enter_term(uint64_t term);
  // Adds a fragment. `before`: the entry before it. `database`: null if the frames are not needed here,
  // because they are this node's own, or in the file already [A5].
  //
  // Waits while the disk is full: a node that stopped instead would have to be started again by somebody, and
  // would stop again. kFull: the node ended meanwhile.
  Status add(const codec::TransactionFragment& part, uint64_t index, uint64_t term, LogPoint before,
             Database* database);
  // Decodes a whole transaction's change of one database. That is short in the log where little of each page
  // differs, but may have as many pages as a large one. Waits like `add`.
  Result<DecodedChange> decode(Database& database, const codec::DatabaseChange& change, uint64_t index,
                               uint64_t term);
  // Returns what a closing entry does to one of its databases. kCorrupt: fragments are missing, or this
  // node's copy is not the one that they depend on.
  Result<DecodedChange> close(Database& database, const codec::Transaction& transaction,
                              const codec::DatabaseChange& change, uint64_t index, uint64_t term);
  // Repeats `attempt` while it returns kFull, for lack of disk space or file descriptors: the entry is
  // committed, and this node has to apply it. An attempt that fails must have no effect. kFull: the node
  // ended meanwhile.
  Status wait_for_space(const std::function<Status()>& attempt);
  void end(uint64_t set);
  // Ends the sets that change this database, except `but`. Called when another change of it takes effect, or
  // a fragment of `but` arrives.
  void end_sets_of(uint64_t database, uint64_t but = 0);
  void clear();
  [[nodiscard]] bool empty() const { return sets_.empty(); }

  // The entry before the first fragment of all open sets. Any thread.
  [[nodiscard]] std::optional<LogPoint> retention_point() const;
  // Bytes of the pages in open sets, as a checkpoint will write them. Any thread.
  [[nodiscard]] uint64_t size_bytes() const;
  // Says what is missing for frames that wait for space; empty if none do. Any thread.
  [[nodiscard]] std::string waiting_for() const;

 private:
  struct Change {
    FrameList frames;
    uint64_t checksum = 0;  // of the database with the frames in place
    uint32_t last_page = 0;
  };
  struct Set {
    uint64_t term = 0;
    LogPoint before;
    uint32_t count = 0;                  // fragments that arrived
    uint64_t bytes = 0;                  // of the pages in them
    std::map<uint64_t, Change> changes;  // by database
  };

  Status stage(Change& change, const codec::TransactionFragment& part, uint64_t index, Database& database);
  [[nodiscard]] FrameList new_list() const { return {files_, directory_, limits_.memory_bytes}; }
  AddPage appender(FrameList& frames);
  template <typename Condition>
  void end_if(Condition condition);
  void note_open();
  void set_waiting_for(const std::string& reason);

  Files& files_;
  const std::string directory_;
  const TransactionLimits& limits_;
  const Cancel is_cancelled_;
  std::map<uint64_t, Set> sets_;  // open ones, by id
  mutable Mutex mutex_;
  std::optional<LogPoint> retention_point_ DQLITE_GUARDED_BY(mutex_);
  uint64_t size_bytes_ DQLITE_GUARDED_BY(mutex_) = 0;
  std::string waiting_for_ DQLITE_GUARDED_BY(mutex_);
};

}  // namespace dqlite::vfs
