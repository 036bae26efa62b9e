// Model of a leader that lends its write turn (vfs/sharing/lease_session.cc), for one database. It belongs
// to a process. The names of transactions are remembered by the production code.
#pragma once

#include <deque>
#include <functional>
#include <map>

#include "tests/sim/sim_host.h"
#include "vfs/commit/outcomes.h"

namespace dqlite::raft::sim {

constexpr uint64_t kLentStream = UINT64_MAX;  // written by borrowers alone

// A database has few contents, which come back: so a base alone cannot keep a repeated COMMIT out.
inline uint64_t content_after(EntryId newest) {
  return mix(newest.index, newest.term) % 3;
}

// The messages of codec/sharing.h.
struct Grant {
  uint64_t lease = 0;
  Term term = 0;
  Index applied = 0;
  Index newest = 0;
};
struct NamedCommit {
  uint64_t lease = 0;
  uint64_t name = 0;
  uint64_t base_content = 0;
  Term sent_term = 0;  // not 0: it was sent before, without an answer
  Index sent_after = 0;
};

class SimLender {
 public:
  // kBusy: the request had no effect, and says nothing about an earlier one.
  template <typename T>
  using Answer = std::function<void(Result<T>)>;

  SimLender(World& world, SimProcess& process) : world_(world), process_(process) {}

  void take(Answer<Grant> answer) { line_.push_back(std::move(answer)); }
  void pass(uint64_t lease);
  void commit(const NamedCommit& request, Answer<Index> answer);
  // Lends the turn if it is free. Called in each turn of the loop.
  void serve_line();

  // --- told by the state machine ---
  void applied(const Entry& entry);
  void installed(Index last) { outcomes_.skipped_to(last); }
  void decided(uint64_t write, const Result<Index>& outcome);

 private:
  struct Proposed {
    Term term = 0;
    Answer<Index> answer;
  };

  [[nodiscard]] bool is_drained() const;
  Result<Index> find_earlier(const NamedCommit& request);

  World& world_;
  SimProcess& process_;
  vfs::Outcomes outcomes_;
  std::deque<Answer<Grant>> line_;
  Grant lent_;  // without a loan: the turn is free
  Micros granted_at_ = 0;
  std::map<uint64_t, Proposed> proposed_;  // by write
};

}  // namespace dqlite::raft::sim
