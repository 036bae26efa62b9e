#include "extension/server/admin/export_commands.h"

#include "codec/fields.h"
#include "extension/client/log_position.h"

namespace dqlite::extension {
namespace {

uint64_t export_argument(const CommandCall& call, size_t column) {
  const auto* number = value_at<int64_t>(call.arguments, column);
  return number == nullptr ? 0 : static_cast<uint64_t>(*number);
}

Result<SqlRows> begin_node_export(LocalNode& node, const CommandCall& call) {
  vfs::Replication& replication = node.storage().replication();
  // As any read after a start, this waits until the node shows what it had acknowledged before.
  (void)replication.leadership().wait_timed_out(std::chrono::milliseconds(call.timeout_ms));
  DQLITE_TRY(replication.has_state());
  DQLITE_TRY_VALUE(const vfs::ExportListing listing,
                   node.storage().exports().begin(call.deadline(), call.is_cancelled));
  return SqlRows{SqlRow{position_text(node.consensus().status().identity.cluster_id, listing.index),
                        std::string(as_text(write_fields(listing)))}};
}

Result<SqlRows> read_node_export(LocalNode& node, const CommandCall& call) {
  DQLITE_TRY_VALUE(const Bytes pages,
                   node.storage().exports().read(export_argument(call, 0), export_argument(call, 1),
                                                 static_cast<uint32_t>(export_argument(call, 2))));
  return one_value(std::string(as_text(pages)));
}

Result<SqlRows> end_node_export(LocalNode& node, const CommandCall& call) {
  node.storage().exports().end(export_argument(call, 0));
  return SqlRows{};
}

}  // namespace

const AdminCommand kBeginExportCommand = {"dqlite_backup_all", begin_node_export};
const AdminCommand kReadExportCommand = {"read_export", read_node_export};
const AdminCommand kEndExportCommand = {"end_export", end_node_export};

}  // namespace dqlite::extension
