// What a database knows about each proposal on its tip besides the frames, oldest first.
//
// The leader sends this list with a lease. A follower uses it to recognize the log entries that commit its proposals.
// The list has no lock and does no I/O: Database runs it under its mutex, in step with its MemoryWal.
#pragma once

#include <cstdint>
#include <deque>
#include <memory>
#include <span>

#include "codec/base/threads/wakeup.h"
#include "codec/command.h"
#include "vfs/pages/memory_wal.h"

namespace dqlite::vfs {

// Limit of the pages in one proposal that travels between nodes, and of all entries in one Grant. A larger transaction
// would keep the lock while it is sent, so it gains nothing.
constexpr size_t kMostProposalBytes = 256 << 10;

// Identifies a proposal on all nodes. The checksums alone do not: two equal updates of one base have equal checksums,
// and only one of them is in the log [G67].
struct ProposalKey {
  uint64_t name = 0;  // see vfs/commit/outcomes.h; 0 for an unnamed transaction of the leader's own threads
  uint64_t checksum_before = 0;
  uint64_t checksum_after = 0;
  uint32_t page_count = 0;

  static ProposalKey of(uint64_t name, const codec::DatabaseChange& change) {
    return {name, change.checksum_before, change.checksum_after, change.page_count};
  }
  bool operator==(const ProposalKey&) const = default;
};

// Where a COMMIT on a follower waits for its proposal.
struct ProposalWaiter {
  base::Wakeup decided;
  CommitMark
      mark;  // read after `decided`; its index is 0 if the proposal was discarded, which decides nothing
};

struct TipProposal {
  uint64_t id = 0;  // CommitMark::proposal
  ProposalKey key{};
  // The encoded log entry, on the leader. Null if a follower cannot put the proposal on its tip.
  SharedBytes entry{};
  std::shared_ptr<ProposalWaiter> waiter{};
};

class ProposalList {
 public:
  void append(TipProposal proposal) { proposals_.push_back(std::move(proposal)); }
  // Removes the oldest proposal, which has become `mark`.
  void commit_oldest(const CommitMark& mark);
  // Discards all but the oldest `count` proposals. Allocates nothing.
  void keep(size_t count);

  [[nodiscard]] const std::deque<TipProposal>& all() const { return proposals_; }
  // Returns how many of the oldest proposals are the first ones of `keys`.
  [[nodiscard]] size_t shared_with(std::span<const ProposalKey> keys) const;
  // True if a Grant can carry all proposals.
  [[nodiscard]] bool fits_grant() const;

 private:
  std::deque<TipProposal> proposals_;
};

}  // namespace dqlite::vfs
