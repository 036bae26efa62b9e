#include "extension/sql/script_table.h"

#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "extension/server/gateway/client_rights.h"
#include "extension/server/gateway/sql_text.h"
#include "extension/sql/leader_database.h"
#include "extension/sql/progress_function.h"
#include "extension/sql/read_only_table.h"
#include "extension/sql/script_foreign_keys.h"
#include "extension/sql/shell_connection.h"

namespace dqlite::extension {
namespace {

struct ScriptTable : ReadOnlyTable {
  static constexpr int kFirstArgument = 3;
  static constexpr int kArguments = 3;

  ScriptTable(sqlite3* connection, void*) : ReadOnlyTable(connection) {}

  int declare() const {
    return declare_direct_only(
        "CREATE TABLE x(number, name, value, address HIDDEN, sql HIDDEN, timeout_ms HIDDEN)");
  }

  static int best_index(sqlite3_index_info* info) {
    if (info->nConstraint != kArguments) return SQLITE_CONSTRAINT;
    for (int i = 0; i < kArguments; i++) {
      const auto& constraint = info->aConstraint[i];
      if (constraint.usable == 0 || constraint.iColumn < kFirstArgument) return SQLITE_CONSTRAINT;
      info->aConstraintUsage[i] = {.argvIndex = constraint.iColumn - kFirstArgument + 1, .omit = 1};
    }
    return SQLITE_OK;
  }
};

// The base of both cursors. It has a row for each value in a message of the leader.
class ValueCursor : public sqlite3_vtab_cursor {
 public:
  [[nodiscard]] static sqlite3_int64 row_id() { return 0; }

  int column(sqlite3_context* context, int number) const {
    if (is_after_values()) return SQLITE_OK;
    if (number == 0) sqlite3_result_int64(context, static_cast<sqlite3_int64>(column_));
    if (number == 1) set_result(context, codec::text_value(rows_.names[column_]));
    if (number == 2) set_result(context, rows_.rows[row_][column_]);
    return SQLITE_OK;
  }

 protected:
  int start_with(ByteView message) {
    Result<codec::ClientRows> decoded = codec::decode_rows(message);
    if (!decoded) return static_cast<ScriptTable*>(pVtab)->fail(SQLITE_ERROR, decoded.status().message());
    rows_ = std::move(*decoded);
    row_ = column_ = 0;
    return SQLITE_OK;
  }

  // Returns false if the message has no further value.
  bool advance() {
    if (++column_ < rows_.rows[row_].size()) return true;
    column_ = 0;
    return ++row_ < rows_.rows.size();
  }

  [[nodiscard]] bool is_after_values() const { return row_ >= rows_.rows.size(); }

  codec::ClientRows rows_;  // those of the newest message
  size_t row_ = 0;
  size_t column_ = 0;
};

class ScriptCursor : public ValueCursor {
 public:
  int filter(int, sqlite3_value** values) {
    if (is_client_connection(table().handle)) return table().fail(SQLITE_AUTH, "not authorized");
    const auto* location = reinterpret_cast<const char*>(sqlite3_value_text(values[0]));
    const auto* script = reinterpret_cast<const char*>(sqlite3_value_text(values[1]));
    if (location == nullptr || script == nullptr) return SQLITE_MISUSE;
    location_ = location;
    script_ = script;
    rest_ = script_;
    leader_ = std::make_unique<LeaderDatabase>(table().handle,
                                               std::chrono::milliseconds(sqlite3_value_int64(values[2])));
    is_connected_ = false;
    foreign_keys_ =
        std::make_unique<ScriptForeignKeys>([this](const std::string& sql) { return query_flag(sql); });
    return run_statement();
  }

  int next() {
    if (is_after_values()) return run_statement();
    if (advance() || rows_.is_last) return SQLITE_OK;
    ByteView answer;
    const std::optional<RemoteFailure> failure = leader_->next(codec::ResponseType::kRows, answer);
    return take_rows(failure, answer);
  }

  [[nodiscard]] bool is_at_end() const { return is_at_end_; }

 private:
  ScriptTable& table() { return *static_cast<ScriptTable*>(pVtab); }

  int fail_statement(int code, const std::string& message) {
    return table().fail(code, message + base::statement_location(script_, offset_));
  }

