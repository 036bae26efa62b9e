#include "extension/sql/read_only_table.h"

#include "vfs/sqlite/error_codes.h"

namespace dqlite::extension {

int ReadOnlyTable::fail(int code, const std::string& message) {
  vfs::report_error(handle, code, message);
  sqlite3_free(zErrMsg);
  zErrMsg = sqlite3_mprintf("%s", message.c_str());
  return code;
}

}  // namespace dqlite::extension
