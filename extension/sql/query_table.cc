#include "extension/sql/query_table.h"

#include <array>
#include <optional>
#include <utility>

#include "codec/base/text/json.h"
#include "extension/server/gateway/client_rights.h"
#include "extension/sql/leader_database.h"
#include "extension/sql/read_only_table.h"
#include "extension/sql/recent_leader.h"

namespace dqlite::extension {
namespace {

using codec::Value;
using codec::ValueType;

// Columns, in this order: the row as JSON, the arguments of the function, the values.
constexpr int kRowColumn = 0;
constexpr int kAddressColumn = 1;
constexpr int kSqlColumn = 2;
constexpr int kMostArguments = 32;
constexpr int kFirstValue = kSqlColumn + 1 + kMostArguments;
constexpr int kMostValues = 64;

struct QueryTable : ReadOnlyTable {
  QueryTable(sqlite3* connection, void*) : ReadOnlyTable(connection) {}

  int declare() const {
    std::string declaration = "CREATE TABLE dqlite_query(row TEXT, address HIDDEN, sql HIDDEN";
    for (int i = 1; i <= kMostArguments; i++) declaration += ", argument" + std::to_string(i) + " HIDDEN";
    for (int i = 1; i <= kMostValues; i++) declaration += ", c" + std::to_string(i) + " HIDDEN";
    return declare_direct_only((declaration + ")").c_str());
  }

  int best_index(sqlite3_index_info* info);

  RecentLeader recent_leader;
};

// Arguments arrive as conditions on hidden columns. They count up to the first column that has none.
int QueryTable::best_index(sqlite3_index_info* info) {
  std::array<int, kFirstValue> condition_of{};  // by column: the number of its condition, from 1
  for (int i = 0; i < info->nConstraint; i++) {
    const auto& constraint = info->aConstraint[i];
    const bool is_argument = constraint.iColumn >= kAddressColumn && constraint.iColumn < kFirstValue;
    if (!is_argument || constraint.op != SQLITE_INDEX_CONSTRAINT_EQ) continue;
    if (constraint.usable == 0) return SQLITE_CONSTRAINT;  // the argument is from a table that is read later
    condition_of[static_cast<size_t>(constraint.iColumn)] = i + 1;
  }
  int count = 0;
  for (int column = kAddressColumn; column < kFirstValue; column++) {
    const int condition = condition_of[static_cast<size_t>(column)];
    if (condition == 0) break;
    info->aConstraintUsage[condition - 1].argvIndex = ++count;
    info->aConstraintUsage[condition - 1].omit = 1;
  }
  if (count < kSqlColumn) {
    return fail(SQLITE_ERROR,
                "invalid arguments to dqlite_query(): expected an address (or NULL) and an SQL statement, "
                "as in dqlite_query(NULL, 'SELECT * FROM t')");
  }
  info->estimatedCost = 1e12;  // high, so that SQLite calls this once and not for each row of another table
  return SQLITE_OK;
}

// A blob becomes hexadecimal digits, since JSON has no bytes.
void append_value(std::string& json, const Value& value) {
  switch (value.type) {
    case ValueType::kInteger:
    case ValueType::kUnixTime:
    case ValueType::kBoolean:
      json += std::to_string(value.integer);
      return;
    case ValueType::kFloat:
      json += base::json_real(value.real);
      return;
    case ValueType::kText:
    case ValueType::kIso8601:
      json += base::json_string(value.text());
      return;
    case ValueType::kBlob:
      json += '"';
      for (const uint8_t byte : value.bytes) json += formatted("{:02X}", byte);
      json += '"';
      return;
    case ValueType::kNull:
      json += "null";
  }
}

std::string json_of(const std::vector<std::string_view>& names, const std::vector<Value>& row) {
  std::string json = "{";
  for (size_t i = 0; i < row.size(); i++) {
    if (i > 0) json += ',';
    json += base::json_string(names[i]);
    json += ':';
    append_value(json, row[i]);
  }
  return json + "}";
}

struct QueryCursor : sqlite3_vtab_cursor {
  int filter(int count, sqlite3_value** values);
  int next();
  [[nodiscard]] bool is_at_end() const { return position >= rows.rows.size(); }
  int column(sqlite3_context* context, int number) const;
  [[nodiscard]] sqlite3_int64 row_id() const { return rows_read + 1; }

