// Checks Raft's guarantees after every step of every member: election safety, log matching, leader
// completeness, state machine safety, one vote in each term, and nothing acknowledged before it is durable.
// What it saw is remembered across crashes, so a violation after a restart is found, too.
#pragma once

#include <map>
#include <string>
#include <utility>
#include <vector>

#include "tests/raft/core/test_member.h"

namespace dqlite::raft {

// Hashes and names of entries, for comparisons and messages.
uint64_t mix(uint64_t hash, uint64_t value);
uint64_t hash_of(const Entry& entry);
std::string name(EntryId id);
std::string name(const TestMember& m);

// Remembers what all members have promised and decided, before and after restarts.
class Observer {
 public:
  struct Committed {
    Term term;
    uint64_t payload_hash;
    Term committed_in;  // term of the member that was first seen to know that the entry is committed
  };
  void entry_appended(const Entry& entry, Term previous_term, NodeId member);
  void became_leader(const TestMember& member);
  void committed(const TestMember& member, Index index, const Entry& entry);
  void applied(const TestMember& member, const Entry& entry);
  void sent(const TestMember& member, const Message& message);
  void fail(const std::string& what);

  std::string violation;  // the first violation, or empty
  std::map<Index, Committed> canonical;
  Index highest_commit = 0;
  Index highest_change = 0;                               // the highest committed entry that is not a no-op
  std::vector<std::pair<NodeId, EntryId>> early_commits;  // entries that a follower was the first to commit

 private:
  struct Appended {
    uint64_t payload_hash;
    Term previous_term;
  };
  std::map<Term, NodeId> leaders_;
  std::map<EntryId, Appended> entries_;
  std::map<std::pair<NodeId, Term>, NodeId> votes_;
  std::map<Index, uint64_t> state_hashes_;
};

}  // namespace dqlite::raft
