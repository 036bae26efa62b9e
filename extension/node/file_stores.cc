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

}  // namespace dqlite::extension
