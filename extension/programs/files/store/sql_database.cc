#include "extension/programs/files/store/sql_database.h"

#include "codec/result_codes.h"
#include "extension/programs/common/installed_files.h"
#include "extension/programs/files/tree/directory.h"

namespace dqlite::launcher::files {
namespace {

Code code_of_sqlite(int code) {
  if (code == codec::kDropped) return Code::kPoisoned;
  switch (code & 0xff) {
    case SQLITE_FULL:
      return Code::kFull;
    case SQLITE_CORRUPT:
    case SQLITE_NOTADB:
      return Code::kCorrupt;
    case SQLITE_BUSY:
    case SQLITE_SCHEMA:
    case SQLITE_IOERR:
      return Code::kBusy;
    default:
      return Code::kIo;
  }
}

}  // namespace

Result<SqlDatabase> SqlDatabase::open(const std::string& path, std::string_view parameters, Links links) {
  const std::string uri = file_uri(path) + "?" + std::string(parameters);
  const int flags = SQLITE_OPEN_CREATE | SQLITE_OPEN_URI | SQLITE_OPEN_NOMUTEX |
                    (links == Links::kRefuse ? SQLITE_OPEN_NOFOLLOW : 0);

  SqlDatabase database(path, parameters.starts_with("vfs=dqlite"));
  DQLITE_TRY(database.connect(uri, flags));
  return database;
}

Status SqlDatabase::describe_failure(const std::string& message) {
  const bool may_come_from_vfs = is_replicated_ && (last_code() & 0xff) != SQLITE_ERROR;
  const std::string cause = may_come_from_vfs ? last_dqlite_error().value_or(message) : message;
  return {code_of_sqlite(last_code()), "cannot use " + path_ + ": " + cause};
}

Status SqlDatabase::transact(const char* begin, const std::function<Status()>& work) {
  DQLITE_TRY(run(begin));
  Status outcome = work();
  begin_step();
  if (outcome.is_ok()) outcome = run("COMMIT");
  if (has_open_transaction()) (void)run("ROLLBACK");

  begin_step();
  return outcome;
}

}  // namespace dqlite::launcher::files
