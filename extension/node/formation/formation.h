// Decides how a node becomes a member of a cluster, and what a request may do until then. It has no thread, clock or I/O:
// formation_driver.h acts for it, and tests/sim/formation checks these rules.
//
//   1. A node that is to join shows no database, and founds a separate cluster only through dqlite_found().
//   2. No empty cluster is founded or shown while the archive may have data.
//   3. A founder commits nothing until as many members vote as its list calls for, because the loss of one disk would lose the
//      transaction. That number is stored before the founding, so the rule holds over a restart. A cluster that was founded alone
//      does not wait for a later list of two, unless voters=2.
//   4. The only member commits nothing while `join=` leads to another cluster, or before those nodes were asked.
//   5. Every wait has a cause, and ends when that cause ends.
//
// Which machine of a list founds the cluster is left to raft/bootstrap/founding.h.
#pragma once

#include <set>

#include "codec/base/check.h"
#include "extension/node/formation/formation_events.h"

namespace dqlite::extension::formation {

enum class Phase : uint8_t {
  kUndecided,  // may found or join
  kCheckingArchive,
  kRestoring,
  kSavingTarget,  // is to join, but the consensus has no target yet, or has given it up
  kJoining,
  kFounding,
  kAwaitingVoters,
  kOtherCluster,  // rule 4
  kServing,
  kStopped,
};

class Formation {
 public:
  // `checks` must outlive this object. The caller stores `awaited_machines` before the first event.
  Formation(const Start& start, Checks& checks);

  // Only a Request and a Tick have effects.
  Effect step(Event event, Deadline now);
  [[nodiscard]] Verdict admit(const Request& request) const;

  [[nodiscard]] Phase phase() const;
  // Returns the term in which the databases may commit, or 0. Until then writers wait as they do during an election.
  [[nodiscard]] raft::Term commit_term() const { return commit_term_; }
  [[nodiscard]] bool leads() const { return term_ != 0; }
  // Returns the size of the founder's list. It is 1 without a list, because a later start may have one, and 0 permanently once
  // enough members have voted, or after dqlite_found().
  [[nodiscard]] size_t awaited_machines() const { return machines_; }
  // Returns the number of voters that the first commit waits for, or 0 if it does not wait for voters.
  [[nodiscard]] size_t awaited_voters() const {
    return phase() == Phase::kAwaitingVoters ? required_voters() : 0;
  }
  // Returns how many machines this node's list calls for, or 0 if it has no list.
  [[nodiscard]] size_t listed_machines() const { return list_.empty() ? 0 : machines_for(list_); }
  // True if the files of a machine that joins must still be compared with the founder's.
  [[nodiscard]] bool is_forming() const { return machines_ != 0 || do_files_differ_; }
  [[nodiscard]] bool is_join_pending() const {
    return phase() == Phase::kSavingTarget || phase() == Phase::kJoining;
  }
  // True if the file was opened before the cluster could commit, or awaits a choice from the founding, and is not adopted yet.
  [[nodiscard]] bool is_early_file(const std::string& name) const { return early_files_.contains(name); }

  // What most opens and statements need to know. It fits into one atomic variable.
  struct alignas(4) Summary {
    bool is_serving;
    bool has_checked_join;  // true if kCheckJoin has nothing to do
    bool has_early_files;
  };
  [[nodiscard]] Summary summary() const {
    return {phase() == Phase::kServing, knows_join_ && (!checks_listed_ || seen_.has_asked_listed),
            !early_files_.empty()};
  }

  // Returns the request, with the location that it reads.
  [[nodiscard]] RestoreRequest restore() const;
  [[nodiscard]] bool is_downloading() const { return archive_.activity == Activity::kDownloading; }
  [[nodiscard]] raft::Index restored_index() const;
  // True if the founding for this request reads whole databases, which takes longer than any timeout.
  [[nodiscard]] bool installs_data(const Request& request) const {
    return request.has_offers || restored_index() != 0;
  }
  [[nodiscard]] std::string notice(Deadline now) const;

