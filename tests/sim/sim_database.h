// The database that is written under leases, in one process: what Database and NodeStorage do with its tip.
//
// The production MemoryWal, ProposalList, Outcomes and WriteLock hold the state. There are no pages: the content is one
// of kContents numbers, and is its own checksum. So equal updates of one base are frequent, and checksums recur.
#pragma once

#include <map>
#include <optional>
#include <span>

#include "codec/sharing.h"
#include "tests/sim/sim_host.h"
#include "vfs/commit/outcomes.h"
#include "vfs/database/proposal_list.h"
#include "vfs/lock/write_lock.h"

namespace dqlite::raft::sim {

namespace sharing = codec::sharing;

constexpr uint64_t kContents = 3;

// Returns the product's times, but with a short lease, so that late COMMITs and proposals are frequent.
const vfs::LockTimings& sim_timings();

inline Deadline now_in(const World& world) {
  return Deadline(std::chrono::microseconds(world.timeline.now()));
}

inline Micros micros_of(Clock::duration duration) {
  return static_cast<Micros>(duration / std::chrono::microseconds(1));
}

inline vfs::ProposalKey key_of(uint64_t name, const Update& update) {
  return {name, update.before, update.after};
}

class SimDatabase {
 public:
  SimDatabase(World& world, const SimStateMachine& state_machine);

  // --- called by the state machine ---
  // `own`: the proposal of this process that the entry is, or 0.
  void applied(const Entry& entry, ProposalId own);
  void installed();
  void checkpointed() { wal_.checkpointed_at(wal_.newest()); }
  void leadership_gained(Term term);
  void leadership_lost();

  // --- the tip ---
  // Returns false if `base` is not the tip, or if `term` is not the one in which this node leads or follows.
  bool put_on_leaders_tip(const vfs::CommitMark& base, Term term, vfs::TipProposal proposal);
  bool put_on_followers_tip(const vfs::CommitMark& base, Term term, vfs::TipProposal proposal);
  // Discards a proposal and all after it.
  void discard(ProposalId id);
  // Does what FollowerTip::try_adopt does.
  bool try_adopt(const sharing::Grant& grant);

  [[nodiscard]] const vfs::CommitMark& committed() const { return wal_.newest(); }  // what readers see
  [[nodiscard]] const vfs::CommitMark& tip() const { return wal_.tip(); }
  [[nodiscard]] const vfs::ProposalList& proposals() const { return proposals_; }
  [[nodiscard]] bool is_drained() const { return !wal_.has_proposed(); }
  // Returns the entry that a former tip has become. Returns nothing if that is still proposed, or was discarded.
  [[nodiscard]] std::optional<Index> index_of(const vfs::CommitMark& mark) const;
  [[nodiscard]] bool is_undecided(const vfs::CommitMark& mark) const;
  [[nodiscard]] Term write_term() const { return write_term_; }
  [[nodiscard]] vfs::Outcomes& outcomes() { return outcomes_; }
  [[nodiscard]] vfs::WriteLock& write_lock() { return write_lock_; }

 private:
  void apply_update(EntryId entry, const Update& update, ProposalId own);
  void follow(Term term, Count cause);
  void put_on_tip(Term term, vfs::TipProposal proposal);
  void discard_all_but(size_t count, Count cause);
  void reset();
  void check();

  World& world_;
  const SimStateMachine& state_machine_;
  Checks checks_;
  vfs::WriteLock write_lock_{sim_timings(), checks_};
  vfs::MemoryWal wal_{checks_};
  vfs::ProposalList proposals_;
  std::map<ProposalId, Index> committed_proposals_;
  vfs::Outcomes outcomes_;
  Term write_term_ = 0;
  Term follow_term_ = 0;
  Term entered_term_ = 0;
};

}  // namespace dqlite::raft::sim
