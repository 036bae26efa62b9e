#include "extension/node/file_stores.h"

#include "codec/file_store.h"
#include "vfs/database/state_reader.h"

namespace dqlite::extension {

bool belongs_to_application(vfs::Database& database) {
  vfs::StateReader reader(database);
  Bytes page(reader.state().page_size);
  return reader.state().page_count != 0 && reader.read(1, page).is_ok() &&
         !codec::has_file_store_header(page);
}

// A launcher commits the first page of a store before the tables and the header's mark.
Status check_client_access(vfs::DatabaseDirectory& databases, const std::string& name) {
  if (!codec::is_file_store(name)) return Status::ok();

  const vfs::SharedDatabase database = databases.find_name(name);
  const bool has_tables = database != nullptr && database->committed().mark.page_count > 1;
  if (has_tables && belongs_to_application(*database)) return Status::ok();
  return {Code::kRefused, "permission denied: a client key cannot use " + name +
                              ", which is reserved for the files of --files; use the cluster key"};
}

}  // namespace dqlite::extension
