// Carries out the requests of a client to its database: compiles, runs and prepares statements, and
// sends their results.
#include <algorithm>
#include <functional>
#include <memory>
#include <optional>

#include "codec/client_response.h"
#include "extension/server/gateway/client_database.h"
#include "extension/server/gateway/client_socket.h"
#include "extension/server/gateway/column_type.h"
#include "extension/server/gateway/sql_text.h"
#include "vfs/sqlite/sqlite_handle.h"

namespace dqlite::extension {
namespace {

using codec::ClientFailure;
using codec::ClientRequest;
using codec::Value;
using codec::ValueType;

constexpr size_t kMostStatements = 10000;

struct Finalizer {
  void operator()(sqlite3_stmt* statement) const { sqlite3_finalize(statement); }
};
using OwnStatement = std::unique_ptr<sqlite3_stmt, Finalizer>;

int bind_value(sqlite3_stmt* statement, int index, const Value& value) {
  const char* text = value.text().data();
  switch (value.type) {
    case ValueType::kInteger:
    case ValueType::kUnixTime:
    case ValueType::kBoolean:
      return sqlite3_bind_int64(statement, index, value.integer);
    case ValueType::kFloat:
      return sqlite3_bind_double(statement, index, value.real);
    case ValueType::kText:
    case ValueType::kIso8601:
      return sqlite3_bind_text64(statement, index, text, value.bytes.size(), SQLITE_STATIC, SQLITE_UTF8);
    case ValueType::kBlob:
      // A null pointer would make it NULL instead of an empty blob.
      return sqlite3_bind_blob64(statement, index, text == nullptr ? "" : text, value.bytes.size(),
                                 SQLITE_STATIC);
    case ValueType::kNull:
      break;
  }
  return sqlite3_bind_null(statement, index);
}

// One run of a statement. Parameters point into the request, so they are cleared at the end of the run.
class Run {
 public:
  explicit Run(sqlite3_stmt* statement) : statement_(statement) {}
  ~Run() {
    if (statement_ == nullptr) return;
    sqlite3_reset(statement_);
    sqlite3_clear_bindings(statement_);
  }
  Run(const Run&) = delete;
  Run& operator=(const Run&) = delete;

 private:
  sqlite3_stmt* statement_;
};

// Returns true for a PRAGMA that sets something. PRAGMA journal_mode=WAL answers with a row, which programs
// do not expect and must not see as an error.
bool sets_something(const char* sql) {
  return vfs::first_word(sql) == "PRAGMA" && std::string_view(sql).find('=') != std::string_view::npos;
}

// Sends the rows of a statement to a client, in messages of about 32 KB.
//
// A message is made when the client has taken the one before. So a result of any length needs little memory,
// and a client that does not read delays only its own statement. Used on the client's thread.
//
// Rows of a statement that writes (RETURNING) are held back until it has ended, up to 64 MB: its commit may
// fail, and a client that reads only the first row would not learn of it.
class ResultStream {
 public:
  // `statement` must have been stepped once: before that SQLite does not notice that its tables have changed
  // since it was prepared. A null statement, and one without columns, has an empty result.
  ResultStream(sqlite3_stmt* statement, ClientSocket& socket);

  // Sends all rows. `first_step` is what the first step returned, SQLITE_ROW or SQLITE_DONE. Returns
  // SQLITE_DONE if everything was sent, and SQLITE_INTERRUPT if the client wants no more or is gone.
  // Any other value is an error of the statement; the unfinished message is not sent, so that a
  // FAILURE may follow.
  int run(int first_step, const std::function<int()>& step);

 private:
  void read_row();
  bool flush();

