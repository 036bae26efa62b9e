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
  return {static_cast<int64_t>(status.member.id),
          status.member.address,
          std::string(role_of(status)),
          static_cast<int64_t>(status.is_leader),
          static_cast<int64_t>(status.is_self),
          number_if(status.match_index != 0, status.match_index),
          number_if(status.last_contact_ms >= 0, status.last_contact_ms),
          text_or_null(status.failure_domain.value_or("")),
          number_if(status.failure_domain.has_value(), status.weight),
          text_or_null(status.problem),
          text_or_null(status.key),
          text_or_null(status.url),
          text_or_null(status.version)};
}

const char* role_of(const raft::MemberStatus& status) {
  return status.is_removed ? "removed" : raft::role_name(status.member.role);
}

const AdminCommand kClusterCommand = {"dqlite_cluster", list_members};

}  // namespace dqlite::extension
