// A member's side of the read leases (README.md): what it reports to the leader, and until when its lease is valid.
//
// Pure: the caller passes the time, from a clock that runs during suspend. One thread at a time.
#pragma once

#include <deque>
#include <optional>

#include "codec/base/check.h"
#include "codec/read_lease.h"
#include "raft/core/message.h"

namespace dqlite::raft {

class LeaseHolder {
 public:
  // The holder gives up a fifth of the lease, because Linux may slow its clock by a tenth, and speed another member's up by a tenth.
  static constexpr Clock::duration kUsableTime = codec::kReadLeaseTime * 4 / 5;
  // A lease has no gaps as long as each grant is valid within `kUsableTime` less this interval.
  static constexpr Clock::duration kReportInterval = codec::kReadLeaseTime / 5;
  // A member keeps its lease for this long after a read. If shorter, more requests of a quiet site wait for a barrier. If longer,
  // its machine wakes more often, and COMMITs wait for a member that nobody reads.
  static constexpr std::chrono::seconds kReadIdleTime{60};
  // A member stays subscribed to releases for this long after a COMMIT.
  static constexpr std::chrono::seconds kCommitIdleTime{3};

  // An earlier process of this member may have heard a leader until `started_at`.
  LeaseHolder(Deadline started_at, Checks& checks)
      : checks_(checks), heard_at_(started_at), heard_older_at_(started_at) {}

  // Called when this member has a message of the leader of `term`, or is that leader.
  void note_leader(Term term, Deadline now);
  void note_read(Deadline now) { reads_until_ = now + kReadIdleTime; }
  void note_commit(Deadline now) { commits_until_ = now + kCommitIdleTime; }
  // Voids the lease, and begins to report to the leader of `term`. `boot`: the number of this start of the member.
  void follow(Term term, uint64_t boot);
  // Voids the lease for good.
  void stop();

  // Returns the report that is due, if any. `applied` is the newest entry that readers see.
  std::optional<LeaseReport> next_report(Index applied, Deadline now);
  // Takes a reply of the leader that this member follows.
  void handle(const LeaseReply& reply, Deadline now);
  // Makes the grants valid whose index is applied, and returns the end of the lease.
  Deadline valid_until(Index applied);
  // Returns until when that lease also confirms write transactions without changes, if they have a lock of `term`.
  [[nodiscard]] Deadline confirms_until() const { return confirms_until_; }
  [[nodiscard]] Term term() const { return term_; }

  // True if the leader may wait for this member to apply each entry.
  [[nodiscard]] bool holds() const { return holds_; }
  [[nodiscard]] bool awaits_releases() const { return awaits_releases_; }
  [[nodiscard]] bool has_unapplied_grant() const { return !grants_.empty(); }
  // The highest index that the leader has released for this member's COMMITs.
  [[nodiscard]] Index released() const { return released_; }
  [[nodiscard]] bool is_too_slow() const { return is_too_slow_; }

 private:
  struct Request {
    uint64_t sequence = 0;
    Deadline ends_at;
    Index index = 0;  // these two are of the grant
    bool confirms_writes = false;
  };

  void void_lease();

  Checks& checks_;
  Term heard_term_ = 0;
  Deadline heard_at_;
  Deadline heard_older_at_;  // when a leader of a term below `heard_term_` was last heard

  Term term_ = 0;
  uint64_t boot_ = 0;
  Deadline reads_until_{};
  Deadline commits_until_{};
  Deadline refused_until_{};
  bool is_stopped_ = false;
  bool is_too_slow_ = false;

  // As of the last report.
  uint64_t sequence_ = 0;
  bool holds_ = false;
  bool awaits_releases_ = false;
  Index applied_ = 0;
  Deadline repeats_at_{};
  uint64_t changed_in_ = 0;  // the first report with the present state
  bool is_acknowledged_ = false;

  std::deque<Request> requests_;
  std::deque<Request> grants_;
  Deadline valid_until_{};
  Deadline confirms_until_{};  // never after `valid_until_`
  Index released_ = 0;
};

}  // namespace dqlite::raft
