// Checks the invariants of Raft over all nodes and all their processes. It remembers what was promised and
// decided, so that a promise that is broken after a restart is found.
//
//   election safety            one leader for each term
//   log matching               an entry is the same wherever it stands, and so is the one before it
//   leader completeness        a leader's log has every entry committed in an earlier term
//   state-machine equality     the state after an entry is the same on every node
//   one vote                   for each node and term, whatever crashes come between
//   no ack before durable      what a message promises is on the disk of its sender
//   applied <= durable         no state machine is ahead of its node's log
//   outcomes                   an acknowledged write is there for ever, a dropped one never, none twice
//   names                      the same for a named transaction, however often its COMMIT was repeated
//
// The parts that have the state check the rest, and report here:
//
//   order                      a transaction is applied to the content that it read (SimStateMachine), and
//                              after all that was acknowledged before it began (SimLeaseClient)
//   readers                    they see what the log has, and no proposal (SimDatabase)
//   freshness                  a valid read lease covers every COMMIT that has returned (FreshnessChecker)
//   no changes                 such a write transaction has seen every earlier one that commits (UnchangedChecker)
//   ReadIndex                  it covers every change that any member had committed when it was asked for (SimReads)
//   one state                  after the replay of a start, no database is ahead of the others (SimProcess)
//   a leader's tip             it has only what this leader proposed in this term (SimLeaseServer)
//   drops                      no entry of a stream follows its end, and no end precedes level 2 (SimStateMachine)
//   two voters                 one of them becomes a standby only by hand, in a move of the only vote, or with voters=1
//                              (SimStateMachine)
//   feature level              it never falls, and every member has run a version that supports it (SimStateMachine);
//                              a directory has the level of its log and state, and no older node is accepted (SimProcess)
#pragma once

#include <algorithm>
#include <map>
#include <string>
#include <unordered_map>
#include <utility>

#include "raft/core/message.h"
#include "raft/log/log.h"
#include "tests/sim/counters.h"
#include "tests/sim/trace.h"

namespace dqlite::raft::sim {

uint64_t mix(uint64_t hash, uint64_t value);
uint64_t hash_of(const Entry& entry);

constexpr uint64_t kLeasedStream = UINT64_MAX;  // the database that is written under its write lock

// What a transaction does to the content of that database.
struct Update {
  uint64_t before = 0;
  uint64_t after = 0;
};

// Write of a client, as the payload of an entry.
struct Write {
  // kCreate creates the database whose name is in `stream`, if that was dropped. kDrop ends `stream`.
  enum class Kind : uint8_t { kChange, kCreate, kDrop };

  uint64_t id = 0;         // 0: the command of a node itself
  uint64_t stream = 0;     // 0: depends on nothing
  EntryId base;            // the newest entry of the stream when the write was computed
  uint64_t announces = 0;  // of a preface: the name of the transaction in the next entry
  // These two replace `base` in kLeasedStream, where a write may depend on one that has no index yet.
  Update update{};
  uint64_t follows = 0;  // the write before it on the leader's tip
  Kind kind = Kind::kChange;
};
Bytes encode(const Write& write, size_t padding);
Write decode_write(const SharedBytes& payload);

class InvariantChecker {
 public:
  explicit InvariantChecker(Trace& trace) : trace_(trace) {}

  // Reports a violation. The first one counts.
  void fail(const std::string& what);
  [[nodiscard]] const std::string& violation() const { return violation_; }

  // --- entries ---
  void logged(int host, const Entry& entry, Term previous_term);
  void committed(int host, EntryId entry, Term known_in);
  void applied(int host, const Entry& entry, uint64_t state_hash);
  void became_leader(int host, Term term, const Log& log);
  [[nodiscard]] uint64_t state_hash(Index index) const;  // 0: no node has applied it
  [[nodiscard]] Index highest_commit() const { return committed_.empty() ? 0 : committed_.rbegin()->first; }
  // Returns the highest entry, other than a no-op, that any member has committed and stored.
  [[nodiscard]] Index highest_change() const;
  [[nodiscard]] size_t commit_count() const { return committed_.size(); }
  [[nodiscard]] Index highest_acked() const { return highest_acked_; }
  // A leader that confirms its leadership must have applied these entries, also without a read lease [G71].
  void owe_on_leader(Index index) {
    owed_by_leader_ = std::max(owed_by_leader_, std::min(index, highest_acked_));
  }
  [[nodiscard]] Index owed_by_leader() const { return owed_by_leader_; }
  // True if a follower may have committed the entry before its leader.
  [[nodiscard]] bool may_be_early(Index index) const { return index <= highest_stored_told_; }

  // --- promises; `log` is the sender's, which knows what is synced ---
  void sent(int host, const Message& message, const Log& log);

  // --- versions ---
  void started(uint64_t instance, uint32_t supported_level);
  // Returns the highest level that any process of this node has supported.
  [[nodiscard]] uint32_t highest_supported(uint64_t instance) const;

  // --- roles ---
  // Called when a node starts with voters=1.
  void allow_one_voter() { allows_one_voter_ = true; }
  [[nodiscard]] bool allows_one_voter() const { return allows_one_voter_; }

  // --- writes ---
  uint64_t new_write() { return next_write_++; }
  // Returns a write that commits the write `name` as well.
  uint64_t new_attempt(uint64_t name);
  void acked(uint64_t write, Index index);
  void dropped(uint64_t write);  // certainly without effect
  // Checks that all acknowledged writes are there. Called at the end, when a majority has applied everything
  // up to `applied`.
  void check_acked_are_there(Index applied);
  [[nodiscard]] size_t acked_count() const { return acked_.size(); }

  // Called when more disks went back than the others can make up for. What is committed up to `kept` stays.
  // Entries behind `newest`, the last one that is left on any disk, bind no node any more, nor does a term
  // above `term`.
  void lose(Index kept, EntryId newest, Term term);
  void forget_votes(NodeId node, Term after);
  [[nodiscard]] bool has_lost_acked() const;

  // Newest term in which `node` was seen to vote, to campaign or to answer.
  [[nodiscard]] Term promised_term(NodeId node) const;

 private:
  struct Known {
    uint64_t hash;
    Term previous_term;
    uint64_t write;
    bool is_noop;
  };
  struct Committed {
    Term term;
    Term known_in;  // term of the first node that was seen to know it
  };
  void write_committed(uint64_t write, EntryId entry);
  void check_vote(NodeId node, Term term, NodeId candidate, const Log& log);

  Trace& trace_;
  std::string violation_;
  std::map<Term, int> leaders_;
  std::map<EntryId, Known> entries_;
  std::map<Index, Committed> committed_;
  std::map<uint64_t, Index> committed_writes_;
  std::map<Index, uint64_t> states_;
  std::map<std::pair<NodeId, Term>, NodeId> votes_;
  std::map<NodeId, Term> promised_terms_;
  std::map<uint64_t, Index> acked_;
  std::map<uint64_t, Index> lost_;         // acknowledged, but no longer on any disk
  std::map<uint64_t, Index> before_loss_;  // committed writes, whose answers may still be under way
  std::unordered_map<uint64_t, bool> dropped_;
  std::map<uint64_t, uint64_t> names_;      // by attempt
  std::map<uint64_t, uint32_t> supported_;  // by instance
  uint64_t next_write_ = 1;
  Index highest_acked_ = 0;
  Index owed_by_leader_ = 0;
  Index highest_stored_told_ = 0;
  bool allows_one_voter_ = false;
};

}  // namespace dqlite::raft::sim
