// Decides whether the version of another node may share a cluster with this one.
//
// A cluster mixes only with the previous release, so that a rolling upgrade is possible. Stored data of every release opens,
// so an older cluster is upgraded in two steps, or with all machines stopped. Pure functions; any thread may call them.
#pragma once

#include <string>

#include "codec/base/status.h"

namespace dqlite::raft::net {

// The previous release. Raising it prevents a rolling upgrade from the versions below the new value.
constexpr const char* kOldestPeerRelease = "0.37.0";
// The highest feature level that kOldestPeerRelease supports. Raising it beyond that level keeps new nodes of that release out.
// New nodes of 0.27 to 0.36 send the same bytes as those of 0.37.0. So they can join, and are refused only as members.
constexpr uint32_t kOldestPeerFeatureLevel = 6;

// True if `release` is older than kOldestPeerRelease, or is empty.
bool is_before_previous_release(const std::string& release);

// True if a new leader of `release` grants no write lock while a read lease of an earlier leader is valid. False if it is empty.
bool waits_for_older_leases(const std::string& release);

// Returns kRefused, with the remedy, if the node `name` is too old. The arguments are those of its hello. A node without a
// cluster sends no release, so its feature level decides. The message may be read on either of the two nodes.
Status check_peer_version(const std::string& name, const std::string& release, uint32_t feature_level);

}  // namespace dqlite::raft::net
