// Changes of the membership, as the tests ask a member of a Cluster for them.
#pragma once

#include <CppUTest/TestHarness.h>

#include <string>

#include "tests/raft/core/cluster.h"

namespace dqlite::raft::membership {

inline constexpr Index kBase = 100;

// Returns the answer to `change`, and sends what it has appended.
template <typename Change>
Result<Index> ask(Cluster& cluster, NodeId id, Change change) {
  Result<Index> result = change(cluster.core(id));
  cluster.collect(cluster.member(id));
  return result;
}

inline Result<Index> add(Cluster& cluster, NodeId leader, uint64_t instance) {
  return ask(cluster, leader,
             [=](Core& core) { return core.add_member(instance, "new" + std::to_string(instance) + ":1"); });
}

// Adds a member that runs. Member 1 leads.
inline NodeId joined(Cluster& cluster, uint64_t instance) {
  const Result<Index> id = add(cluster, 1, instance);
  CHECK(id.is_ok());
  cluster.add_blank(*id);
  return *id;
}

inline Result<Index> remove(Cluster& cluster, NodeId leader, NodeId id) {
  return ask(cluster, leader, [=](Core& core) { return core.remove_member(id); });
}

inline Result<Index> set_role(Cluster& cluster, NodeId leader, NodeId id, MemberRole role) {
  return ask(cluster, leader, [=](Core& core) { return core.change_role(id, role); });
}

inline MemberRole role_of(Cluster& cluster, NodeId seen_by, NodeId id) {
  const Member* member = cluster.core(seen_by).configuration().find(id);
  CHECK_TEXT(member != nullptr, "no such member");
  return member->role;
}

}  // namespace dqlite::raft::membership
