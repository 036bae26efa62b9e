// Reads the table sqlite_schema from pages (section 2.6 of SQLite's file format). One thread.
#pragma once

#include <map>
#include <string>
#include <utility>

#include "extension/archive/history/btree.h"

namespace dqlite::extension::archive {

struct SchemaObject {
  int64_t rowid = 0;
  uint32_t root = 0;  // 0 unless it is a table that is not virtual
  uint64_t sql_hash = 0;
};

// By name and type, in UTF-8. A trigger may have the name of a table.
using Schema = std::map<std::pair<std::string, std::string>, SchemaObject>;

// Visits the pages of sqlite_schema. kCorrupt: one of its rows is malformed.
Result<Schema> read_schema(TreeReader& reader);

}  // namespace dqlite::extension::archive