  int run_statement() {
    offset_ = script_.size() - rest_.size();
    std::string statement;
    while (is_blank(statement) && !rest_.empty()) {
      statement = first_statement(rest_);
      rest_.remove_prefix(statement.size());
    }
    is_at_end_ = is_blank(statement);
    if (is_at_end_) {
      const std::optional<RemoteFailure> failure = is_connected_ ? leader_->finish() : std::nullopt;
      return failure ? table().fail(failure->code, failure->message) : SQLITE_OK;
    }

    if (const Status ready = foreign_keys_->before_statement(statement); !ready.is_ok())
      return fail_statement(failure_code_, ready.message());

    ByteView answer;
    const std::optional<RemoteFailure> failure = send(statement, answer);
    return take_rows(failure, answer);
  }

  std::optional<RemoteFailure> send(const std::string& statement, ByteView& answer) {
    const codec::ClientRequest request{.type = codec::RequestType::kQuerySql, .schema = 1, .text = statement};
    if (std::exchange(is_connected_, true))
      return leader_->run_more(request, codec::ResponseType::kRows, answer);
    return leader_->run(location_, request, codec::ResponseType::kRows, answer);
  }

  // See ScriptForeignKeys::Query.
  Result<bool> query_flag(const std::string& statement) {
    if (!is_connected_) {
      leader_->add_script_setting(statement);
      return false;
    }

    ByteView answer;
    if (const std::optional<RemoteFailure> failure = send(statement, answer)) {
      failure_code_ = failure->code;
      return Status(Code::kRefused, failure->message);
    }

    DQLITE_TRY_VALUE(const codec::ClientRows result, codec::decode_rows(answer));
    return !result.rows.empty() && !result.rows[0].empty() && result.rows[0][0].integer == 1;
  }

  int take_rows(const std::optional<RemoteFailure>& failure, ByteView message) {
    return failure ? fail_statement(failure->code, failure->message) : start_with(message);
  }

  std::string location_;
  std::string script_;
  std::string_view rest_;  // the statements that have not been sent
  size_t offset_ = 0;      // of the running statement in `script_`
  std::unique_ptr<LeaderDatabase> leader_;
  bool is_connected_ = false;
  int failure_code_ = SQLITE_ERROR;  // of the last failure of query_flag()
  std::unique_ptr<ScriptForeignKeys> foreign_keys_;
  bool is_at_end_ = true;
};

struct ShellTable : ScriptTable {
  using ScriptTable::ScriptTable;

  ShellConnection leader{[this] { return !report_progress(handle, 0, 0); }};
};

class ShellCursor : public ValueCursor {
 public:
  int filter(int, sqlite3_value** values) {
    if (is_client_connection(table().handle)) return table().fail(SQLITE_AUTH, "not authorized");
    const auto* action = reinterpret_cast<const char*>(sqlite3_value_text(values[0]));
    const auto* text = reinterpret_cast<const char*>(sqlite3_value_text(values[1]));
    if (action == nullptr || text == nullptr) return SQLITE_MISUSE;

    // The rest of an answer that was not read would be taken for the next one.
    if (table().leader.has_more_rows()) table().leader.close();

    const std::chrono::milliseconds timeout(sqlite3_value_int64(values[2]));
    const std::optional<RemoteFailure> failure = act(action, text, timeout);
    return failure ? table().fail(failure->code, failure->message) : take_message();
  }

  int next() { return advance() ? SQLITE_OK : take_message(); }

  // Only the last message may have no row.
  [[nodiscard]] bool is_at_end() const { return is_after_values(); }

 private:
  ShellTable& table() { return *static_cast<ShellTable*>(pVtab); }

  std::optional<RemoteFailure> act(std::string_view action, const std::string& text,
                                   std::chrono::milliseconds timeout) {
    ShellConnection& leader = table().leader;
    if (action == "connect") return leader.connect(table().handle, text, timeout);
    if (action == "query") return leader.query(text, timeout);
    if (action == "execute") return leader.execute(text);
    leader.close();
    return std::nullopt;
  }

  int take_message() {
    rows_ = {};
    if (!table().leader.has_more_rows()) return SQLITE_OK;
    if (const std::optional<RemoteFailure> failure = table().leader.receive(message_))
      return table().fail(failure->code, failure->message);

    return start_with(message_);
  }

  Bytes message_;  // `rows_` points into it
};

}  // namespace

int register_script_table(sqlite3* handle) {
  const int rc = ReadOnlyModule<ScriptTable, ScriptCursor>::register_as(handle, "dqlite_ctl_script");
  if (rc != SQLITE_OK) return rc;
  return ReadOnlyModule<ShellTable, ShellCursor>::register_as(handle, "dqlite_ctl_shell");
}

}  // namespace dqlite::extension
