// What members remember of each other's promises. It reveals a member that was restored from an older copy:
// its directory is older than what the member had confirmed, because a snapshot of its disk or machine, or a
// backup, was restored [A13].
//
// Such a member has forgotten acknowledgements and votes, and cannot know it. The others can: every message
// carries a term that its sender had stored before, and an acknowledgement an index that was durable in that
// term. Within one term a log is never truncated below what was acknowledged to the leader of that term. So
// if a member's disk is behind a (term, index) that somebody heard from it, the member has lost what it
// promised, and nothing else can be the cause.
//
// Members exchange these records in the hello of each connection (raft/net/wire.h), before any other
// message. Plain data.
#pragma once

#include <string>
#include <tuple>

#include "raft/core/types.h"

namespace dqlite::raft {

// The number of terms that may have passed with the help of forgotten votes, without any remaining member
// having heard of them. A term is one election, and terms cost nothing, so this is far more than needed.
inline constexpr Term kUnheardTerms = 1'000'000;

// The sender of a message had stored `term` and, while it followed the leader of that term, all entries up to
// `index`.
struct Promise {
  Term term = 0;
  Index index = 0;
  bool operator==(const Promise&) const = default;
  bool operator<(const Promise& other) const {
    return std::tie(term, index) < std::tie(other.term, other.index);
  }
};

// An entry that a member in term `in` knew to be committed; members that pass this on leave `in` as it is. It
// is void as soon as a log holds an entry of a later term: that term's leader had the committed entry, or all
// voters agreed that nobody has it any more.
struct HeardCommit {
  EntryId entry;  // term 0: not known
  Term in = 0;
  bool operator==(const HeardCommit&) const = default;
};

struct PeerRecord {
  Term term = 0;
  EntryId last;           // the end of its log on disk
  HeardCommit committed;  // the newest that it knows of; its log may lack it
  Promise promised;       // what the receiver had promised; zeros: nothing was heard
  // True if the sender's Raft log was corrupt, and the sender consents only to a candidate that has all its former entries.
  bool knows_former_end = false;
  bool operator==(const PeerRecord&) const = default;
};

// Tells that this member was found to be restored. It stops voting at once, and its vote is suspended below
// `vote_suspended_below` as soon as its disk records that.
struct Restored {
  Term vote_suspended_below = 0;
  std::string reason;
};

}  // namespace dqlite::raft
