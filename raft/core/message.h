// Messages between members about the consensus. Plain data; the encoding is in raft/net/wire.h.
//
// Every message carries its sender's term. Messages may be lost, repeated and reordered.
#pragma once

#include <cstdint>
#include <memory>
#include <utility>
#include <variant>
#include <vector>

#include "raft/core/peer_record.h"
#include "raft/core/types.h"

namespace dqlite::raft {

struct VoteRequest {
  bool pre_vote = false;  // the message's `term` is then the one in which the sender would campaign
  // The leader asked for this campaign (TimeoutNow): voters answer although they hear a leader.
  bool transfer = false;
  EntryId last;  // the candidate's newest entry
};

struct VoteResponse {
  bool pre_vote = false;
  bool granted = false;  // a granted pre-vote carries the requested term, a rejection the voter's own
};

struct AppendRequest {
  EntryId previous;            // the entry before the first of `entries`
  Index commit = 0;            // the leader's commit index
  uint64_t read_round = 0;     // the newest ReadIndex round that has begun; the answer repeats it
  std::vector<Entry> entries;  // contiguous, ascending; empty: heartbeat or probe
};

struct AppendResponse {
  bool rejected = false;
  // Accepted: the log is durable and equal to the leader's up to here. Rejected: the `previous.index` that
  // was refused, so that the leader can tell a late rejection from a new one.
  Index match = 0;
  EntryId hint{};  // rejected: the largest entry at or below `previous` that may match
  Index last = 0;  // the follower's newest index
  uint64_t read_round = 0;
  // True if the member would not campaign even when asked to: it has corrupt data, has a full disk, or
  // has a log that is not repaired yet.
  bool cannot_lead = false;
};

// The leader asks a member to campaign at once, without pre-vote.
struct TimeoutNow {};

// A piece of a snapshot's byte stream, which only the state machine understands; Raft adds the log position.
// Like an AppendRequest it tells the receiver who leads the message's term, so it is sent only while the
// sender leads that term.
struct SnapshotChunk {
  uint64_t stream = 0;  // identifies one transmission of one snapshot
  EntryId last;         // the log position of the snapshot
  Bytes configuration;  // encoded; raft/core/configuration.h
  Index configuration_index = 0;
  uint64_t offset = 0;
  uint64_t total = 0;  // length of the whole stream
  SharedBytes data;
  uint64_t data_checksum = 0;   // codec::checksum of this piece
  uint64_t total_checksum = 0;  // checksum of the whole stream; set in the last chunk only
  bool done = false;
  // The level that the sender has committed now. It may be above that of `configuration`, because the state may
  // hold the effects of entries after `last`.
  uint32_t feature_level = kFirstFeatureLevel;
};

struct SnapshotAck {
  uint64_t stream = 0;
  uint64_t next_offset = 0;  // bytes stored so far
  bool installed = false;    // the snapshot is durable, and the log begins after it
  bool failed = false;       // the receiver gave this stream up: begin a new one
};

// Asks the leader for a ReadIndex round that begins now. A member never uses a `number` twice, not even after
// a restart: a late answer must not serve a later question.
struct ReadRequest {
  uint64_t number = 0;
};

// Confirms the round that this question waited for. A node that does not lead sends no answer.
struct ReadResponse {
  uint64_t number = 0;
  Index index = 0;
};

// Replaces a granted vote if the sender has forgotten entries, or knows of a committed one that the candidate
// lacks. It counts only if every voter grants or consents. A member gives one vote or consent in each term.
struct VoteConsent {
  bool pre_vote = false;
};

// What a leader remembers of all members, itself included. It is sent once in an election time-out.
struct PromiseReport {
  HeardCommit committed;
  std::vector<std::pair<NodeId, Promise>> promises{};
};

// Entries that a restarted leader had sent and not stored, from a follower that has them (resume.cc).
struct ReturnedEntries {
  EntryId previous;
  std::vector<Entry> entries;  // contiguous, all of the message's term
};

// The leader has the entries up to `index` on its disk, and with the receiver it is a majority (early_commit.cc).
struct LeaderStored {
  Index index = 0;
};

// A member's state in the read leases, for its leader (raft/reads/README.md). The core does not see it.
struct LeaseReport {
  uint64_t boot = 0;      // the number of the member's start
  uint64_t sequence = 0;  // ascending within a start
  Index applied = 0;
  uint64_t older_silence_us = 0;  // for how long it has heard no leader of an earlier term
  bool holds = false;             // false: it has no lease, and uses no grant of an earlier report
  bool awaits_releases = false;
  bool needs_reply = false;  // with `holds`, this asks for a lease
};

enum class LeaseVerdict : uint8_t { kNoted = 1, kGranted, kRefused, kTooSlow };

// The leader's answer to a LeaseReport, or a release. The core does not see it.
struct LeaseReply {
  uint64_t boot = 0;
  uint64_t sequence = 0;  // 0 in a release
  LeaseVerdict verdict = LeaseVerdict::kNoted;
  Index index = 0;     // a grant is valid once this entry is applied
  Index released = 0;  // no lease of another member allows a read without this entry
  // True if every possible next leader waits for the end of this lease before it writes. Version 0.37.0 cannot read it.
  bool confirms_writes = false;
};

// VoteConsent and PromiseReport go only to members whose peer record has arrived.
using Body = std::variant<VoteRequest, VoteResponse, AppendRequest, AppendResponse, TimeoutNow, SnapshotChunk,
                          SnapshotAck, ReadRequest, ReadResponse, VoteConsent, PromiseReport, ReturnedEntries,
                          LeaderStored, LeaseReport, LeaseReply>;

struct Message {
  NodeId from = 0;
  NodeId to = 0;
  Term term = 0;
  Body body;
};

}  // namespace dqlite::raft
