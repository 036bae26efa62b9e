// Changes on their way to this member's disk, and messages that must wait for them.
//
// The core changes its memory at once and hands the changes out as `Persist`s, which the disk carries out in
// order. Two things depend on their completion: messages that promise something, which travel inside the
// Persist, and what this member counts as durable.
//
// The append ABA race [R10]: entries are appended, truncated, and appended again with the same index and
// term. The disk's late completion of the first write must not count for the second. So every Persist
// remembers up to which index the *present* log is durable when it completes, and a truncation lowers that
// index for all Persists before it. Part of Core; used by one thread at a time.
#pragma once

#include <cstdint>
#include <deque>
#include <optional>
#include <vector>

#include "raft/core/core.h"

namespace dqlite::raft {

class StorageQueue {
 public:
  StorageQueue(HardState hard_state, Index last_index, Checks& checks)
      : checks_(checks),
        durable_hard_state_(hard_state),
        hard_state_(hard_state),
        durable_index_(last_index),
        tail_(last_index) {}

  void set_hard_state(HardState hard_state);
  void append(const Entry& entry);
  void truncate_from(Index from);
  // Queues a message to be sent when everything queued so far is durable.
  void after(Message message);
  // True if all entries up to `index`, and the newest term and vote, are durable.
  [[nodiscard]] bool is_durable(Index index) const;

  // Returns what was queued since the last call. `now`: the tick, for `waits_since`.
  std::vector<Persist> take(Index commit, uint64_t now);
  void persisted(uint64_t token, uint64_t now);
  // Tells that a durable snapshot at `index` has replaced the log.
  void reset(Index index);

  // These two return what will be durable when the disk has finished its work.
  [[nodiscard]] Index last_index() const { return tail_; }
  [[nodiscard]] HardState hard_state() const { return hard_state_; }
  [[nodiscard]] Index durable_index() const { return durable_index_; }
  [[nodiscard]] HardState durable_hard_state() const { return durable_hard_state_; }
  [[nodiscard]] bool is_idle() const { return queued_.empty() && written_.empty(); }
  // True if an append or a truncation is queued or being written.
  [[nodiscard]] bool changes_log() const;
  // The tick since which the disk has finished nothing although it has work. A long queue alone is no sign of
  // a hang.
  [[nodiscard]] std::optional<uint64_t> waits_since() const;

 private:
  struct Written {
    uint64_t token;
    Index durable_to;  // the index up to which the present log is durable when this Persist is
    HardState hard_state;
    bool changes_log;
    uint64_t taken_at;
  };

  Persist& open();

  Checks& checks_;
  uint64_t next_token_ = 1;
  HardState durable_hard_state_;
  HardState hard_state_;
  Index durable_index_;
  Index tail_;  // the last index of the log in memory
  std::vector<Persist> queued_;
  std::vector<Index> queued_to_;  // `durable_to` of each queued Persist
  std::deque<Written> written_;
  uint64_t finished_at_ = 0;  // tick of the last completion
};

}  // namespace dqlite::raft
