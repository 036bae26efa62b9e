#include "vfs/sqlite/joining_schema.h"

#include <algorithm>
#include <string>

#include "codec/page.h"
#include "vfs/access/start_wait.h"
#include "vfs/sqlite/error_codes.h"

namespace dqlite::vfs {
namespace {

// The lowest schema version that is shown here. SQLite counts real ones from 1, and must not take the
// cluster's schema for one that it has read here.
constexpr uint32_t kFirstCookie = 0xf0000000;

// True if a statement needs the data. Those that write are refused when they ask for WRITE, and dqlite's own
// tables need no data. VACUUM counts since VACUUM INTO makes a copy.
bool reads_databases(const char* sql) {
  const std::string word = first_word(sql);
  const bool reads =
      word == "SELECT" || word == "WITH" || word == "VALUES" || word == "PRAGMA" || word == "VACUUM";
  return reads && sqlite3_strlike("%dqlite\\_%", sql, '\\') != 0;
}

// True if a running statement would be refused, either now or when it asks for WRITE.
bool uses_databases(sqlite3_stmt* statement) {
  return reads_databases(sqlite3_sql(statement)) || sqlite3_stmt_readonly(statement) == 0;
}

}  // namespace

// Returns true if the node has its data, and otherwise hides the database. A connection that waits has read nothing, so
// a drop that the node replays meanwhile moves it to the next database of its name.
bool JoiningSchema::check_state() {
  Status there = access_.state->has_state();
  while (awaits_state_ && access_.write->is_dropped() && reopen_()) there = access_.state->has_state();
  awaits_state_ = there.code() == Code::kBusy;
  view_.hide(!there);
  if (there) show_schema(0);
  return there.is_ok();
}

int JoiningSchema::lock_read() {
  if (check_state()) return SQLITE_OK;

  sqlite3_stmt* statement = next_running(handle_.get());
  const bool needs_data = statement != nullptr ? uses_databases(statement) : seen_ == Seen::kChanged;
  if (needs_data && start_wait != nullptr) {
    start_wait->before_read(access_, [this] { return !check_state() && !handle_.is_interrupted(); });
    if (check_state()) return SQLITE_OK;
  }

  if (statement != nullptr) {
    const char* sql = sqlite3_sql(statement);
    // A running statement was prepared after all, so SQLite has accepted the schema that it was shown. ATTACH
    // reads the schema itself.
    if (seen_ == Seen::kChanged || first_word(sql) == "ATTACH") seen_ = Seen::kRead;
    return reads_databases(sql) && !await_state() ? refuse() : SQLITE_OK;
  }
  switch (seen_) {
    case Seen::kUnread:
      seen_ = Seen::kRead;
      return SQLITE_OK;
    case Seen::kRead:
      show_schema(std::max(cookie_ + 1, kFirstCookie));
      seen_ = Seen::kChanged;
      return SQLITE_OK;
    case Seen::kChanged:
      break;
  }
  if (await_state()) return SQLITE_OK;

  // SQLite has forgotten the schemas that changed, and reads them again for the next statement.
  for (JoiningSchema* sibling : schemas_of_(handle_.get())) sibling->seen_ = Seen::kUnread;
  return refuse();
}

// Waits for the data in the busy handler. Returns false if that gives up, so that a refusal is final.
bool JoiningSchema::await_state() {
  while (handle_.wait_in_busy_handler()) {
    if (check_state()) return true;
  }
  return false;
}

int JoiningSchema::refuse() {
  if (handle_.is_interrupted()) return handle_.fail_interrupted();

  const Status there = access_.state->has_state();
  return handle_.fail(codec::kNoQuorum, there
                                            ? "this node has only just received its data; retry the statement"
                                            : there.message());
}

// Shows SQLite a schema version, or with 0 the database as it is. SQLite reads page 1 again only if the
// header changes.
void JoiningSchema::show_schema(uint32_t cookie) {
  if (cookie_ == cookie) return;
  cookie_ = cookie;
  view_.invalidate();
}

int JoiningSchema::read_placeholder(std::span<uint8_t> out, sqlite3_int64 offset) {
  if (offset == 0 && codec::is_page_size(out.size())) {
    codec::make_empty_page1(out, cookie_);
    return SQLITE_OK;
  }
  seen_ = Seen::kRead;  // this was a copy, and no check of the schema after all
  return refuse();
}

// If a statement runs, SQLite did not ask whether the schema has changed. It had forgotten the schema, and has read it
// with a statement of its own (sqlite3InitOne).
void JoiningSchema::unlock_read() {
  if (seen_ == Seen::kChanged && next_running(handle_.get()) != nullptr) seen_ = Seen::kRead;
}

}  // namespace dqlite::vfs
