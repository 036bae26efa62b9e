// The basic types of the consensus: terms, indexes, entries, members. Plain data, with no behaviour beyond
// comparison.
#pragma once

#include <compare>
#include <cstdint>
#include <string>
#include <vector>

#include "codec/bytes.h"

namespace dqlite::raft {

using Term = uint64_t;   // 0: before any election
using Index = uint64_t;  // position in the log, from 1; 0: before the first entry
// The id of a member: the index of the configuration entry that added it (1 for the node that bootstrapped),
// so that an id is never used twice in one cluster. 0: no member yet.
using NodeId = uint64_t;

// Feature levels (raft/core/configuration.h).
constexpr uint32_t kFirstFeatureLevel = 1;
constexpr uint32_t kFeatureLevelEndedStreams = 2;    // an entry may end a stream: a database is dropped
constexpr uint32_t kFeatureLevelSubdirectories = 3;  // the name of a database may have a slash
constexpr uint32_t kFeatureLevelLocks = 4;           // the configuration has the holders of locks
constexpr uint32_t kFeatureLevelFiles = 5;      // a launcher without a lock's stored files does not claim it
constexpr uint32_t kFeatureLevelPages = 6;      // stored files may include a database as its pages
constexpr uint32_t kSupportedFeatureLevel = 6;  // the highest that this build supports

// Identifies an entry for good: two logs that hold the same index and term hold the same entry there.
struct EntryId {
  Index index = 0;
  Term term = 0;
  // NOLINTNEXTLINE(modernize-use-nullptr): clang-tidy 14 takes the 0 in the generated comparison for a pointer
  auto operator<=>(const EntryId&) const = default;
  static void fields(auto& m, auto& each) { each(m.index, m.term); }
};

// Text for messages: "12 (term 3)".
inline std::string text(EntryId id) {
  return std::to_string(id.index) + " (term " + std::to_string(id.term) + ")";
}

enum class EntryKind : uint8_t {
  kNoop = 1,           // a leader's first entry, without payload
  kConfiguration = 2,  // payload: a Configuration (raft/core/configuration.h)
  kCommand = 3,        // payload: opaque bytes of the state machine
};

struct Entry {
  Index index = 0;
  Term term = 0;
  EntryKind kind = EntryKind::kNoop;
  SharedBytes payload;  // null: empty

  [[nodiscard]] EntryId id() const { return {index, term}; }
  [[nodiscard]] size_t size_bytes() const { return payload ? payload->size() : 0; }
};

// The id of a cluster, drawn at random when the cluster begins. Every hello and every segment of the log
// carries it.
struct ClusterId {
  uint64_t high = 0;
  uint64_t low = 0;
  [[nodiscard]] bool is_set() const { return (high | low) != 0; }
  [[nodiscard]] std::string text() const;  // 32 hexadecimal digits
  bool operator==(const ClusterId&) const = default;
  static void fields(auto& m, auto& each) { each(m.high, m.low); }
};

// What must be durable before any answer that depends on it.
struct HardState {
  Term term = 0;
  NodeId vote = 0;  // 0: none in this term
  auto operator<=>(const HardState&) const = default;
};

enum class MemberRole : uint8_t {
  kVoter = 1,
  kStandby = 2,  // gets the log and has no vote; a joiner that catches up is one
  kSpare = 3,    // gets no log
};

struct Member {
  NodeId id = 0;
  // A random number that the node draws before it first asks to join. It reveals a repeated request, and a
  // copied directory.
  uint64_t instance = 0;
  std::string address;  // host:port at which other members reach it
  MemberRole role = MemberRole::kStandby;
  // True for a standby that is to vote: the leader makes it a voter when it has caught up
  // (raft/core/membership.cc). On both of two voters, it marks the move of the only vote (Core::share_only_vote).
  bool promote = false;
  bool pinned = false;  // the role was given by hand or by role=standby: the leader leaves it alone
  bool operator==(const Member&) const = default;
};

// What a node's user has asked for with role=standby and remove_after=.
struct ReplicaSettings {
  bool is_standby = false;
  uint32_t remove_after_ms = 0;  // 0: never
  bool operator==(const ReplicaSettings&) const = default;
  static void fields(auto& m, auto& each) { each(m.is_standby, m.remove_after_ms); }
};

// True if role=standby is in effect, so that no leader of any version gives this member a vote by itself.
inline bool is_replica(const Member& member, const ReplicaSettings& settings) {
  return settings.is_standby && member.role == MemberRole::kStandby && member.pinned && !member.promote;
}

// True if role=standby is not in effect yet, and no operator has overruled it.
inline bool is_becoming_replica(const Member& member, const ReplicaSettings& settings) {
  return settings.is_standby && !member.pinned;
}

// True if remove_after= is in effect. A member that an operator has promoted keeps its claim to a vote.
inline bool may_expire(const Member& member, const ReplicaSettings& settings) {
  const bool claims_vote = member.role == MemberRole::kVoter || (member.pinned && member.promote);
  return settings.remove_after_ms != 0 && !claims_vote;
}

// What members know of one start of a member with ReplicaSettings (raft/membership/replicas.h).
struct ReplicaRecord {
  NodeId id = 0;
  uint64_t instance = 0;
  uint64_t boot_counter = 0;
  uint32_t feature_level = kFirstFeatureLevel;  // the highest that it supports
  ReplicaSettings settings{};
  uint64_t returns = 0;  // orders the records of one start; rises when `silent_ms` is reset
  uint64_t silent_ms = 0;
  bool operator==(const ReplicaRecord&) const = default;
  static void fields(auto& m, auto& each) {
    each(m.id, m.instance, m.boot_counter, m.feature_level, m.settings, m.returns, m.silent_ms);
  }
};

// A change that may be requested of a cluster (Node::change_members). It concerns a member that is named by
// id or, with id 0, by address.
enum class MemberAction : uint8_t {
  kTransfer = 1,  // make it the leader; without id and address: any member but the present leader
  kRemove = 2,
  kSetRole = 3,
  kRaiseFeatureLevel = 4,  // concerns no single member
  kYieldVote = 5,          // the member is about to exit
};

struct MemberChange {
  MemberAction action = MemberAction::kTransfer;
  NodeId id = 0;
  std::string address;
  MemberRole role = MemberRole::kVoter;  // the new role, for kSetRole
  uint32_t feature_level = 0;            // for kRaiseFeatureLevel
};

// The end of messages that give a node's directory up: ids are never used twice, so the node must join again
// and get a new one.
inline constexpr const char* kJoinAnew =
    "remove the member with dqlite_remove() on another node, move this node's "
    "directory away, and let it join again (it can keep its address)";

// The message for two members that hold different committed entries at one index. Either of them may report
// it.
inline constexpr const char* kTwoHistories =
    "the cluster's history has diverged, which can happen if several nodes were restored "
    "from backups and the older ones continued without the newest. To keep the leader's "
    "history, stop the failed node, remove it with dqlite_remove(), move its directory away, "
    "and let it join again. If there is no leader, or to keep the other history, stop "
    "all nodes, start one that has the correct history, make it a new cluster with "
    "dqlite_recover('force'), and let the other nodes join it with empty directories";

enum class Role : uint8_t { kFollower, kPreCandidate, kCandidate, kLeader };

}  // namespace dqlite::raft