  sqlite3_stmt* statement_;
  ClientSocket& socket_;
  std::vector<std::string> names_;
  std::vector<ColumnKind> kinds_;
  std::vector<codec::Value> row_;
  std::vector<Bytes> unsent_;
};

constexpr size_t kMessageSize = 32 << 10;
constexpr size_t kMostHeldBack = 64 << 20;

ResultStream::ResultStream(sqlite3_stmt* statement, ClientSocket& socket)
    : statement_(statement), socket_(socket) {
  const int count = sqlite3_column_count(statement);
  for (int column = 0; column < count; column++) {
    const char* name = sqlite3_column_name(statement, column);
    names_.emplace_back(name == nullptr ? "" : name);
    kinds_.push_back(kind_of_declaration(sqlite3_column_decltype(statement, column)));
  }
  row_.resize(kinds_.size());
  // Clients never stop reading a result without columns.
  if (names_.empty()) names_.emplace_back("");
}

void ResultStream::read_row() {
  for (size_t i = 0; i < row_.size(); i++) {
    row_[i] = column_value(statement_, static_cast<int>(i), kinds_[i]);
  }
}

bool ResultStream::flush() {
  for (const Bytes& message : unsent_) {
    if (!socket_.send(message)) return false;
  }
  unsent_.clear();
  return true;
}

// Only the last message may have no row: clients read one from each of the others without checking.
int ResultStream::run(int first_step, const std::function<int()>& step) {
  int rc = first_step;
  bool is_last = false;
  const bool writes = sqlite3_stmt_readonly(statement_) == 0;
  size_t total_bytes = 0;
  while (!is_last) {
    Bytes& message = unsent_.emplace_back();
    codec::RowsWriter rows(message, names_);
    while (rc == SQLITE_ROW && (rows.row_count() == 0 || message.size() < kMessageSize)) {
      read_row();
      rows.add(row_);
      rc = step();
    }
    if (rc != SQLITE_ROW && rc != SQLITE_DONE) return rc;
    is_last = rc == SQLITE_DONE;
    rows.finish(is_last);
    total_bytes += message.size();
    if (writes && !is_last && total_bytes < kMostHeldBack) continue;
    if (!flush()) return SQLITE_INTERRUPT;
    if (!is_last && socket_.poll_interest() != ClientSocket::Interest::kAnswer) return SQLITE_INTERRUPT;
  }
  return SQLITE_DONE;
}

}  // namespace

Failure ClientDatabase::compile(std::string_view sql, unsigned flags, sqlite3_stmt** statement,
                                std::string_view& tail) {
  const SchemaPragmaScope scope(handle_, rights_, sql);
  const char* end = nullptr;
  // The size includes the NUL after the text, or SQLite would copy it.
  const int size = static_cast<int>(sql.size()) + 1;
  const int rc = sqlite3_prepare_v3(handle_, sql.data(), size, flags, statement, &end);
  if (rc != SQLITE_OK) return failure_of(handle_);
  tail = sql.substr(static_cast<size_t>(end - sql.data()));
  return {};
}

Failure ClientDatabase::prepare(const ClientRequest& request) {
  if (Failure failure = check(request)) return failure;
  if (statements_.size() >= kMostStatements) {
    return ClientFailure{SQLITE_ERROR, "too many prepared statements: the limit is " +
                                           std::to_string(kMostStatements) +
                                           " per connection; finalize some of them"};
  }
  sqlite3_stmt* compiled = nullptr;
  std::string_view tail;
  if (Failure failure = compile(request.text, SQLITE_PREPARE_PERSISTENT, &compiled, tail)) return failure;
  OwnStatement statement(compiled);
  if (statement == nullptr) return ClientFailure{SQLITE_ERROR, "empty statement"};
  if (request.schema == 0 && !is_blank(tail)) return ClientFailure{SQLITE_ERROR, kStatementTail};
  while (statements_.contains(next_statement_)) next_statement_++;
  const uint32_t id = next_statement_++;
  const auto parameters = static_cast<uint64_t>(sqlite3_bind_parameter_count(compiled));
  std::optional<uint64_t> tail_offset;
  if (request.schema != 0) tail_offset = request.text.size() - tail.size();
  statements_.emplace(id, statement.release());
  socket_.send(codec::encode_statement(id, parameters, tail_offset));
  return {};
}

Failure ClientDatabase::find(const ClientRequest& request, sqlite3_stmt** statement) {
  const auto found = statements_.find(request.statement);
  if (found == statements_.end()) return ClientFailure{kNotFoundFailure, "no statement with the given id"};
  *statement = found->second;
  return {};
}

Failure ClientDatabase::finalize(const ClientRequest& request) {
  sqlite3_stmt* statement = nullptr;
  if (Failure failure = find(request, &statement)) return failure;
  statements_.erase(request.statement);
  sqlite3_finalize(statement);
  socket_.send(codec::encode_empty());
  return {};
}

// Parameters that are missing are NULL.
Failure ClientDatabase::bind(sqlite3_stmt* statement, Parameters parameters) {
  const auto taken = static_cast<size_t>(sqlite3_bind_parameter_count(statement));
  if (parameters.size() > taken) {
    return ClientFailure{SQLITE_RANGE, "too many parameters: " + std::to_string(parameters.size()) +
                                           " were given, but the statement takes " + std::to_string(taken)};
  }
  for (size_t i = 0; i < parameters.size(); i++) {
    if (bind_value(statement, static_cast<int>(i) + 1, parameters[i]) != SQLITE_OK)
      return failure_of(handle_);
  }
  return {};
}

Failure ClientDatabase::run(sqlite3_stmt* statement, Parameters parameters) {
  Run running(statement);
  if (Failure failure = bind(statement, parameters)) return failure;
  int rc = first_step(statement);
  if (rc == SQLITE_ROW && sqlite3_stmt_readonly(statement) != 0 && !sets_something(sqlite3_sql(statement))) {
    return ClientFailure{SQLITE_ERROR, "rows yielded when none expected for EXEC request"};
  }
  while (rc == SQLITE_ROW) rc = step(statement);
  if (rc != SQLITE_DONE) return reason();
  has_effect_ = has_effect_ || is_committing_;
  return {};
}

Failure ClientDatabase::send_result(int64_t changes_before) {
  codec::ClientResult result;
  result.last_row_id = sqlite3_last_insert_rowid(handle_);
  if (sqlite3_total_changes(handle_) != changes_before) {
    result.changes = static_cast<uint64_t>(sqlite3_changes(handle_));
  }
  socket_.send(codec::encode_result(result));
  return {};
}

Failure ClientDatabase::exec(const ClientRequest& request) {
  sqlite3_stmt* statement = nullptr;
  if (Failure failure = check(request)) return failure;
  if (Failure failure = find(request, &statement)) return failure;
  if (Failure failure = transaction_.begin_request(handle_, sqlite3_sql(statement))) return failure;
  const int changes_before = sqlite3_total_changes(handle_);
  if (Failure failure = run(statement, request.parameters)) return failure;
  return send_result(changes_before);
}

// Each statement takes as many of the parameters as it has placeholders for.
Failure ClientDatabase::exec_sql(const ClientRequest& request) {
  if (Failure failure = check(request)) return failure;
  if (Failure failure = transaction_.begin_request(handle_, request.text.data())) return failure;
  Parameters left = request.parameters;
  std::string_view tail = request.text;
  int changes_before = sqlite3_total_changes(handle_);
  while (!tail.empty()) {
    if (service_.is_over()) return not_leader();
    sqlite3_stmt* compiled = nullptr;
    if (Failure failure = compile(tail, 0, &compiled, tail)) return failure;
    const OwnStatement statement(compiled);
    if (statement == nullptr) continue;
    changes_before = sqlite3_total_changes(handle_);
    const auto taken = static_cast<size_t>(sqlite3_bind_parameter_count(compiled));
    const size_t count = is_blank(tail) ? left.size() : std::min(left.size(), taken);
    if (Failure failure = run(compiled, left.first(count))) return failure;
    left = left.subspan(count);
  }
  return send_result(changes_before);
}

Failure ClientDatabase::send_rows(sqlite3_stmt* statement, Parameters parameters) {
  Run running(statement);
  if (Failure failure = bind(statement, parameters)) return failure;
  int rc = first_step(statement);
  if (rc != SQLITE_ROW && rc != SQLITE_DONE) return reason();
  returns_rows_ = rc == SQLITE_ROW && sqlite3_stmt_readonly(statement) == 0;
  rc = ResultStream(statement, socket_).run(rc, [this, statement] { return step(statement); });
  if (rc == SQLITE_DONE) return {};
  if (rc != SQLITE_INTERRUPT) return reason();
  if (returns_rows_) end_changes(statement);
  return service_.is_over() ? not_leader() : ClientFailure{SQLITE_INTERRUPT, "interrupted"};
}

// A statement with RETURNING has made its changes before its first row, and its reset commits them. A client
// that interrupts the rows takes the changes for done. So if the commit fails, the connection ends with that
// failure, and the interrupt gets no answer.
void ClientDatabase::end_changes(sqlite3_stmt* statement) {
  if (sqlite3_reset(statement) != SQLITE_OK) {
    socket_.send(codec::encode_failure(for_client(reason())));
    socket_.give_up();
  }
  has_effect_ = sqlite3_get_autocommit(handle_) != 0;
}

Failure ClientDatabase::query(const ClientRequest& request) {
  sqlite3_stmt* statement = nullptr;
  if (Failure failure = check(request)) return failure;
  if (Failure failure = find(request, &statement)) return failure;
  if (Failure failure = transaction_.begin_request(handle_, sqlite3_sql(statement))) return failure;
  return send_rows(statement, request.parameters);
}

Failure ClientDatabase::query_sql(const ClientRequest& request) {
  if (Failure failure = check(request)) return failure;
  if (Failure failure = transaction_.begin_request(handle_, request.text.data())) return failure;
  sqlite3_stmt* compiled = nullptr;
  std::string_view tail = request.text;
  while (compiled == nullptr && !tail.empty()) {
    if (Failure failure = compile(tail, 0, &compiled, tail)) return failure;
  }
  const OwnStatement statement(compiled);
  if (!is_blank(tail)) return ClientFailure{SQLITE_ERROR, kStatementTail};
  return send_rows(compiled, request.parameters);
}

}  // namespace dqlite::extension
