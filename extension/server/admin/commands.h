// The declarations of the admin commands, for the library and for the programs. A host may run the previous release, so names and
// positions never change, and arguments and columns may only be appended.
//
// A command whose name begins with dqlite_ is behind the SQL function or table of that name, which docs/reference.md describes. It gets
// the user's values unchecked.
#pragma once

#include <array>

#include "codec/cluster_lock.h"
#include "codec/file_store.h"
#include "extension/server/admin/typed_command.h"

namespace dqlite::admin {

using OptionalText = std::optional<std::string>;

// The last argument of kRecover and kSwitchover, if it is present.
inline constexpr const char* kForce = "force";
// The last argument of kDrop if the caller may not drop a store of --files.
inline constexpr const char* kWithClientKey = "client";

// --- node_commands.cc ---

// These three return the address of the leader. kTransfer takes one successor, or none if any will do.
inline constexpr Command<std::string(Member address)> kJoin{"dqlite_join"};
inline constexpr Command<std::string()> kFound{"dqlite_found", Effect::kOnce};
inline constexpr Command<std::string(std::vector<Member>)> kTransfer{"dqlite_transfer", Effect::kOnce};
// Returns an empty text if this node leads without a network. Returns nothing if it knows no leader, or has stopped.
inline constexpr Command<OptionalText()> kLeaderAddress{"dqlite_leader"};
// Returns the number of members that are left.
inline constexpr Command<int64_t(Member)> kRemove{"dqlite_remove", Effect::kOnce};
inline constexpr Command<std::string(Member, std::string role)> kRole{"dqlite_role", Effect::kOnce};
inline constexpr Command<std::string(OptionalText force)> kRecover{"dqlite_recover", Effect::kOnce};
inline constexpr Command<std::string()> kCheckpoint{"dqlite_checkpoint"};

// Returns true if no reachable member has a usable copy of the database.
inline constexpr Command<bool(std::string database)> kIsLost{"is_lost"};
// These two return the index of the drop in the Raft log.
inline constexpr Command<int64_t(std::string database)> kDropLost{"drop_lost", Effect::kOnce};
inline constexpr Command<int64_t(std::string database, OptionalText key)> kDrop{"dqlite_drop", Effect::kOnce};

struct KeyUse {
  std::string key_path;
  bool allows_plaintext = false;
  bool encrypts_forwarding = false;  // see codec::NodeKey
  static void columns(auto& m, auto& each) { each(m.key_path, m.allows_plaintext, m.encrypts_forwarding); }
};
// Returns nothing if the node has no key.
inline constexpr Command<std::optional<KeyUse>()> kSecurity{"security"};

struct NodeArchive {
  std::string location;  // the value of `archive=`
  OptionalText store;    // describes what that location is in the host; absent if the settings are invalid
  std::string cluster_id;
  static void columns(auto& m, auto& each) { each(m.location, m.store, m.cluster_id); }
};
// The commands about the archive return nothing on a node without `archive=`.
inline constexpr Command<std::optional<NodeArchive>()> kArchiveLocation{"archive"};
// Returns the description of the store if that does not answer within the timeout.
inline constexpr Command<OptionalText()> kArchiveProbe{"archive_probe"};
// These three return a position when all that the node has applied is in the store.
inline constexpr Command<OptionalText()> kArchiveNow{"dqlite_archive_now"};
inline constexpr Command<OptionalText()> kArchiveBase{"dqlite_archive_base"};
inline constexpr Command<OptionalText()> kArchiveChoose{"dqlite_archive_choose"};
// Archives what the node has applied, within the exit_wait= of its archive.
inline constexpr Command<void()> kArchiveFlush{"archive_flush"};

// --- table_rows.cc and health_rows.cc ---

inline constexpr Command<SqlRows()> kCluster{"dqlite_cluster"};
// `after` selects the rows whose last_index is higher. A host of 0.37.0 ignores it, and sends no such column.
inline constexpr Command<SqlRows(std::optional<uint64_t> after)> kDatabases{"dqlite_databases"};
inline constexpr Command<SqlRows()> kStatus{"dqlite_status"};
inline constexpr Command<SqlRows()> kVerify{"dqlite_verify"};
// These two return the parts of a ClusterReport in its encoding (extension/node/report/report_rows.h).
inline constexpr Command<SqlRows()> kHealth{"dqlite_health"};
inline constexpr Command<SqlRows()> kLocks{"dqlite_single"};

// --- leader_commands.cc: for dqlite_exec() and dqlite_query() ---

struct Route {
  enum class Way : uint8_t {
    kNew,      // this node belongs to no cluster yet
    kHere,     // this node leads
    kLeader,   // the leader has the only address
    kMembers,  // the members at the addresses may know the leader; a spare is not told
  };
  friend auto words_of(Way) { return std::array{"new", "here", "leader", "members"}; }