  // Takes the next message of the leader's answer, or the failure to get one.
  int take_rows(const std::optional<RemoteFailure>& failure, ByteView message);

  std::unique_ptr<LeaderDatabase> leader;
  codec::ClientRows rows;  // those of the newest message
  size_t position = 0;
  sqlite3_int64 rows_read = 0;  // rows read so far, in all messages
};

int QueryCursor::take_rows(const std::optional<RemoteFailure>& failure, ByteView message) {
  auto& table = *static_cast<QueryTable*>(pVtab);
  if (failure) return table.fail(failure->code, failure->message);
  Result<codec::ClientRows> decoded = codec::decode_rows(message);
  if (!decoded) return table.fail(SQLITE_ERROR, decoded.status().message());
  rows = std::move(*decoded);
  position = 0;
  if (!rows.is_last) return SQLITE_OK;
  const std::optional<RemoteFailure> unfinished = leader->finish();
  return unfinished ? table.fail(unfinished->code, unfinished->message) : SQLITE_OK;
}

int QueryCursor::filter(int count, sqlite3_value** values) {
  auto& table = *static_cast<QueryTable*>(pVtab);
  if (is_client_connection(table.handle)) return table.fail(SQLITE_AUTH, "not authorized");
  std::optional<std::string> location;
  if (sqlite3_value_type(values[0]) != SQLITE_NULL) {
    location = reinterpret_cast<const char*>(sqlite3_value_text(values[0]));
  }
  const unsigned char* sql = sqlite3_value_text(values[1]);
  if (sql == nullptr)
    return table.fail(SQLITE_ERROR, "invalid argument to dqlite_query(): the SQL statement is NULL");
  codec::ClientRequest request{.type = codec::RequestType::kQuerySql, .schema = 1};
  request.text = reinterpret_cast<const char*>(sql);
  Result<std::vector<Value>> parameters = statement_parameters(count, values, 2);
  if (!parameters) return table.fail(SQLITE_ERROR, parameters.status().message());
  request.parameters = std::move(*parameters);
  leader = std::make_unique<LeaderDatabase>(table.handle);
  leader->share_recent_leader(table.recent_leader);
  rows_read = 0;
  ByteView answer;
  const auto failure = leader->run(location, request, codec::ResponseType::kRows, answer);
  const int rc = take_rows(failure, answer);
  if (rc == SQLITE_OK && !rows.is_last) leader->wait_until_seen();  // LIMIT may end the reading early
  return rc;
}

int QueryCursor::next() {
  rows_read++;
  if (++position < rows.rows.size() || rows.is_last) return SQLITE_OK;
  ByteView answer;
  const auto failure = leader->next(codec::ResponseType::kRows, answer);
  return take_rows(failure, answer);
}

int QueryCursor::column(sqlite3_context* context, int number) const {
  const std::vector<Value>& row = rows.rows[position];
  if (number == kRowColumn) {
    const std::string json = json_of(rows.names, row);
    sqlite3_result_text64(context, json.data(), json.size(), SQLITE_TRANSIENT, SQLITE_UTF8);
  } else if (number >= kFirstValue && static_cast<size_t>(number - kFirstValue) < row.size()) {
    set_result(context, row[static_cast<size_t>(number - kFirstValue)]);
  }
  return SQLITE_OK;
}

}  // namespace

int register_query_table(sqlite3* handle) {
  return ReadOnlyModule<QueryTable, QueryCursor>::register_as(handle, "dqlite_query");
}

}  // namespace dqlite::extension
