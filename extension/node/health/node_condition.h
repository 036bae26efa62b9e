// Says in words how a running node is, for dqlite_status, the log and HTTP alike. Any thread.
#pragma once

#include <string>
#include <vector>

#include "extension/node/report/report_words.h"
#include "raft/node.h"

namespace dqlite::extension {

// Returns the value of `state` in dqlite_status.
const char* state_name(raft::NodeState node_state);
// Returns null on a node that is no member.
const raft::MemberStatus* own_member(const raft::NodeStatus& status);
// Returns the members, with this node and its leader even if a copy has not yet brought the entries that added them.
std::vector<raft::MemberStatus> known_members(const raft::NodeStatus& status);
// Returns a text such as "copying, 6 of 39 MB", or an empty text if the member is not copying.
std::string copy_text(const raft::net::CopyProgress& copy);
// False if the one listed member is another node, as while this node joins or rejoins it.
bool is_only_member(const raft::NodeStatus& status);
bool is_spare(const raft::NodeStatus& status);
// True for a member that runs and gets the Raft log.
bool takes_part(const raft::NodeStatus& status);
// True if such a member has known no leader for longer than an election takes.
bool lacks_leader(const raft::NodeStatus& status);
// True if a member that should answer this node has not done so for seconds.
bool is_silent(const raft::MemberStatus& member);
// True if most of the voters that this node knows are not silent.
bool has_responding_majority(const raft::NodeStatus& status);
// Returns the silent members that a node without a leader may be waiting for, as the object of "start", or an empty text.
std::string machines_to_start(const raft::NodeStatus& status);
// True if the member receives the Raft log, responds, and is not known to lack an archive.
bool may_be_archiving(const raft::MemberStatus& member);
// Returns where Raft reaches the member with this address, or else `address`.
std::string endpoint_for(const raft::NodeStatus& status, const std::string& address);
// Returns why the member's name cannot be resolved, in parentheses after a space, or an empty text.
std::string lookup_remark(const raft::MemberStatus& member);
std::string whole_seconds(uint64_t ms);
// Returns a message that says what the node is to its cluster.
std::string condition_of(const raft::NodeStatus& status);
// Says that the other members cannot connect to this node, and what to do; empty if nothing shows that.
std::string why_unreachable(const raft::NodeStatus& status);
// Returns an empty text unless this node is the only member, and `join` leads to another cluster.
std::string other_cluster_warning(const raft::NodeStatus& status);
// Says that large packets do not reach the leader or, if none is known, a voter; empty if nothing shows that.
std::string mtu_obstacle(const raft::NodeStatus& status);
// Adds to a failure for lack of a leader that a member runs and refuses this node or cannot reach it: starting
// more machines would not help then. Returns any other outcome as it is.
Status with_refusal(Status outcome, const raft::Node& node);
// Shortens a list with a message for each of many databases to the first few, and a count of the others.
std::vector<std::string> abridged(std::vector<std::string> messages);
// Returns the messages as one text.
std::string joined(const std::vector<std::string>& messages);

// Says whether a connection without `read` gets fresh reads on this node.
FreshReads fresh_reads(const raft::NodeStatus& status);

}  // namespace dqlite::extension
