// ReadIndex: proves that this member still led when a read came in, without writing to the log (dissertation
// 6.4).
//
// A read records the commit index and waits for a *round* of messages that began after the read came in. When
// a majority has echoed that round's number, no newer leader can have committed anything before the read
// began. Round numbers only grow, so a late answer proves nothing about a newer read (etcd#20418). Reads that
// come before the leader has committed an entry of its own term wait for that, since until then the leader
// does not know the newest commit index. Part of Core; used by one thread at a time.
#pragma once

#include <cstdint>
#include <deque>
#include <vector>

#include "raft/core/types.h"

namespace dqlite::raft {

// The origin of a read: this node, with the read's id, or another member, with the number of its question.
struct ReadOrigin {
  NodeId peer = 0;  // 0: this node
  uint64_t id = 0;
};

struct ConfirmedRead {
  ReadOrigin origin;
  Index index = 0;
};

class ReadRounds {
 public:
  void add(ReadOrigin origin) { waiting_.push_back(origin); }
  [[nodiscard]] bool is_waiting() const { return !waiting_.empty(); }
  // Puts all waiting reads into one new round.
  void begin_round(Index commit);
  [[nodiscard]] uint64_t round() const { return round_; }
  // Returns the reads of all rounds up to `round`, which a majority has echoed.
  std::vector<ConfirmedRead> confirm(uint64_t round);
  // Removes and returns all reads that are not confirmed yet.
  std::vector<ReadOrigin> take_all();
  [[nodiscard]] bool is_pending() const { return !pending_.empty(); }

 private:
  struct Pending {
    ReadOrigin origin;
    uint64_t round;
    Index index;
  };

  uint64_t round_ = 0;
  std::vector<ReadOrigin> waiting_;
  std::deque<Pending> pending_;  // ascending by round
};

}  // namespace dqlite::raft
