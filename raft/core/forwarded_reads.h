// Reads on a member that does not lead: the leader must confirm for them that it still leads.
//
// Reads that come together share one question (ReadRequest). Questions may be lost, and so may the leader: a
// question that is not answered in time, or went to another leader, is given up, and its reads go into a new
// one with a new number. Only the answer to an open question counts. Part of Core; used by one thread at a
// time.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <vector>

#include "raft/core/types.h"

namespace dqlite::raft {

class ForwardedReads {
 public:
  // `first_number`: the number of the first question; see CoreOptions::first_question.
  explicit ForwardedReads(uint64_t first_number) : next_number_(first_number) {}

  void add(uint64_t id, uint64_t now) { waiting_.push_back({id, now}); }
  // Returns the number of a question to send to `leader`, if a read needs one. An open question is given up
  // `timeout` ticks after it was sent.
  std::optional<uint64_t> ask(NodeId leader, uint64_t now, uint64_t timeout);
  // Returns the reads that this answer confirms.
  std::vector<uint64_t> answered(uint64_t number);
  // Removes and returns the reads that came before the tick `since`, which no leader has confirmed.
  std::vector<uint64_t> take_older_than(uint64_t since);
  // Removes and returns all reads.
  std::vector<uint64_t> take_all();

 private:
  struct Read {
    uint64_t id;
    uint64_t began_at;
  };
  struct Question {
    NodeId leader;
    uint64_t sent_at;
    std::vector<Read> reads;
  };

  uint64_t next_number_;
  std::vector<Read> waiting_;
  std::map<uint64_t, Question> open_;  // by number
};

}  // namespace dqlite::raft
