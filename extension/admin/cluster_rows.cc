#include "extension/admin/table_rows.h"
#include "raft/core/configuration.h"

namespace dqlite::extension {
namespace {

Result<SqlRows> list_members(LocalNode& node, const CommandCall&) {
  SqlRows all;
  for (const raft::MemberStatus& member : node.consensus().status().members)
    all.push_back(cluster_row(member));
  return all;
}

}  // namespace

SqlRow cluster_row(const raft::MemberStatus& status) {
  SqlValue match;
  if (status.match_index != 0) match = static_cast<int64_t>(status.match_index);
  SqlValue contact;
  if (status.last_contact_ms >= 0) contact = static_cast<int64_t>(status.last_contact_ms);
  SqlValue domain;
  SqlValue weight;
  if (status.failure_domain) {
    if (!status.failure_domain->empty()) domain = *status.failure_domain;
    weight = static_cast<int64_t>(status.weight);
  }
  SqlValue problem;
  if (!status.problem.empty()) problem = status.problem;
  SqlValue key;
  if (!status.key.empty()) key = status.key;
  SqlValue url;
  if (!status.url.empty()) url = status.url;
  SqlValue version;
  if (!status.version.empty()) version = status.version;
  return {static_cast<int64_t>(status.member.id),
          status.member.address,
          std::string(role_of(status)),
          static_cast<int64_t>(status.is_leader),
          static_cast<int64_t>(status.is_self),
          match,
          contact,
          domain,
          weight,
          problem,
          key,
          url,
          version};
}

const char* role_of(const raft::MemberStatus& status) {
  return status.is_removed ? "removed" : raft::role_name(status.member.role);
}

const AdminCommand kClusterCommand = {"dqlite_cluster", list_members};

}  // namespace dqlite::extension
