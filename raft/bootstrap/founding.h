// Decides how new nodes that were given the same list of machines become one cluster. No clock, socket or
// disk, so that a simulation can try every order of events (tests/sim/founding_test.cc).
//
// A node asks all machines of its list, round by round (`begin_round`, `heard`, `next`), and answers when it
// is asked (`answer`). A node that finds a member of a cluster joins that cluster. Otherwise:
//
//   1. IDENTIFY Every machine answers that it is new and has the same list, and sends a summary of its
//               files. The first node continues, and the others keep asking. Nodes with data come first, and
//               among equals the lowest instance does.
//   2. PROMISE  That node asks each of the others to found nothing and to follow it. A promise is durable
//               before it is given.
//   3. FOUND    All have promised in one round: the node founds the cluster, and the others find a member
//               in their next round.
//
// Why there is never a second cluster:
//   (F1) A node that founds has promises of all machines of its list. They are of one round, which began
//        after the node's own last promise.
//   (F2) A node that has promised founds nothing, and promises nothing to any other node, until it is
//        released.
//   (F3) An answer releases a node from its promise if the question was asked after the promise, and if the
//        answer shows one of these: the node that has the promise is new and asks for no promises, so those
//        that it had no longer count; or another new node answers at that node's address, whose disk was
//        lost. A node that is asking for promises gives up its own round before it promises anything.
// So if a machine is in the lists of two nodes, only one of them can have its promise at a time.
//
// Why no data is overlooked:
//   (D1) A node promises only if the request shows that the sender knows its present summary. So the founder
//        knows the files of all machines, and reserves their names (raft/bootstrap/local_data.h).
//   (D2) If files of one name differ, no node asks for promises, unless it has such a file and is forced, or
//        programs have opened only other names. A name that is not decided stays reserved for all its machines.
//
// A user may declare the machines that do not answer lost (`force`). Then the promises of the others are
// enough, and a promise given to a node is void once a whole round of identification has passed without a
// word from that node.
//
// A node with role=standby gives promises, but never asks for them, and step 1 passes over it.
#pragma once

#include <cstdint>
#include <optional>
#include <set>
#include <string>
#include <tuple>
#include <vector>

#include "raft/bootstrap/data_summary.h"
#include "raft/core/types.h"
#include "raft/net/wire.h"

namespace dqlite::raft {

// Promise that this node has given, and made durable (raft/bootstrap/founding_client.h).
struct FoundingPromise {
  uint64_t instance = 0;  // of the node that has the promise; 0: none was given
  std::string address;    // of that node, at that time

  bool operator==(const FoundingPromise&) const = default;
};

class Founding {
 public:
  // Answer of a machine of the list in this round.
  struct Sighting {
    enum class Kind : uint8_t {
      kSilent,  // no answer; `failure` says why
      kMember,
      kNew,  // `reply` is set
    };
    Kind kind = Kind::kSilent;
    std::string failure{};
    uint64_t instance = 0;
    std::string address{};  // as it reports it
    ClusterId cluster{};    // if it is a member
    net::FoundingReply reply{};
    bool is_standby = false;
    bool has_refused = false;  // true if it is kSilent although it runs, such as with another key
  };
  struct Question {
    size_t position = 0;  // index in the list
    net::FoundingRequest request;
  };
  struct Step {
    enum class Kind : uint8_t {
      kWait,         // ask again after a while; `problem` says why
      kContinue,     // begin the next round at once
      kJoin,         // the cluster of the machine at `position`
      kFound,        // found a cluster; after a failure `failed_to_found`
      kRefuseForce,  // as kWait, and `force` no longer holds
    };
    Kind kind = Kind::kWait;
    size_t position = 0;
  };
  struct Answer {
    net::FoundingReply reply;
    // Promise that must be durable before the reply leaves.
    std::optional<FoundingPromise> promise{};
  };

  Founding(uint64_t instance, std::string address, FoundingPromise promise, bool is_standby = false)
      : instance_(instance),
        address_(std::move(address)),
        is_standby_(is_standby),
        promise_(std::move(promise)) {}

  // `least`: the number of different machines that must be there. Those with role=standby count only if `counts_standbys`.
  void set_list(std::vector<std::string> addresses, size_t least, bool counts_standbys = true);

