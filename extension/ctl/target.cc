#include "extension/ctl/target.h"

#include <unistd.h>

#include <algorithm>
#include <array>
#include <cstdlib>
#include <vector>

#include "extension/ctl/terminal.h"
#include "vfs/options/path_values.h"
#include "vfs/os/database_path.h"

namespace dqlite::ctl {
namespace {

// The timeout of the first contact with a local node, and so the time after which a stopped node is reported.
constexpr const char* kContactTimeout = "2s";
constexpr int kDefaultTimeoutMs = 10000;
constexpr int kLongAnswerMs = 3600000;
constexpr int kMostChoices = 10;

Result<Location> local_location(const std::string& typed) {
  DQLITE_TRY_VALUE(const std::string absolute, vfs::absolute_database_path(typed));
  const std::filesystem::path path = vfs::without_links(absolute);
  const vfs::Path found = vfs::locate_database(path);
  return Location{.directory = found.directory, .database = path.has_filename() ? found.name : ""};
}

Result<Location> remote_location(const std::string& typed, const std::string& tls) {
  const size_t slash = typed.find('/');
  if (slash == 0 || typed.find_first_of("?,") != std::string::npos || typed.find("://") != std::string::npos)
    return Status(Code::kInvalid, "'" + typed + "' is not an address; expected HOST:PORT or HOST:PORT/NAME");
  const Result<std::string> key = tls.empty() ? std::string() : vfs::key_path_of(tls);
  if (!key) return key.status().in("--tls");
  return Location{.address = typed.substr(0, slash),
                  .key = *key,
                  .database = slash == std::string::npos ? "" : typed.substr(slash + 1)};
}

std::string value_in(const std::map<std::string, std::string>& values, const std::string& name) {
  const auto found = values.find(name);
  return found == values.end() ? "" : found->second;
}

// On a connection without a node, dqlite_query() waits for an answer for the busy timeout, and at least 15 seconds.
Result<Table> set_answer_timeout(SqlConnection& connection, int timeout_ms) {
  return connection.query("PRAGMA busy_timeout = " + std::to_string(timeout_ms));
}

// Rebuilds the rows of dqlite_query() from one row for each value: row number, column name, value.
Table table_of_values(const Table& values) {
  Table table;
  for (size_t i = 0; i < values.rows.size(); i++) {
    const std::vector<Cell>& value = values.rows[i];
    if (i == 0 || value[0].text != values.rows[i - 1][0].text) table.rows.emplace_back();
    if (table.rows.size() == 1) table.columns.push_back(value[1].text);
    table.rows.back().push_back(value[2]);
  }
  return table;
}

}  // namespace

Result<Location> read_location(const launcher::CommandLine& line, const vfs::Settings& variables) {
  const bool has_option = line.values.contains("database") || line.values.contains("node");
  if (line.values.contains("database") && line.values.contains("node"))
    return Status(Code::kInvalid, "--database and --node cannot be combined; give one of them");
  const std::string database = value_in(has_option ? line.values : variables, "database");
  const std::string node = value_in(has_option ? line.values : variables, "node");
  if (!database.empty()) return local_location(database);
  if (!node.empty())
    return remote_location(node, value_in(line.values.contains("tls") ? line.values : variables, "tls"));
  return Status(
      Code::kInvalid,
      "no node was specified; give --database FILE on a machine of the cluster, or --node HOST:PORT "
      "on any machine");
}

Result<Location> read_archive_location(const launcher::CommandLine& line, const vfs::Settings& variables) {
  if (line.values.contains("node"))
    return Status(Code::kInvalid,
                  "reading the archive does not work with --node; give --archive or --database");
  const std::string database =
      value_in(line.values.contains("database") ? line.values : variables, "database");
  const std::string archive = value_in(line.values.contains("archive") ? line.values : variables, "archive");
  Result<Location> location = database.empty() ? Location{} : local_location(database);
  if (!location) return location;
  // Without a node, only the archive can tell whether the folders are part of the name. `./` lets it decide.
  const std::filesystem::path typed = std::filesystem::path(vfs::with_home(database)).lexically_normal();
  if (typed.is_relative() && typed.has_parent_path() && !location->database.empty() &&
      !vfs::has_node(location->directory))
    location->database = "./" + typed.string();
  if (line.values.contains("archive")) location->directory.clear();
  if (!vfs::means_off(vfs::lower_case(archive))) location->archive = archive;
  if (location->is_local() || !location->archive.empty()) return location;
  return Status(
      Code::kInvalid,
      "no archive was specified; give --database FILE on a machine of the cluster, or --archive LOCATION on any machine");
}

void prepare_environment(bool may_host) {
  std::vector<std::string> names;
  for (char** variable = environ; *variable != nullptr; variable++) {
    const std::string text = *variable;
    if (!vfs::settings_in(std::array<const char*, 2>{*variable, nullptr}.data()).empty())
      names.push_back(text.substr(0, text.find('=')));
  }
  for (const std::string& name : names) ::unsetenv(name.c_str());
  if (may_host) return;
  ::setenv("DQLITE_MAY_HOST", "0", 1);
  ::setenv("DQLITE_TIMEOUT", kContactTimeout, 1);
}

Result<Target> Target::open(Location location, std::optional<int> timeout_ms) {
  DQLITE_TRY_VALUE(SqlConnection memory, SqlConnection::open(":memory:"));
  DQLITE_TRY(set_answer_timeout(memory, timeout_ms.value_or(0)));
  return Target(std::move(location), timeout_ms, std::move(memory));
}

std::string Target::remote_name() const {
  return location_.address + (location_.database.empty() ? "" : "/" + location_.database) +
         (location_.key.empty() ? "" : "?tls=" + location_.key);
}

Status Target::check_directory() const {
  std::error_code failure;
  if (std::filesystem::exists(location_.directory / "dqlite-node", failure)) return Status::ok();
  const std::string directory = location_.directory.string();
  if (failure) return {Code::kRefused, "cannot read " + directory + ": " + failure.message()};
  return {Code::kNotFound,
          "there is no node in " + directory +
              ": the directory has no dqlite-node; check the path, or start the application"};
}

Status Target::attach_to_node() {
  DQLITE_TRY(check_directory());
  Status attached = memory_.query("SELECT dqlite_start(?)", {location_.directory}).status();
  // A host of 0.1.0 takes the request for the open of a file. It has no code for that, and its text cannot change.
  if (attached.message().find("dqlite-node failed: Is a directory") == std::string::npos) return attached;
  return {Code::kUnsupported,
          "the node in " + location_.directory.string() +
              " runs a version before 0.3.0, which cannot report its health; restart it with "
              "the new version"};
}

Result<Table> Target::query_health(const std::string& sql) {
  if (!location_.is_local()) return memory_.query(sql, {remote_name()});
  DQLITE_TRY(attach_to_node());
  return memory_.query(sql, {location_.directory});
}

Result<Table> Target::health() {
  return query_health(
      "SELECT id, address, role, state, lag, version, is_self, is_ready, silent_ms, problem, is_replica "
      "FROM dqlite_health(?) ORDER BY id");
}

// A new node is ready to create a cluster. But if it has a warning, it may be a member that has lost its directory.
Result<std::string> Target::why_not_ready() {
  DQLITE_TRY_VALUE(
      const Table reason,
      query_health("SELECT ifnull(problem, 'it is a ' || role) AS reason FROM dqlite_health(?) "
                   "WHERE is_self AND (NOT is_ready OR (state = 'new' AND problem IS NOT NULL))"));
  return reason.at(0, "reason").text;
}

Status Target::choose_database(Database which) {
  const Result<Table> names =
      query_health("SELECT value FROM dqlite_health(?), json_each(databases) WHERE is_self");
  if (!names) return names.status().in("no database was named, and the node could not list its databases");
  const size_t count = names->rows.size();
  if (count == 1 || (count > 1 && which == Database::kAny)) {
    location_.database = names->rows[0][0].text;
    return Status::ok();
  }
  const std::string example =
      location_.is_local() ? "--database " + location_.directory.string() : "--node " + location_.address;
  if (count == 0)
    return {Code::kNotFound, "the node has no database yet; name one, as in " + example + "/app.db"};
  return {Code::kInvalid, "the node has " + std::to_string(count) + " databases; name one, as in " + example +
                              "/" + names->rows[0][0].text};
}

// A client that writes to an unknown database creates it, so a typo would add one to the cluster. If the node cannot
// list the databases, the statement is sent nevertheless.
Status Target::check_name() {
  const Result<Table> names =
      query_health("SELECT DISTINCT value FROM dqlite_health(?), json_each(databases)");
  const auto is_named = [this](const std::vector<Cell>& row) { return row[0].text == location_.database; };
  if (!names || names->rows.empty() || std::ranges::any_of(names->rows, is_named)) return Status::ok();
  return {Code::kNotFound, "the cluster has no database " + location_.database + "; did you mean " +
                               names->rows[0][0].text + "?"};
}

Status Target::open_file(const std::string& parameters) {
  Result<SqlConnection> opened =
      SqlConnection::open(file_uri(location_.directory / location_.database) + "?vfs=dqlite" + parameters);
  if (opened) database_.emplace(std::move(*opened));
  return opened.status();
}

Status Target::open_database(Database which) {
  if (location_.database.empty()) {
    DQLITE_TRY(choose_database(which));
  } else if (!location_.is_local() && which == Database::kOnly) {
    DQLITE_TRY(check_name());
  }
  if (location_.is_local()) {
    Status opened = attach_to_node();
    if (opened || opened.code() == Code::kUnsupported)
      opened = open_file("&timeout=" + std::to_string(timeout_ms_.value_or(kDefaultTimeoutMs)));
    if (!opened) return opened;
  }
  return check_not_stopped();
}

Status Target::open_any_database() {
  return query_any_database("SELECT 1").status();
}

Result<Table> Target::query_any_database(const std::string& sql) {
  DQLITE_TRY(choose_database(Database::kAny));
  for (int attempt = 1;; attempt++) {
    const std::string chosen = location_.database;
    const Status opened = open_database(Database::kAny);
    Result<Table> result = opened ? query(sql) : opened;
    if (result || attempt == kMostChoices || !choose_database(Database::kAny) || location_.database == chosen)
      return result;
  }
}

bool Target::has_no_database() {
  const Result<Table> found =
      query_health("SELECT 1 FROM dqlite_health(?) WHERE is_self AND is_ready AND databases = '[]'");
  return found && !found->rows.empty();
}

// The URI has no timeout, because a node remembers the parameters of the process that starts it.
Status Target::open_database_as_host() {
  if (location_.database.empty())
    return {Code::kInvalid, location_.directory.string() + " is a directory; name one of its databases"};
  const Status found = check_directory();
  return found ? open_file("") : found;
}

Result<Table> Target::query(const std::string& sql, const SqlConnection::Parameters& parameters) {
  if (location_.is_local()) return connection().query(sql, parameters);
  SqlConnection::Parameters arguments = {remote_name(), sql};
  std::string call = "dqlite_query(?, ?";
  for (const std::string& parameter : parameters) {
    arguments.push_back(parameter);
    call += ", ?";
  }
  DQLITE_TRY_VALUE(const Table values, memory_.query("SELECT q.rowid, j.key, j.value FROM " + call +
                                                         ") AS q, json_each(q.row) AS j",
                                                     arguments));
  return table_of_values(values);
}

Result<Table> Target::long_query(const std::string& sql) {
  const Result<Table> set = set_answer_timeout(memory_, timeout_ms_.value_or(kLongAnswerMs));
  return set ? query(sql) : set;
}

Status Target::run_script(const std::string& sql, const std::function<void(const Table&)>& take) {
  if (!location_.is_local()) {
    const Result<Table> result = long_query(sql);
    if (result) take(*result);
    return result.status();
  }
  Status done = connection().run_script(sql, take);
  if (!done || !connection().has_open_transaction()) return done;
  return {Code::kRefused, "the last transaction was rolled back: the statements end without COMMIT; add it"};
}

}  // namespace dqlite::ctl
