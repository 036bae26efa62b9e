// Checks the write transactions without changes (vfs/commit/README.md). Such a transaction C promises three things if it succeeds:
//
//   seen       C has seen each transaction that was sent or proposed before C got the write lock, unless that never commits [A7].
//              A COMMIT that is sent again counts as a new transaction.
//   committed  What C has read is committed when it returns.
//   released   No read lease lacks it by then. FreshnessChecker checks that.
//
// A violation of the first needs a rare coincidence. So the two conditions of the shortcut are checked by themselves:
//
//   no later leader   While a read lease confirms the writes of a term, no leader of a later term may write.
//   certainly held    If C takes the shortcut, nobody has been given the write lock after it.
#pragma once

#include <map>
#include <vector>

#include "tests/sim/invariant_checker.h"

namespace dqlite::raft::sim {

class UnchangedChecker {
 public:
  static constexpr uint64_t kLeadersOwn = 0;  // stands for the lease of a writer in the leader's process

  struct Read {
    uint64_t transaction = 0;
    Micros began_at = 0;
    uint64_t content = 0;
    Index index = 0;  // of the entry that has left this content, as the transaction believes
  };

  UnchangedChecker(InvariantChecker& checker, const Timeline& timeline)
      : checker_(checker), timeline_(timeline) {}

  // --- the guarantee ---
  // `sent_at`: when the message left its client, or when the leader's own writer began its COMMIT.
  void proposed(uint64_t write, Micros sent_at) { sent_at_[write] = sent_at; }
  void applied(Index index, const Write& write);
  void returned(const Read& read);
  // Called at the end, when each write is applied or lost.
  void check_all_were_seen();

  // --- the conditions of the shortcut ---
  // Called after each event of a host. `confirms_until` is in true time.
  void note_lease(int host, Term term, Micros confirms_until);
  // Called for each holder of the leader's write lock, and when a leader may begin to write.
  void granted(Term term, uint64_t lease);
  void check_holder(int host, Term term, uint64_t lease);
  // Called when the disks of a majority have reverted. Terms may then go back, so leases are checked no more.
  void lose() { has_lost_terms_ = true; }

 private:
  struct Version {
    Micros sent_at = 0;
    uint64_t content = 0;
  };
  struct Returned {
    Read read;
    Micros at = 0;
  };
  struct Lease {
    Term term = 0;
    Micros confirms_until = 0;
  };

  void check_seen(const Returned& returned);
  void check(int host, const Lease& lease);

  InvariantChecker& checker_;
  const Timeline& timeline_;
  std::map<uint64_t, Micros> sent_at_;  // by write
  std::map<Index, Version> versions_{{0, Version{0, 0}}};
  std::vector<Returned> returned_;
  std::map<int, Lease> leases_;
  std::map<Term, uint64_t> holders_;  // the lease of the last holder
  bool has_lost_terms_ = false;
};

}  // namespace dqlite::raft::sim
