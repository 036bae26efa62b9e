// The members of a cluster, as one immutable value that a log entry carries.
//
// A configuration takes effect when its entry is appended and is rolled back when the entry is truncated.
// Changes are made one voter at a time (Ongaro's dissertation, 4.1), so that the majorities of any two
// consecutive configurations overlap. The five conditions of a change are checked in raft/core/membership.cc.
//
// The feature level says what the cluster may use of the formats that older versions do not know. It rises only on
// request, and only if every member supports it (raft/membership/feature_levels.h). It never falls. Because it is
// part of the configuration, it is ordered with joins, and it outlives compaction.
//
//   level  since  adds
//       1  0.1.0
//       2  0.6.0  entries that end a stream (Proposal::ended_stream), with which databases are dropped
//       3  0.11.0 databases in subdirectories
//       4  0.15.0 the holders of locks (raft/locks/README.md)
//       5  0.24.0 stored files, without which no launcher claims their lock
//       6  0.27.0 databases that are stored page by page among those files
//
// Above level 1, older versions are kept away in three places. A member stores the level as the format version of
// its identity file before it stores anything else of that level, so an older library refuses the directory before
// it writes to it (IdentityFile::raise_feature_level). Members refuse the hello of an older member, and the leader
// refuses an older node that asks to join.
//
// Pure functions; any thread may call them.
#pragma once

#include <optional>
#include <utility>
#include <vector>

#include "codec/base/status.h"
#include "codec/bytes.h"
#include "codec/cluster_lock.h"
#include "raft/core/types.h"

namespace dqlite::raft {

// A lock stays held after its member was removed, until it expires.
struct HeldLock {
  std::string name;
  codec::Fence fence{};
  NodeId member = 0;
  uint32_t takeover_ms = 0;
  uint64_t since_unix_ms = 0;
  [[nodiscard]] bool is_of_service() const { return !codec::is_connection_lock(name); }
  bool operator==(const HeldLock&) const = default;
  static void fields(auto& m, auto& each) { each(m.name, m.fence, m.member, m.takeover_ms, m.since_unix_ms); }
};

struct Configuration {
  std::vector<Member> members;  // ascending by id
  uint32_t feature_level = kFirstFeatureLevel;
  std::vector<HeldLock> locks{};

  [[nodiscard]] const HeldLock* find_lock(const std::string& name) const;
  [[nodiscard]] bool has_service_locks() const;
  [[nodiscard]] bool is_current(const codec::Fence& fence) const;
  [[nodiscard]] const Member* find(NodeId id) const;
  [[nodiscard]] const Member* find_instance(uint64_t instance) const;
  [[nodiscard]] bool is_voter(NodeId id) const;
  [[nodiscard]] size_t voter_count() const;
  [[nodiscard]] size_t quorum() const { return voter_count() / 2 + 1; }
  bool operator==(const Configuration&) const = default;
};

// "voter", "standby" or "spare".
const char* role_name(MemberRole role);
// Text for messages: "member 3 (127.0.0.1:9001)", and "1 (127.0.0.1:9001), 3 (127.0.0.1:9003)".
std::string text(const Member& member);
std::string text(const Configuration& configuration);

// Format, little-endian: u8 version (the feature level), u32 count, then for each member u64 id, u64 instance, u8
// role, u8 flags (1: promote, 2: pinned), u32 length of the address, address. Example: level 1, with voter 1 of
// instance 11 at a:1:
//     01  01 00 00 00  01 00 00 00 00 00 00 00  0b 00 00 00 00 00 00 00  01  00  03 00 00 00  61 3a 31
// From level 4 on, the list of the locks follows (codec/fields.h).
Bytes encode(const Configuration& configuration);
Result<Configuration> decode_configuration(ByteView bytes);
// Returns the level of a configuration entry, and the first level for any other entry.
uint32_t feature_level_of(const Entry& entry);
// Returns, for operators, the feature that has needed this level, and the versions that the level excludes. The text is empty for
// the first level.
std::string feature_level_reason(uint32_t level);

// The state before the first entry of a log: what a snapshot or a compaction leaves in place of older
// entries.
struct LogStart {
  EntryId last;                 // the newest entry that is no longer in the log; 0/0 if the log is complete
  Configuration configuration;  // the last one that was committed at or below `last` [M7]
  Index configuration_index = 0;
};

// The configurations that a log holds. An appended one takes effect at once, and if its entry is truncated
// the one before it counts again [M6] (Ongaro's dissertation, 4.1).
//
// The first element comes from the log's start; the others are the configuration entries after it, in
// ascending order. Part of Core; used by one thread at a time.
class ConfigurationHistory {
 public:
  ConfigurationHistory(const LogStart& start, const std::vector<std::pair<Index, Configuration>>& in_log);

  [[nodiscard]] const Configuration& newest() const { return history_.back().second; }
  [[nodiscard]] Index newest_index() const { return history_.back().first; }
  // Returns the last configuration at or below `index`, which must not be below the log's start.
  [[nodiscard]] const std::pair<Index, Configuration>& at(Index index) const;

  void append(Index index, Configuration configuration);
  // Returns true if the newest configuration changed.
  bool truncate_from(Index from);
  void compact_to(Index start);
  void reset(const LogStart& start);

 private:
  std::vector<std::pair<Index, Configuration>> history_;  // never empty
};

}  // namespace dqlite::raft
