#include "extension/programs/common/library_call.h"

#include "codec/base/text/conversions.h"
#include "codec/base/text/lists.h"
#include "codec/base/text/quoting.h"

namespace dqlite::launcher {
namespace {

// No command takes a real number.
std::string literal_of(const admin::SqlValue& value) {
  if (const auto* integer = std::get_if<int64_t>(&value)) return std::to_string(*integer);
  const auto* text = std::get_if<std::string>(&value);
  if (text == nullptr) return "NULL";

  // NUL would end the statement.
  return text->contains('\0') ? "x'" + base::hex_of_bytes(as_bytes(*text)) + "'" : base::sql_literal(*text);
}

}  // namespace

std::string call_sql(const admin::EncodedRequest& request) {
  return formatted("SELECT {}({})", request.command.name, base::join(request.arguments, ", ", literal_of));
}

Result<admin::SqlRows> run_call(SqliteClient& connection, const admin::EncodedRequest& request) {
  admin::SqlRows answer;
  const auto take = [&answer](const SqlRow& row) {
    if (row.type(0) == SQLITE_INTEGER) {
      answer = extension::one_value(row.number(0));
    } else if (row.type(0) != SQLITE_NULL) {
      answer = extension::one_value(row.text(0));
    }
    return Status::ok();
  };

  const std::string sql = call_sql(request);
  const char* statement = sql.c_str();
  DQLITE_TRY(connection.run_first(statement, {}, take));
  return answer;
}

}  // namespace dqlite::launcher
