#include "extension/admin/table_rows.h"

namespace dqlite::extension {
namespace {

SqlRow database_row(vfs::Database& database) {
  const vfs::DatabaseView view = database.committed();
  const Status served = database.availability();
  const Status placed = database.file_watcher().lasting_error();
  std::string state = "ok";
  std::string problem = database.long_wait(Clock::now());
  if (problem.empty()) problem = database.file_watcher().notice();
  if (!served || !placed) {
    state = served ? "degraded" : "unavailable";
    problem = served ? placed.message() : served.message();
  }
  return {database.name(), static_cast<int64_t>(uint64_t{view.mark.page_count} * view.page_size), state,
          text_or_null(problem)};
}

Result<SqlRows> list_databases(LocalNode& node, const CommandCall&) {
  SqlRows all;
  if (node.consensus().replays_history()) return all;
  for (const vfs::SharedDatabase& database : node.databases().databases()) {
    if (database->id() != 0 && !database->is_dropped()) all.push_back(database_row(*database));
  }
  return all;
}

}  // namespace

const AdminCommand kDatabasesCommand = {"dqlite_databases", list_databases};

}  // namespace dqlite::extension
