// What a connection sees while its node joins a cluster and has no data yet. An empty database would be a
// lie: statements would fail with "no such table".
//
// A statement that reads is refused with SQLITE_BUSY, so that SQLite's busy handler waits for the data. But
// SQLite calls no busy handler while it prepares a statement, and that fails first if the statement names a
// table. Then SQLite takes three looks at the schema, each with a read lock:
//
// - The first look reads the schema (prepare.c, sqlite3InitOne). It must succeed, since tables such as
//   dqlite_status need it, too. It finds no tables.
// - When a table is missing, SQLite looks whether the schema has changed (schemaIsValid). An error would
//   count as "no", so it is shown another schema version, also without tables.
// - For the new version SQLite prepares the statement once more. This look waits in the busy handler for the
//   data. If they do not come, it is refused.
//
// The new schema version is on page 1 of a database that claims to have more pages, and these cannot be read.
// So sqlite3_backup_step, which also takes a read lock without a statement, copies nothing.
#include <algorithm>
#include <span>
#include <string>

#include "codec/page.h"
#include "vfs/sqlite/connection.h"
#include "vfs/sqlite/connection_registry.h"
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

}  // namespace

bool Connection::awaits_state() const {
  return !access_.state->has_state();
}

// SQLite's first look at the schema finds a database without pages, so that PRAGMA page_size and auto_vacuum
// still count if this node founds a cluster after all. This call takes that look, before a backup does it and
// copies the empty database.
void Connection::opened(sqlite3* new_handle) {
  // SQLite calls xFetch only if `mmap_size` is not 0 (pager.c, pagerFixMaplimit); the size itself has no effect. The
  // empty statement clears the error of a SQLite without this PRAGMA, which would fail the open.
  if (sqlite3_exec(new_handle, "PRAGMA main.mmap_size = 1", nullptr, nullptr, nullptr) != SQLITE_OK)
    sqlite3_exec(new_handle, "", nullptr, nullptr, nullptr);
  if (!awaits_state()) return;
  sqlite3_table_column_metadata(new_handle, "main", "sqlite_schema", nullptr, nullptr, nullptr, nullptr,
                                nullptr, nullptr);
}

// Called when SQLite takes a read lock. SQLITE_OK: SQLite may read.
int Connection::look_without_state() {
  if (view_.is_second_attempt()) return SQLITE_OK;
  if (!awaits_state()) {
    show_schema(0);
    return SQLITE_OK;
  }
  if (sqlite3_stmt* statement = next_running(handle())) {
    const char* sql = sqlite3_sql(statement);
    // A running statement was prepared after all, so SQLite has accepted the schema that it was shown. ATTACH
    // reads the schema itself.
    if (schema_.seen == SchemaSeen::kChanged || first_word(sql) == "ATTACH") schema_.seen = SchemaSeen::kRead;
    return reads_databases(sql) ? refuse_without_state() : SQLITE_OK;
  }
  switch (schema_.seen) {
    case SchemaSeen::kUnread:
      schema_.seen = SchemaSeen::kRead;
      return SQLITE_OK;
    case SchemaSeen::kRead:
      show_schema(std::max(schema_.cookie + 1, kFirstCookie));
      schema_.seen = SchemaSeen::kChanged;
      return SQLITE_OK;
    case SchemaSeen::kChanged:
      break;
  }
  return wait_for_state();
}

// Waits for the data in the busy handler.
int Connection::wait_for_state() {
  while (handle_.call_busy_handler()) {
    if (awaits_state()) continue;
    show_schema(0);
    return SQLITE_OK;
  }
  // SQLite has forgotten the schemas that changed, and reads them again for the next statement.
  for (Connection* sibling : ConnectionRegistry::of(handle())) sibling->schema_.seen = SchemaSeen::kUnread;
  return refuse_without_state();
}

int Connection::refuse_without_state() {
  const Status there = access_.state->has_state();
  return handle_.fail(kNoQuorum, there ? "this node has got its data just now: try again" : there.message());
}

// Shows SQLite a schema version, or with 0 the database as it is. SQLite reads page 1 again only if the
// header changes.
void Connection::show_schema(uint32_t cookie) {
  if (schema_.cookie == cookie) return;
  schema_.cookie = cookie;
  view_.invalidate();
}

// Answers a read of the file: page 1 is that of an empty database, and other pages are errors.
int Connection::read_without_state(std::span<uint8_t> out, sqlite3_int64 offset) {
  if (offset == 0 && codec::is_page_size(out.size())) {
    codec::make_empty_page1(out, schema_.cookie);
    return SQLITE_OK;
  }
  schema_.seen = SchemaSeen::kRead;  // this was a copy, and no look at the schema after all
  return refuse_without_state();
}

// Called when SQLite releases a read lock. If a statement runs, SQLite did not ask whether the schema has
// changed: it had forgotten the schema, and has read it with a statement of its own (sqlite3InitOne).
void Connection::note_schema_was_read() {
  if (schema_.seen == SchemaSeen::kChanged && next_running(handle()) != nullptr)
    schema_.seen = SchemaSeen::kRead;
}

}  // namespace dqlite::vfs
