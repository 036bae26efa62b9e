#include "extension/gateway/result_stream.h"

#include "codec/client_response.h"

namespace dqlite::extension {
namespace {

constexpr size_t kMessageSize = 32 << 10;
constexpr size_t kMostHeldBack = 64 << 20;

}  // namespace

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
int ResultStream::run(int first_step) {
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
      rc = sqlite3_step(statement_);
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

}  // namespace dqlite::extension
