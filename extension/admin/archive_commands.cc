#include "extension/admin/archive_commands.h"

#include "extension/archive/archiver.h"
#include "extension/archive/restore_plan.h"

namespace dqlite::extension {
namespace {

Result<SqlRows> locate_archive(LocalNode& node, const CommandCall&) {
  if (node.archiver() == nullptr) return SqlRows{};
  const std::string& location = node.archiver()->location();
  const Result<std::unique_ptr<archive::ObjectStore>> objects = archive::ObjectStore::open(location);
  return SqlRows{SqlRow{location, objects ? (*objects)->store().description() : SqlValue(),
                        node.consensus().status().identity.cluster_id.text()}};
}

Result<SqlRows> archive_applied(LocalNode& node, const CommandCall& call) {
  if (node.archiver() == nullptr) return SqlRows{};
  DQLITE_TRY_VALUE(const raft::Index index, node.archiver()->archive_now(call.is_cancelled));
  return one_value(archive::position_text(node.consensus().status().identity.cluster_id, index));
}

}  // namespace

const AdminCommand kArchiveLocationCommand = {"archive", locate_archive};
const AdminCommand kArchiveNowCommand = {"dqlite_archive_now", archive_applied};

}  // namespace dqlite::extension
