// Decides what the start of a node does. Pure; any thread.
//
//   inspect (start_inspection.h)  ->  plan_start  ->  carry_out (node_start.h)
//
// Some facts cost a request to the store or a read of all pages. They are unset at first, and a plan that needs one is only a
// `question`: the caller learns that fact, and plans again. `dqlite-run` prints or follows the same plan. A new node plans
// once more when it is about to found a cluster (extension/node/formation). What only other machines can tell is left to
// raft/bootstrap/founding.h.
//
// tests/extension/node/start/start_plan_test.cc checks these rules for all combinations of facts:
//   1. An empty database never takes the place of one with data without an order.
//   2. A database file is deleted only if its checksum shows that a restore wrote it, and the archive still has it.
//   3. No message advises deleting a file or emptying a directory.
//   4. A member's start never depends on the store being reachable, and a guest's takeover does not wait for the store.
//   5. What worked in a release keeps working. For example, `join` may be in the program's URI only.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "codec/base/status.h"
#include "extension/archive/descent.h"
#include "vfs/options/open_request.h"

namespace dqlite::extension {

// The values of `restore=` and `restore_from=`.
struct RestoreRequest {
  std::string at{};    // empty if neither is given
  std::string from{};  // empty for the node's own archive

  bool operator==(const RestoreRequest&) const = default;
  [[nodiscard]] bool wants_data() const { return !at.empty() && at != "none"; }
  [[nodiscard]] std::string moment() const { return at == "required" ? "latest" : at; }
  [[nodiscard]] std::string text() const { return from.empty() ? "restore=" + at : "restore_from=" + from; }
};

// Who asks for a plan.
struct StartCaller {
  enum class Kind : uint8_t {
    kOpenExisting,
    kOpenOrCreate,  // a directory without a node becomes one
    kTakeOver,      // a guest, on a thread that may not call SQLite
    kLauncher,      // dqlite-run, before a program whose URI it does not know
    kFounder,       // a new node that is about to found a cluster
  };

  Kind kind = Kind::kOpenOrCreate;
  std::string database{};         // the name that is opened or selected; may be empty
  bool is_main_database = false;  // true if `restore=` was given for this database, and not for a directory
  bool has_guests = false;        // true if other processes are using the node
  // True if a restore may lack the main database, because the program may open others, too.
  bool may_be_new = false;
  // True if dqlite-run has compared the node with the archive before it started the program.
  bool was_compared = false;
};

struct StartFacts {
  enum class Node : uint8_t { kNone, kNew, kFounding, kJoining, kMember };
  enum class Location : uint8_t { kOriginal, kCopiedHere, kCopiedElsewhere };
  // The file of the caller's database. kUnrecorded has data that the node has not adopted.
  enum class File : uint8_t { kEmpty, kWithoutTables, kUnrecorded, kOfMember };
  // See provisional_restore.h. kUnused: no node has run since the restore.
  enum class Provisional : uint8_t { kNone, kUnused, kUsed, kDiscarding };
  enum class Members : uint8_t { kAlone, kSeveral, kUnreadable };
  // How the archive's newest state relates to this member's data.
  enum class History : uint8_t { kUnanswered, kDenied, kEmpty, kOwn, kSuperseded, kUnrelated };
  // Whether the archive still has the state of the provisional restore.
  enum class Restorable : uint8_t { kUnknown, kNo, kYes };

  StartCaller caller{};
  std::string directory{};
  Node node = Node::kNone;
  Location location = Location::kOriginal;
  File file = File::kEmpty;
  Status mount{};            // see vfs::check_not_mounted
  bool has_adopted = false;  // true if a node that is no member has a checkpoint record
  // True if an operator has chosen this member's data, and the archive lacks that choice.
  bool replaces_archive = false;

