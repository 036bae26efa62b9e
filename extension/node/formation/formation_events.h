// The inputs and outputs of Formation (formation.h).
#pragma once

#include <string>
#include <variant>
#include <vector>

#include "codec/base/net/address.h"
#include "extension/node/start/start_plan.h"
#include "raft/node.h"

namespace dqlite::extension::formation {

constexpr raft::NodeId kFounderId = 1;

// What the node's directory and its parameters say at the start.
struct Start {
  StartPlan plan{};
  size_t voters = 0;
  size_t awaited_machines = 0;  // as stored; see Formation::awaited_machines
  base::Addresses join{};       // the addresses in `join=`
  base::Addresses target{};     // those of the stored join target
  raft::Index downloaded = 0;   // see ArchiveAnswered::outcome
  bool has_address = true;
  bool takes_over = false;  // true if connections are open already
};

// A caller repeats its request until it may proceed, is refused, or has run an effect that ends it.
struct Request {
  enum class Kind : uint8_t {
    kRead,        // a statement wants to see the databases
    kCommit,      // a leader wants to commit
    kMembership,  // waits until the node is a member
    kRestore,     // takes `restore=`
    kOpen,        // an open without `join=`
    kOpenFile,    // an open that is about to adopt its file
    kFound,       // the first write or adoption
    kJoin,        // dqlite_join(), or an open with `join=`
    kCheckJoin,   // an open of a member with `join=`
    kForce,       // dqlite_found()
    kRelease,     // a forced recovery has made this node a cluster of its own
    kFirstState,  // the consensus is about to found a cluster
  };

  Kind kind = Kind::kRead;
  base::Addresses targets{};
  RestoreRequest restore{};
  std::string name{};                                // of the database; empty if only the node is opened
  StartFacts::File file = StartFacts::File::kEmpty;  // under that name
  Status reservation{};                              // an error while another machine's file comes first
  bool is_parameter = false;                         // true if `targets` are from `join=`
  bool has_offers = false;                           // true if kFound adopts existing files
  bool has_shared_names = false;                     // true if kForce may be a choice between files
  Deadline began{};                                  // earlier answers do not count
  bool has_timed_out = false;                        // true if the caller's timeout has expired
};

// The caller that gets an effect runs it, and reports Ended. For kAskArchive it only starts the work.
struct Effect {
  enum class Kind : uint8_t {
    kNone,
    kCheckAddress,   // does another cluster miss a member here?
    kAskArchive,     // lists the archive, and downloads what `restore` asks for
    kStoreRestore,   // stores what `restore` means for the archive's other histories
    kStoreMachines,  // stores `machines` as `awaited_machines`
    // The result of one of these is the result of the request.
    kFound,
    kJoin,
    kForce,
    kAllowCommits,  // needs no work: see Formation::commit_term
  };

  Kind kind = Kind::kNone;
  size_t machines = 0;
  RestoreRequest restore{};
  bool resumes = false;  // true if an earlier attempt has begun the download, or has adopted a file

  [[nodiscard]] bool is_last() const { return kind >= Kind::kFound; }
  [[nodiscard]] bool ends_request(const Status& result) const {
    return is_last() || (!result.is_ok() && kind != Kind::kCheckAddress);
  }
};

struct Verdict {
  enum class Kind : uint8_t {
    kProceed,
    kWait,
    kAwaitWork,  // like kWait, but for this node's own download or disk, which an application's timeout does not limit
    kRefuse,
  };

  Kind kind = Kind::kProceed;
  Status cause{};   // with kProceed: ok, or a warning
  Effect effect{};  // what `step` would begin

  [[nodiscard]] bool delays(const Request& request) const {
    return kind == Kind::kAwaitWork || (kind == Kind::kWait && !request.has_timed_out);
  }
};

struct Ended {
  Effect::Kind effect;
  Status result;  // after kTimeout or kUnknown the consensus may continue
};

// The state of the consensus.
struct Observed {
  raft::NodeState state = raft::NodeState::kNew;
  raft::NodeId id = 0;
  size_t voters = 0;
  std::vector<std::string> replicas{};  // the addresses of members that will never vote
  bool is_alone = false;
  bool is_spare = false;
  bool replays_history = false;
  bool lacks_founders = false;
  bool has_asked_listed = false;  // true if the nodes in `join=` have answered or timed out
  std::string other_cluster{};    // see other_cluster_warning
  std::string obstacle{};         // its fault, or else its warning
};

struct LeadershipChanged {
  raft::Term term;  // 0 if this node does not lead
};
struct RestoreProgressed {
  std::string text;  // empty when the installation has ended
};
struct ArchiveAnswered {
  Result<raft::Index> outcome;  // see raft::FirstState::poll
  bool is_denied = false;
  std::string notice{};  // see StartPlan::notice
};
struct FilesChecked {
  bool has_ended;  // false when the check begins
};
struct FileOpened {
  std::string name;
  bool has_join;
  bool is_undecided = false;  // true if the founding has reserved the name, and several machines have a file
};
struct FileAdopted {
  std::string name;
};
// A machine was refused for its files. Other machines that join must not end that refusal.
struct FilesDiffer {};
// Asks for work that no caller waits for.
struct Tick {};
struct Stop {};

using Event = std::variant<Request, Ended, Observed, LeadershipChanged, RestoreProgressed, ArchiveAnswered,
                           FilesChecked, FileOpened, FileAdopted, FilesDiffer, Tick, Stop>;

}  // namespace dqlite::extension::formation
