// The table dqlite_verify: every member reads its copies of all databases and reports what it found, in one
// row for each member and database. docs/reference.md describes it.
#pragma once

#include "extension/sql/row_table.h"

namespace dqlite::extension {

extern const AdminCommand kVerifyCommand;
extern const RowTable kVerifyTable;

}  // namespace dqlite::extension