 private:
  enum class Activity : uint8_t { kIdle, kListing, kDownloading, kDownloaded };
  struct Archive {
    std::string location{};
    RestoreRequest wanted{};
    RestoreRequest asked{};  // by the last attempt
    Activity activity = Activity::kIdle;
    std::string progress{};
    ArchiveAnswered answer{raft::Index{0}};
    Deadline asked_at{};
    Deadline answered_at = Deadline::min();
    Deadline valid_until = Deadline::min();
    Deadline silent_since = Deadline::max();
    bool was_empty = false;
    bool was_interrupted = false;
  };

  // formation_verdicts.cc
  [[nodiscard]] Verdict admit_read() const;
  [[nodiscard]] Verdict admit_commit() const;
  [[nodiscard]] Verdict admit_restore(const Request& request) const;
  [[nodiscard]] Verdict admit_open(const Request& request) const;
  [[nodiscard]] Verdict admit_empty_open(const Request& request) const;
  [[nodiscard]] Verdict admit_file(const Request& request) const;
  [[nodiscard]] Verdict admit_founding(const Request& request) const;
  [[nodiscard]] Verdict admit_join(const Request& request) const;
  [[nodiscard]] Verdict admit_force(const Request& request) const;
  [[nodiscard]] Verdict admit_first_state(const Request& request) const;
  [[nodiscard]] Verdict ask_archive(bool has_answer) const;
  [[nodiscard]] Verdict after_storing(size_t machines, Effect::Kind kind) const;
  [[nodiscard]] std::string membership_obstacle() const;
  [[nodiscard]] std::string archive_obstacle() const;

  // formation.cc
  Effect handle(const Request& request, Deadline now);
  Effect handle(Tick, Deadline now);
  void note(Ended& ended, Deadline now);
  void note(ArchiveAnswered& answered, Deadline now);
  void note(Event& event, Deadline now);
  void begin(const Effect& effect, const Request& request, Deadline now);
  void begin_check(const base::Addresses& join);
  void settle();

  [[nodiscard]] bool is_member() const { return seen_.state > raft::NodeState::kJoining; }
  [[nodiscard]] bool has_failed_join() const;
  [[nodiscard]] bool uses_archive() const;
  [[nodiscard]] const std::string& asked_location() const;
  [[nodiscard]] bool adopts_beside_archive(const Request& request) const;
  [[nodiscard]] bool may_be_second_cluster() const;
  [[nodiscard]] size_t machines_for(const base::Addresses& targets) const;
  [[nodiscard]] size_t required_voters() const;

  Checks& checks_;
  const size_t voters_;
  const bool has_adopted_;  // true if an older version has recorded a file, and has not founded its cluster
  const bool takes_over_;
  const bool has_address_;
  Observed seen_;
  bool is_stopping_ = false;
  Effect storing_;  // the one running effect that stores

  // Joining.
  base::Addresses list_;
  bool must_join_;
  int joins_ = 0;  // running effects
  Status join_failure_;

  // Founding.
  Archive archive_;
  Status address_;  // the result of kCheckAddress
  Deadline address_checked_at_ = Deadline::min();
  bool checks_files_ = false;
  bool is_founding_ = false;    // true while the effect runs
  bool founds_alone_ = false;   // true from then on, unless it has certainly failed
  bool skips_archive_ = false;  // true if that founding begins with a file, whatever the archive has
  std::set<std::string> early_files_;

  // Committing.
  size_t machines_;
  size_t stored_machines_ = 0;
  bool is_released_ = false;      // true if dqlite_found() or a recovery has ended rules 3 and 4
  bool keeps_only_vote_ = false;  // true for the exception to rule 3
  bool do_files_differ_ = false;
  bool knows_join_ = false;  // true if this process has used or checked `join=`
  bool checks_listed_ = false;
  raft::Term term_ = 0;
  raft::Term commit_term_ = 0;
};

}  // namespace dqlite::extension::formation