  Way way = Way::kNew;
  std::vector<std::string> addresses{};
  static void columns(auto& m, auto& each) { each(m.way, m.addresses); }
};
// Fails if the leader cannot be reached.
inline constexpr Command<Route()> kRoute{"route"};
// Founds the cluster of a new node, as the first write of an application does.
inline constexpr Command<Route()> kFirstWrite{"first_write"};
// Waits until this node has applied what that leader, or else the leader of its own cluster, has committed, unless it never will.
inline constexpr Command<void(OptionalText leader_address)> kCatchUp{"catch_up"};

// --- position_commands.cc ---

// Returns the position of all that the node has applied, or nothing if it belongs to no cluster.
inline constexpr Command<OptionalText()> kPosition{"place"};
inline constexpr Command<bool(std::string position)> kWait{"dqlite_wait"};

struct TransactionOutcome {
  std::string word;       // the value of dqlite_outcome()
  OptionalText reason{};  // present with "unknown"
  static void columns(auto& m, auto& each) { each(m.word, m.reason); }
};
inline constexpr Command<TransactionOutcome(std::string transaction)> kOutcome{"dqlite_outcome"};

// --- import_commands.cc (extension/node/file_import.h) ---

enum class ImportScope : uint8_t { kName, kDirectory, kSubdirectories, kSelectionOfHost };
inline auto words_of(ImportScope) {
  return std::array{"name", "directory", "subdirectories", "node"};
}

// The count is the first row, and each problem is a further one.
struct Imported {
  uint64_t count = 0;
  std::vector<std::string> problems{};  // one for each file that was not imported
};
inline SqlRows to_rows(const Imported& answer) {
  SqlRows rows = to_rows(answer.count);
  for (const std::string& problem : answer.problems) rows.push_back({problem});
  return rows;
}
inline bool from_rows(const SqlRows& rows, Imported& answer) {
  for (size_t i = 1; i < rows.size(); i++) answer.problems.push_back(extension::text_at(rows[i], 0));
  return from_rows(rows, answer.count);
}
// `file` is imported in addition to the scope, unless it is empty.
inline constexpr Command<Imported(ImportScope, std::string file, bool waits_for_cluster)> kImport{"import"};
// Returns how far the newest import has come.
inline constexpr Command<std::string()> kImportProgress{"import_progress"};
// Returns vfs::unreplicated_text after a complete search, or nothing if all selected files are replicated.
inline constexpr Command<OptionalText()> kUnreplicated{"unreplicated"};

struct NodeStart {
  int64_t machines = 0;     // in `join`
  bool was_member = false;  // true if the node was a member before its start
  OptionalText database{};  // may be empty; if it is present, a member must have its first data, too
  static void columns(auto& m, auto& each) { each(m.machines, m.was_member, m.database); }
};
// Returns why the node is not ready, or nothing if it is ready or if waiting would not help. A follower that is ready, but has fewer
// voters than the machines should provide, returns an empty text.
inline constexpr Command<OptionalText(NodeStart)> kStartObstacle{"start_obstacle"};

// --- lock_commands.cc: for `dqlite-run --single` (raft/locks/README.md) ---

struct Claim {
  std::string database;  // of the launcher; empty if it selects a directory
  codec::FilesReadiness files = codec::FilesReadiness::kUnused;
  codec::LockRequest request;
  static void columns(auto& m, auto& each) {
    each(nullptr, m.database, nullptr, m.files, m.request, m.request.details);
  }
};
inline constexpr Command<codec::LockAnswer(Claim)> kClaim{
    "claim", Effect::kIdempotent, "malformed lock request: dqlite-run and the node have different versions"};
// Fails with kNotCommitted if this node knows that the fence of the call is out of date.
inline constexpr Command<void()> kCheckFence{"check_fence"};
// Returns the address at which the program then runs.
inline constexpr Command<std::string(std::optional<Member> successor, OptionalText lock, OptionalText force)>
    kSwitchover{"dqlite_switchover", Effect::kOnce};
// Retires the service of that lock, or else the only service. Returns its name.
inline constexpr Command<std::string(OptionalText lock)> kForget{"dqlite_forget", Effect::kOnce};

// --- files_commands.cc: for `dqlite-run --files` (extension/programs/files/README.md) ---

// These two never wait for another member. kBusy: ask again.
inline constexpr Command<codec::FilesFacts(std::string lock)> kFilesFacts{"files_facts"};
inline constexpr Command<codec::FilesDetails(std::string lock)> kFilesDetails{"files_details"};
// Waits briefly for the leader to raise the feature level for pages.
inline constexpr Command<codec::PagesAnswer(std::string lock)> kFilesPages{"files_pages"};

// The members in FilesFacts::member_count that have no launcher, and have brought no database.
struct PlainMembers {
  std::vector<uint64_t> ids;
  static void fields(auto& m, auto& each) { each(m.ids); }
};
// Asks all members.
inline constexpr Command<PlainMembers(std::string lock)> kFilesPlain{"files_plain"};

}  // namespace dqlite::admin
