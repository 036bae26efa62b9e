// State machine that the consensus replicates.
//
// Implemented by the extension over the databases of a node (extension/node/replicated_databases.h), and by fakes
// in tests. The node's applier calls the methods, one at a time and in log order, on whichever thread it
// runs; those for snapshots and those that allow any thread are exceptions. Entries, changes of leadership
// and outcomes of proposals arrive in ONE ordered queue [A1 iv].
#pragma once

#include <functional>
#include <memory>
#include <optional>

#include "codec/base/status.h"
#include "raft/core/core.h"

namespace dqlite::raft {

// Consistent byte stream of the whole state at one log position. Used by the reader thread.
class SnapshotSource {
 public:
  virtual ~SnapshotSource() = default;
  // Entry up to which the stream holds everything. Later entries that it holds as well are skipped when they
  // are applied.
  [[nodiscard]] virtual EntryId last() const = 0;
  [[nodiscard]] virtual uint64_t size_bytes() const = 0;
  // Returns exactly `size` bytes, or fewer at the end. May be called again for the same offset.
  virtual Result<Bytes> read(uint64_t offset, size_t size) = 0;
};

// How far a state machine has fetched the parts of a snapshot that are not in its stream.
struct SnapshotFetchState {
  uint64_t held_bytes = 0;
  uint64_t total_bytes = 0;
  std::optional<Status> outcome = Status::ok();  // unset while the fetch continues
};

// Destination of an arriving snapshot. Used by the reader thread. If it is destroyed without `install`, the state stays
// as it was, and a fetch is cancelled.
class SnapshotSink {
 public:
  virtual ~SnapshotSink() = default;
  // The pieces come in their order, from offset 0.
  virtual Status write(uint64_t offset, ByteView bytes) = 0;
  // Called when the whole stream is written. A stream may only describe the state, whose content the state machine
  // then fetches from `sender` by its own questions. The sender's source stays open meanwhile. Does not wait.
  virtual Status begin_fetch(NodeId /*sender*/) { return Status::ok(); }
  // Called on the loop thread after `begin_fetch` has returned, until it has an outcome. Never waits.
  [[nodiscard]] virtual SnapshotFetchState fetch_state() const { return {}; }
  // Replaces the state at once; durable on return. Called by the applier, so that no entry is applied
  // meanwhile, when everything was written and its checksum was right. A state that is newer already stays: a
  // member whose log was damaged may be ahead of the snapshot.
  virtual Status install() = 0;
};

class StateMachine {
 public:
  virtual ~StateMachine() = default;

  // Applies a committed entry. `own`: the proposal of this process that became this very entry. A failure
  // poisons the node, except for kCorrupt of one database, which the implementation handles itself.
  virtual Status apply(const Entry& entry, std::optional<ProposalId> own) = 0;
  // Called when this node leads `term`, everything up to that term's no-op is applied, and no read lease of an earlier
  // leader is valid. Until then, the state machine must promise no writer that it will propose.
  virtual void leadership_gained(Term term) = 0;
  virtual void leadership_lost() = 0;
  // Called for a proposal that became no entry, or an entry that was overwritten. It certainly has no effect,
  // and the code says why. The exception is kUnknown: a snapshot replaced the state before the entry's outcome
  // was known here.
  virtual void proposal_dropped(ProposalId id, const Status& reason) = 0;
  // Called when the node has stopped acknowledging for good: every waiter must be woken.
  virtual void poisoned(const Status& reason) = 0;

  // Newest entry whose effect is durable outside the log: the log up to here may go. Any thread. {0, 0} at
  // the start of a node means that the state machine cannot tell: it gets the whole log again, and skips what
  // it holds.
  virtual EntryId durable_point() = 0;
  // Asks to move the durable point to `index`, as far as that is applied. Never waits. Any thread.
  virtual void request_checkpoint(Index /*index*/) {}

  // Newest entry of which anything is durable outside the log. It is committed, and a start replays the log up to
  // it. An entry that is new to the state machine must come above it. Any thread.
  virtual EntryId newest_held() = 0;
  // Newest entry that only some parts of the state may hold, so that it must be applied again; 0 if there is none.
  virtual Index partly_held() { return 0; }

  // Opens a snapshot, which stays valid while later checkpoints run. Its `last` must not be before `log_start`,
  // which was a durable point once, because the log could not continue it. Any thread.
  virtual Result<std::unique_ptr<SnapshotSource>> open_snapshot(EntryId log_start) = 0;
  virtual Result<std::unique_ptr<SnapshotSink>> begin_install(EntryId last, uint64_t size_bytes) = 0;
  // Answers a question of the state machine of a member, this one or another. Only state machines know what
  // the bytes mean. Loop thread: never waits. `answer` is called once, by any thread, at any time, or never
  // if the node ends.
  virtual void inquire(Bytes question, std::function<void(Result<Bytes>)> answer) = 0;
  // Removes what an interrupted snapshot has left. Called when the log has made that snapshot unnecessary.
  virtual void discard_kept_install() = 0;
};

}  // namespace dqlite::raft
