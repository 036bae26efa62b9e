#include "extension/server/admin/export_commands.h"

#include "extension/client/log_position.h"
#include "extension/server/admin/admin_command.h"

namespace dqlite::extension {
namespace {

Result<admin::Export> begin_node_export(LocalNode& node, const CommandCall& call) {
  vfs::Replication& replication = node.storage().replication();
  // As any read after a start, this waits until the node shows what it had acknowledged before.
  (void)replication.leadership().wait_timed_out(std::chrono::milliseconds(call.timeout_ms));
  DQLITE_TRY(replication.has_state());
  DQLITE_TRY_VALUE(const vfs::ExportListing listing,
                   node.storage().exports().begin(call.deadline(), call.is_cancelled));
  return admin::Export{position_text(node.consensus().status().identity.cluster_id, listing.index), listing};
}

Result<std::string> read_node_export(LocalNode& node, const CommandCall&, uint64_t id, uint64_t database,
                                     uint32_t first_page) {
  DQLITE_TRY_VALUE(const Bytes pages, node.storage().exports().read(id, database, first_page));
  return std::string(as_text(pages));
}

Status end_node_export(LocalNode& node, const CommandCall&, uint64_t id) {
  node.storage().exports().end(id);
  return Status::ok();
}

const auto kBeginExportHandler = AdminHandler::of<admin::kBeginExport, begin_node_export>();
const auto kReadExportHandler = AdminHandler::of<admin::kReadExport, read_node_export>();
const auto kEndExportHandler = AdminHandler::of<admin::kEndExport, end_node_export>();

}  // namespace

}  // namespace dqlite::extension