  // Sets this node's summary; null while it is unknown. At first the node has no files.
  void set_summary(SharedSummary summary) { summary_ = std::move(summary); }
  // Returns the result of the last round of identification.
  [[nodiscard]] const DataComparison& comparison() const { return comparison_; }
  // Returns the machines that have files or restore, this one first, as of the last round of identification.
  [[nodiscard]] const std::vector<MachineData>& machines_with_data() const { return with_data_; }

  // Begins a round, and returns its questions. Answers to earlier rounds no longer count.
  std::vector<Question> begin_round();
  [[nodiscard]] uint64_t round() const { return round_; }
  void heard(uint64_t round, size_t position, Sighting sighting);
  // True if all machines that were asked have answered, or were given up.
  [[nodiscard]] bool is_round_over() const { return waiting_for_.empty(); }
  Step next();

  Answer answer(const net::FoundingRequest& request);

  // Continues without the machines that do not answer, and prefers this node's files, because a user said so. Holds
  // until there is a cluster, or until kRefuseForce.
  void force() { is_forced_ = true; }
  [[nodiscard]] bool is_forced() const { return is_forced_; }
  void failed_to_found() { is_founding_ = false; }

  // Message about what is in the way; empty before the first round is over.
  [[nodiscard]] const std::string& problem() const { return problem_.text; }
  // True if the problem is one that `force` ends.
  [[nodiscard]] bool lacks_machines() const { return problem_.lacks_machines; }
  [[nodiscard]] const FoundingPromise& promise() const { return promise_; }

 private:
  enum class Stage : uint8_t { kIdentifying, kAskingPromises };
  struct Problem {
    std::string text{};
    bool lacks_machines = false;
  };

  using Rank = std::tuple<int, uint64_t>;  // the lowest one comes first

  [[nodiscard]] static Rank rank_of(const SharedSummary& summary, uint64_t instance);
  [[nodiscard]] bool needs_choice() const;
  [[nodiscard]] bool comes_first() const;
  [[nodiscard]] bool accepts_as_founder(const net::FoundingRequest& request) const;
  [[nodiscard]] std::string unfinished_summary() const;
  [[nodiscard]] std::string standby_problem() const;
  [[nodiscard]] std::string conflict_problem() const;
  void note_summary(size_t position, const net::FoundingReply& reply);
  void compare_summaries();
  [[nodiscard]] bool is_refused() const;
  [[nodiscard]] bool may_hear_promised() const;
  [[nodiscard]] std::string name(size_t position) const;
  [[nodiscard]] Problem obstacle() const;
  [[nodiscard]] std::string missing_machines() const;
  [[nodiscard]] std::string copies() const;
  [[nodiscard]] std::optional<Step> join_if_found();
  [[nodiscard]] Step promises_counted();
  void maybe_release();
  Step wait(Problem problem);

  const uint64_t instance_;
  const std::string address_;
  const bool is_standby_;
  std::vector<std::string> addresses_;
  std::string list_;
  size_t least_ = 2;
  bool counts_standbys_ = true;
  bool is_forced_ = false;

  Stage stage_ = Stage::kIdentifying;
  bool is_founding_ = false;
  bool is_joining_ = false;     // a cluster may count it as a member at any moment
  bool has_given_way_ = false;  // promised something during its own round
  uint64_t round_ = 0;
  std::set<size_t> waiting_for_;
  std::set<size_t> asked_;
  std::vector<Sighting> sightings_;  // by index in the list
  std::set<uint64_t> heard_of_;      // instances that answered in the last round of identification
  uint64_t heard_in_round_ = 0;      // the number of that round; 0: none is over yet
  size_t next_member_ = 0;           // picks one of several members to join, in turn

  SharedSummary summary_ = DataSummary::of({});
  uint64_t compared_digest_ = DataSummary::kUnknown;  // of `summary_` in the last round of identification
  std::vector<SharedSummary> summaries_;              // by index in the list; null if unknown
  std::vector<MachineData> with_data_;
  DataComparison comparison_;

  FoundingPromise promise_;
  uint64_t promised_in_round_ = 0;
  Problem problem_;
};

}  // namespace dqlite::raft
