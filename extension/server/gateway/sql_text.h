// Finds out from SQL text alone what it may do, for statements that another node compiles, or that must not be
// compiled yet, because many pragmas take effect when they are compiled. If the text does not tell, the answer is
// "may".
#pragma once

#include <string>
#include <string_view>

namespace dqlite::extension {

// Returns true if the text has only spaces, comments and semicolons.
bool is_blank(std::string_view sql);
// Returns the first statement, with its semicolon if it has one.
std::string_view first_statement(std::string_view sql);
// Returns false only if the text certainly changes nothing, and may run twice.
bool may_write(const std::string& sql);
bool has_several_statements(const std::string& sql);
// Returns false only if a transaction that the text begins has certainly ended when all of the text has run.
bool may_leave_transaction(const std::string& sql);

}  // namespace dqlite::extension