  // The parameters and requests that earlier starts have stored.
  std::string listen{};
  // Without `listen`, the start that has stored it has failed. No request has left then, and the node is still new.
  std::string join_target{};
  bool must_join = false;
  std::string archive{};
  bool drops_deleted = false;
  RestoreRequest unfinished_restore{};
  Provisional provisional = Provisional::kNone;
  RestoreRequest provisional_request{};  // `from` is the location that was read; empty from an older version

  // The answers to questions.
  std::optional<Members> members{};
  std::optional<History> history{};
  std::optional<bool> has_lost_file{};  // true if the caller's database has pages, but no file with content
  std::optional<Restorable> restorable{};
  // True if all files have the checksums of the provisional restore. `changed_file` names one with other content.
  std::optional<bool> are_files_restored{};
  std::string changed_file{};
  std::optional<Result<bool>> archive_has_data{};
  std::optional<Result<bool>> source_has_data{};  // of `restore_from=`
  std::optional<bool> is_file_archived{};  // true if the restore is known to write the caller's database

  // Known after a download, of an unused provisional restore, and if the archive was found to lack the caller's database.
  std::optional<std::vector<std::string>> archived_names{};
};

struct StartPlan {
  enum class Question : uint8_t {
    kNone,
    kMembers,
    kHistory,
    kLostFile,
    kRestorable,
    kChecksums,
    kArchivedFile,
    kArchive,
    kSource,
  };
  enum class Action : uint8_t {
    kLeaveToProgram,  // only for the launcher
    kResume,          // the node is a member already
    kJoin,
    kAwaitJoin,  // without `join`: a read replica, or a node whose start with `join` has failed
    kAdopt,
    kRestore,
    kCreate,  // the first write founds a cluster, if the plan for Kind::kFounder allows that
  };
  // What becomes of the database files if a provisional restore is undone. A file with another checksum always stays.
  enum class Undo : uint8_t { kNone, kKeepFiles, kMoveFilesAside, kReuseFiles, kDeleteFiles };

  Question question = Question::kNone;  // if set, only `archive` and `restore` are valid
  Action action = Action::kResume;
  Undo undo = Undo::kNone;
  std::string archive{};  // the location to which the node writes; may be empty
  // Replaces the stored join target before the node runs, so that no request finds a node that may found a cluster.
  std::optional<std::string> join_target{};
  RestoreRequest restore{};
  archive::Descent::Duty duty = archive::Descent::Duty::kNone;  // of the node's next cluster
  bool must_join = false;           // true if the node founds a cluster by itself only by an order
  bool creates_node = false;        // true if `dqlite-node` does not exist yet
  bool renews_instance = false;     // true if a copy that belongs to no cluster becomes a node of its own
  bool completes_adoption = false;  // true if the cluster is founded at once
  bool continues_restore = false;   // true if an earlier start has begun a download
  bool may_be_provisional = false;  // true if no other machine can see the result of a restore
  std::string description{};        // continues "An open would"
  std::string notice{};             // stays in the node's `warning`
  std::string warning{};            // for standard error and the event log

  [[nodiscard]] bool begins_join() const { return join_target && !join_target->empty(); }
};

// A refusal has its cause and its remedy. The addresses in `parameters` must have passed `check_addresses`.
Result<StartPlan> plan_start(const StartFacts& facts, const vfs::OpenParameters& parameters);

// The rules and texts that a running node shares with the plan.

// `listen` is the node's address. `is_own_address` is true if a node that is no member has `join` as its address.
Status check_join(const std::string& join, const std::string& listen, bool is_own_address);
// Returns the refusal to found a cluster while the store does not answer. The code is temporary.
Status archive_unanswered(const std::string& archive, const std::string& cause);
// Returns the cause and the remedy for a file that a restore would overwrite.
std::string file_prevents_restore(const std::string& path, StartFacts::File file);
// Returns the steps by which a sole member gets its databases from the archive.
std::string restore_advice(const std::string& directory, const std::string& archive);
// Returns the refusal for a database whose file a sole member has lost.
Status lost_file(const std::string& directory, const std::string& name, const std::string& archive);

}  // namespace dqlite::extension
