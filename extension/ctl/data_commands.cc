// The subcommands that work on databases and keys.
#include <atomic>
#include <filesystem>
#include <iostream>
#include <iterator>

#include "extension/ctl/subcommand.h"
#include "extension/ctl/terminal.h"
#include "vfs/os/database_path.h"

namespace dqlite::ctl {
namespace {

// Returns 0 if there is no such file.
uint64_t size_of_file(const std::string& path) {
  std::error_code failure;
  const uint64_t size = std::filesystem::file_size(path, failure);
  return failure ? 0 : size;
}

Table file_result(const std::string& path) {
  return {{"file", "bytes"},
          {{{Cell::Type::kText, path}, {Cell::Type::kNumber, std::to_string(size_of_file(path))}}}};
}

// Opens the file that is to be restored, in a read transaction that lasts, so that the pages that are checked here are
// those that are copied. SQLite regards a file of 0 or 1 bytes as an empty database, whose restore deletes all data.
Result<SqlConnection> open_backup(const std::string& typed) {
  constexpr uint64_t kSmallestDatabase = 512;
  std::error_code failure;
  const std::string path =
      std::filesystem::canonical(typed, failure);  // the WAL is beside the target of a link
  const uint64_t size = failure ? 0 : std::filesystem::file_size(path, failure);
  if (failure) return Status(Code::kNotFound, failure.message());
  if (vfs::has_node(vfs::locate_database(path).directory))
    return Status(Code::kRefused,
                  "it is in the directory of a node; restore a file that dqlite-ctl backup wrote");
  if (size < kSmallestDatabase)
    return Status(Code::kRefused, "the file is empty or too short for a database");
  // Without a WAL or journal the file is complete. `immutable` then keeps SQLite from creating files beside it.
  const bool is_complete = size_of_file(path + "-wal") == 0 && size_of_file(path + "-journal") == 0;
  Result<SqlConnection> backup =
      SqlConnection::open(file_uri(path) + (is_complete ? "?mode=ro&immutable=1" : "?mode=ro"));
  if (!backup) return backup;
  const Progress progress("checking " + one_line(typed), [&backup] { backup->interrupt(); });
  Result<Table> check = backup->query("BEGIN");
  if (check) check = backup->query("PRAGMA quick_check(1)");
  DQLITE_TRY(check);
  const std::string finding = check->at(0, "quick_check").text;
  if (finding != "ok") return Status(Code::kCorrupt, "the file is corrupt: " + one_line(finding));
  return backup;
}

// The open of a database that the local node lacks fails with no more than the system's error.
Status open_existing_database(Target& target) {
  Status opened = target.open_database(Target::Database::kOnly);
  const Location& where = target.location();
  const std::string file = where.directory / where.database;
  if (std::error_code failure; opened || !where.is_local() || std::filesystem::exists(file, failure))
    return opened;
  const Result<Table> found =
      target.query("SELECT 1 FROM dqlite_health(?), json_each(databases) WHERE value = ?",
                   {where.directory, where.database});
  if (!found || !found->rows.empty()) return opened;
  return {Code::kNotFound,
          "the cluster has no database " + where.database +
              ": it was dropped, or the name is mistyped; to create it from a backup, copy the "
              "backup to " +
              file + " as the application's user, and open it"};
}

Status check_page_sizes(SqlConnection& backup, SqlConnection& database) {
  const Result<Table> found = backup.query("PRAGMA page_size");
  const Result<Table> needed = database.query("SELECT * FROM pragma_page_size, pragma_page_count");
  if (!found || !needed) return found ? needed.status() : found.status();
  const std::string size = needed->at(0, "page_size").text;
  if (found->at(0, "page_size").text == size || needed->at(0, "page_count").text == "0") return Status::ok();
  return {Code::kRefused, "its page size is " + found->at(0, "page_size").text + ", and the database's is " +
                              size + "; convert it with: PRAGMA page_size = " + size +
                              "; VACUUM INTO 'converted.db'"};
}

Status copy_with_progress(SqlConnection& backup, SqlConnection& database) {
  std::atomic<int> copied{0};
  const Progress progress("restoring", {},
                          [&copied] { return copied == 100 ? "committing" : std::to_string(copied) + " %"; });
  return database.copy_from(backup, [&copied](int percent) { copied = percent; });
}

Result<std::string> statements_of(const Invocation& invocation) {
  const bool is_argument = !invocation.arguments.empty() && invocation.arguments[0] != "-";
  if (!is_argument && can_ask()) std::cerr << "Enter SQL, and end it with Ctrl-D.\n";
  const std::string text =
      is_argument ? invocation.arguments[0] : std::string(std::istreambuf_iterator<char>(std::cin), {});
  if (stop_signal() != 0) return Status(Code::kRefused, "interrupted; nothing was run");
  if (text.find('\0') != std::string::npos)
    return Status(Code::kInvalid, "the SQL text contains a NUL byte; save it as UTF-8");
  if (vfs::trimmed(text).empty()) return Status(Code::kInvalid, "no SQL statement was given");
  return std::string(vfs::trimmed(text));
}

void warn_if_stale(const Result<std::string>& why_stale) {
  if (why_stale && !why_stale->empty())
    std::cerr << "warning: the backup may lack recent transactions: " << one_line(*why_stale) << "\n";
}

Status back_up_all(const Invocation& invocation) {
  Target& target = invocation.target;
  if (!target.location().is_local())
    return {Code::kInvalid,
            "'backup --all' does not work with --node; run it on a machine of the cluster, with --database"};
  const std::string path = vfs::with_home(invocation.arguments[0]);
  if (Status opened = target.open_any_database(); !opened) {
    const bool is_empty = opened.code() == Code::kNotFound && target.has_no_database();
    return is_empty ? Status(Code::kNotFound, "backup not written: the node has no database") : opened;
  }
  const Result<std::string> why_stale = target.why_not_ready();
  DQLITE_TRY(check_not_stopped());
  const Result<Table> json = with_progress(
      "writing " + one_line(path), [&target] { target.interrupt(); },
      [&] { return target.query("SELECT dqlite_backup_all(?) AS json", {path}); });
  DQLITE_TRY(json);
  DQLITE_TRY_VALUE(
      const Table result,
      target.query("SELECT ?1 AS directory, json_extract(?2, '$.position') AS position, "
                   "json_extract(?2, '$.databases') AS databases, json_extract(?2, '$.bytes') AS bytes",
                   {path, json->at(0, "json").text}));
  warn_if_stale(why_stale);
  const std::string count = result.at(0, "databases").text;
  invocation.report(result, "wrote " + path + " (" + count + (count == "1" ? " database, " : " databases, ") +
                                size_text(std::stoull(result.at(0, "bytes").text)) + "), the state at " +
                                result.at(0, "position").text);
  return Status::ok();
}

}  // namespace

Status list_databases(const Invocation& invocation) {
  Result<Table> result = invocation.target.query_any_database("SELECT * FROM dqlite_databases");
  if (result.status().code() == Code::kNotFound && invocation.target.has_no_database()) result = Table{};
  DQLITE_TRY(result);
  Table shown{{"NAME", "SIZE", "STATE"}};
  std::string warnings;
  bool are_all_ok = true;
  for (size_t row = 0; row < result->rows.size(); row++) {
    const auto value = [&](const char* column) { return result->at(row, column); };
    Cell size = value("size");
    if (size.type == Cell::Type::kNumber) size.text = size_text(std::stoull(size.text));
    shown.rows.push_back({value("name"), size, value("state")});
    are_all_ok = are_all_ok && value("state").text == "ok";
    if (value("problem").type != Cell::Type::kNull)
      warnings += "warning: " + one_line(value("name").text + ": " + value("problem").text) + "\n";
  }
  std::cout << (invocation.wants_json() ? json_array(*result) + "\n" : aligned_text(shown) + warnings);
  return are_all_ok ? Status::ok() : Status::unexplained(Code::kRefused);  // the rows have said why
}

Status checkpoint(const Invocation& invocation) {
  DQLITE_TRY(invocation.target.open_database(Target::Database::kAny));
  const Result<Table> result = with_progress("waiting for the checkpoint", {}, [&] {
    return invocation.target.long_query("SELECT dqlite_checkpoint() AS json");
  });
  DQLITE_TRY(result);
  std::cout << (invocation.wants_json() ? result->at(0, "json").text : "the checkpoint is complete") << "\n";
  return Status::ok();
}

Status back_up(const Invocation& invocation) {
  if (invocation.line.flags.contains("all")) return back_up_all(invocation);
  Target& target = invocation.target;
  const std::string path = vfs::with_home(invocation.arguments[0]);
  DQLITE_TRY(open_existing_database(target));
  const Result<std::string> why_stale = target.why_not_ready();  // a node before 0.3.0 cannot tell
  DQLITE_TRY(check_not_stopped());
  {
    const Progress progress(
        "writing " + one_line(path), [&target] { target.interrupt(); },
        [&path] { return size_text(size_of_file(path + ".part")); });
    DQLITE_TRY(target.connection().query("SELECT dqlite_backup(?, ?)", {path, target.backup_source()}));
  }
  warn_if_stale(why_stale);
  invocation.report(file_result(path), "wrote " + path + " (" + size_text(size_of_file(path)) + ")");
  return Status::ok();
}

Status restore(const Invocation& invocation) {
  if (invocation.line.values.contains("at")) return restore_moment(invocation);
  if (invocation.arguments.empty() || invocation.line.values.contains("to") ||
      invocation.line.values.contains("archive"))
    return {Code::kInvalid, "wrong number of arguments; give either FILE, or --at MOMENT and --to FILE"};
  Target& target = invocation.target;
  const std::string path = vfs::with_home(invocation.arguments[0]);
  DQLITE_TRY(open_existing_database(target));
  Result<SqlConnection> backup = open_backup(path);
  const Status usable = backup ? check_page_sizes(*backup, target.connection()) : backup.status();
  if (!usable) return usable.in("cannot restore " + path);
  const std::string& name = target.location().database;
  if (Status confirmed = invocation.confirm("Replace all data of " + name + " with " + path + " (" +
                                            size_text(size_of_file(path)) + "), on every member?");
      !confirmed) {
    return confirmed;
  }
  DQLITE_TRY(copy_with_progress(*backup, target.connection()));
  invocation.report(file_result(path), "restored " + name + " from " + path);
  return Status::ok();
}

Status drop_database(const Invocation& invocation) {
  Target& target = invocation.target;
  const std::string& name = invocation.arguments[0];
  Status ready = target.open_database(Target::Database::kAny);
  if (ready)
    ready = invocation.confirm(
        "Delete " + name +
        " with all its data, on every member? After the first drop, the cluster cannot be downgraded below version 0.6.0.");
  if (!ready) return ready;
  const Result<Table> result = with_progress("dropping " + one_line(name), {}, [&] {
    return target.query("SELECT dqlite_drop(?) AS \"index\"", {name});
  });
  if (result) invocation.report(*result, "dropped " + name + " at log index " + result->at(0, "index").text);
  return result.status();
}

Status verify(const Invocation& invocation) {
  Target& target = invocation.target;
  DQLITE_TRY(target.open_database(Target::Database::kAny));
  const Result<Table> result = with_progress(
      "verifying", [&target] { target.interrupt(); },
      [&target] { return target.long_query("SELECT * FROM dqlite_verify"); });
  DQLITE_TRY(result);
  if (result->rows.empty())
    return {Code::kNotFound, "nothing was verified: the node has no cluster or no database"};
  Table shown{{"ID", "ADDRESS", "DATABASE", "PAGES", "RESULT"}};
  std::string warnings;
  for (size_t row = 0; row < result->rows.size(); row++) {
    const auto value = [&](const char* column) { return result->at(row, column); };
    shown.rows.push_back(
        {value("member"), value("address"), value("database"), value("pages"), value("result")});
    if (value("result").text != "ok")
      warnings += "warning: " + one_line(value("address").text + ": " + value("problem").text) + "\n";
  }
  std::cout << (invocation.wants_json() ? json_array(*result) + "\n" : aligned_text(shown) + warnings);
  return warnings.empty() ? Status::ok() : Status::unexplained(Code::kRefused);  // the rows have said why
}

Status create_key(const Invocation& invocation) {
  const std::string path = vfs::with_home(invocation.arguments[0]);
  const auto client = invocation.line.values.find("client");
  const bool is_read_only = invocation.line.flags.contains("read_only");
  std::string call = "dqlite_key(?)";
  SqlConnection::Parameters parameters = {path};
  if (client != invocation.line.values.end()) {
    DQLITE_TRY(invocation.target.open_database(Target::Database::kAny));
    call = is_read_only ? "dqlite_client_key(?, ?, 'read')" : "dqlite_client_key(?, ?)";
    parameters.push_back(client->second);
  } else if (is_read_only) {
    return {Code::kInvalid, "--read-only requires --client NAME, because a cluster key has all rights"};
  }
  const Result<Table> result =
      invocation.target.connection().query("SELECT " + call + " AS fingerprint", parameters);
  if (result) {
    invocation.report(*result, "wrote the " + std::string(parameters.size() > 1 ? "client" : "cluster") +
                                   " key " + path + "; the cluster's fingerprint is " +
                                   result->at(0, "fingerprint").text);
  }
  return result.status();
}

Status run_sql(const Invocation& invocation) {
  Target& target = invocation.target;
  DQLITE_TRY_VALUE(const std::string sql, statements_of(invocation));
  DQLITE_TRY(open_existing_database(target));
  std::string output;
  const auto take = [&](const Table& table) {
    if (!table.rows.empty())
      output += invocation.wants_json() ? json_array(table) + "\n" : aligned_text(table);
  };
  Status done = with_progress(
      "running", [&target] { target.interrupt(); }, [&] { return target.run_script(sql, take); });
  std::cout << (output.empty() && done && invocation.wants_json() ? "[]\n" : output);
  if (!done && stop_signal() != 0)
    return {Code::kUnknown, "interrupted; statements that had finished may have been committed"};
  return done;
}

}  // namespace dqlite::ctl
