// Makes a member a cluster of one. The operator decides this when the majority is lost for good, when the log
// is damaged and no other member has what is missing, or when the directory came from another machine and no
// other member can judge that [B7, C2]. A node that is alone and was copied on its own machine does it
// without being asked (raft/recovery/member_files.h).
//
// The result is a new cluster, with an id of its own, that begins with what this member holds. The hello
// refuses members of the old one (raft/membership/handshake_policy.h), so neither cluster can take an entry or a
// vote of the other. A crash between any of these steps leaves either the member as it was, with all of its
// data, or the new cluster:
//   1. The identity gets the new cluster id, the old one among the former (segments of the log bear it), the
//      current location of the directory, and `forces_new_cluster`. This one save is the decision.
//   2. The log gets a term above every one that was seen, and in it the configuration of this member alone.
//      All earlier entries stay, known to be committed or not: the lost majority may have acknowledged them.
//      What is damaged is moved aside (raft/log/recovery.cc).
//   3. The identity loses `forces_new_cluster`.
// A healthy member does step 2 in its running core (`Core::force_new_cluster`). Any other member, and one
// whose process ended before step 3, does it when it is next opened. Step 2 may be repeated: it then appends
// another entry with the same configuration.
//
// Entries of the new cluster must lie above everything that is in the databases, which would skip them
// otherwise [A5]. So if damage has cut the log below that, the log begins anew after the databases.
//
// Blocking, except for the functions that only make texts: the reader, or the thread that opens the node.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "raft/core/configuration.h"
#include "raft/log/disk.h"
#include "raft/log/identity.h"
#include "raft/node.h"

namespace dqlite::raft {

struct MemberFiles;

inline constexpr const char* kAtNextStart =
    "The change takes effect after a restart; stop this process, and open the database again.";

// Another member that still runs.
struct Survivor {
  Member member;
  std::optional<EntryId> last{};  // the end of its Raft log; unset if it has not reported that
  bool has_departed = false;      // true if it has become a new cluster itself
};

// Summary for the operator: what the decision keeps and what it costs.
struct NewClusterPlan {
  Member self;
  Index kept = 0;       // last entry, in the log or in the databases
  Index committed = 0;  // last entry that is known to be committed
  std::vector<Member> forgotten;
  EntryId last;  // the end of the log; zeros if it is not known
  std::vector<Survivor> survivors;
  std::string lost;    // why entries of this node may be lost, as a message, or empty
  std::string damage;  // see Node::recover
};

// Plan for a member whose files were opened and that takes no part.
NewClusterPlan plan_for(const Identity& identity, const MemberFiles& files);
// Returns kRefused if a survivor is the better choice. Logs are compared as in an election, by term and then by index
// (dissertation 3.6.1), because a deposed leader may have a long tail of entries that were never committed.
Status check_best_survivor(const NewClusterPlan& plan);
// Texts about the plan: what would be done, and what was done, with the id of the new cluster.
std::string text_of_proposal(const NewClusterPlan& plan);
std::string text_of_report(const NewClusterPlan& plan, const ClusterId& cluster);

Result<ClusterId> random_cluster_id();
// Returns the id of a cluster that replaces `former`. Its low half is the checksum of its random high half and `former`.
ClusterId successor_of(const ClusterId& former, uint64_t high);
// Step 1; returns the new identity. A failure of the class kTemporary left everything as it was.
// `leaves_members`: an operator has given the other members up, which they can tell from the new id.
Result<Identity> decide_new_cluster(IdentityFile& file, bool leaves_members = false);
// Steps 2 and 3, for a member that is not running.
Status finish_new_cluster(Disk& disk, const NodeOptions& options, IdentityFile& file,
                          StateMachine& state_machine);
// Step 3.
Status end_new_cluster(IdentityFile& file);

}  // namespace dqlite::raft
