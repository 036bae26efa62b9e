#include "extension/sql/read_only_table.h"

#include "vfs/sqlite/error_codes.h"

namespace dqlite::extension {

int ReadOnlyTable::fail(int code, const std::string& sentence) {
  vfs::report_error(handle, code, sentence);
  sqlite3_free(zErrMsg);
  zErrMsg = sqlite3_mprintf("%s", sentence.c_str());
  return code;
}

}  // namespace dqlite::extension
