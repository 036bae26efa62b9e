// The node on which a subcommand works: the one on this machine (`--database`), or any other (`--node`).
//
// On this machine dqlite-ctl is a guest of the running node. On another it is a client, whose statements run on the
// leader through dqlite_query().
#pragma once

#include <filesystem>
#include <optional>
#include <string>

#include "extension/ctl/sql_connection.h"
#include "extension/launcher/command_line.h"
#include "vfs/options/settings.h"

namespace dqlite::ctl {

struct Location {
  std::filesystem::path directory{};  // of a node on this machine; empty for a remote node
  std::string address{};              // of a remote node
  std::string key{};                  // path of the key for a remote node; empty for plain text
  std::string database{};             // its name on the node; empty if none was given
  std::string archive{};              // to be read if there is no `directory`, or if its node does not run

  [[nodiscard]] bool is_local() const { return !directory.empty(); }
};

// Reads `--database`, `--node` and `--tls`, or else their variables. Returns kInvalid if they name no node.
Result<Location> read_location(const launcher::CommandLine& line, const vfs::Settings& variables);
// As `read_location`, for a subcommand that takes `--archive` and not `--node`.
Result<Location> read_archive_location(const launcher::CommandLine& line, const vfs::Settings& variables);

class Target {
 public:
  // Which database a subcommand needs, if the location names none and the node has several.
  enum class Database : uint8_t {
    kAny,   // it works on the cluster, so the first one will do
    kOnly,  // it works on data, so the operator must choose
  };

  // `timeout_ms` is the value of `--timeout`. Contacts no node yet.
  static Result<Target> open(Location location, std::optional<int> timeout_ms);

  // Returns the rows of dqlite_health. Needs no database, leader or majority.
  Result<Table> health();
  // Returns an empty text if the node is ready to serve a read of current data and a write.
  Result<std::string> why_not_ready();

  // Must succeed before the functions below are called.
  Status open_database(Database which);
  // As `open_database`, but ignores the database that the location names.
  Status open_any_database();
  // As `open_any_database` followed by `query`. Tries another database if the chosen one is dropped meanwhile.
  Result<Table> query_any_database(const std::string& sql);
  // True if the node is ready, and has no database that was ever written.
  bool has_no_database();
  // As `open_database`, but this process runs a local node that no other process runs.
  Status open_database_as_host();

  // Runs one statement on the database. Its parameters are texts.
  Result<Table> query(const std::string& sql, const SqlConnection::Parameters& parameters = {});
  // As `query`, for a statement that may take long. Without `--timeout` a remote node has an hour to answer.
  Result<Table> long_query(const std::string& sql);
  // Runs the operator's statements, and passes the result of each to `take`. A remote node takes one statement.
  Status run_script(const std::string& sql, const std::function<void(const Table&)>& take);

  // The database's connection for a local node, and a connection to `:memory:` for a remote one.
  SqlConnection& connection() { return database_ ? *database_ : memory_; }
  // Returns the second argument of dqlite_backup().
  [[nodiscard]] std::string backup_source() const { return location_.is_local() ? "main" : remote_name(); }
  [[nodiscard]] const Location& location() const { return location_; }
  [[nodiscard]] std::optional<int> timeout_ms() const { return timeout_ms_; }
  // Makes the running statement fail. Any thread.
  void interrupt() { connection().interrupt(); }

 private:
  Target(Location location, std::optional<int> timeout_ms, SqlConnection memory)
      : location_(std::move(location)), timeout_ms_(timeout_ms), memory_(std::move(memory)) {}

  Status check_directory() const;
  Status attach_to_node();
  Result<Table> query_health(const std::string& sql);
  Status choose_database(Database which);
  Status check_name();
  Status open_file(const std::string& parameters);
  [[nodiscard]] std::string remote_name() const;

  Location location_;
  std::optional<int> timeout_ms_;
  SqlConnection memory_;
  std::optional<SqlConnection> database_;
};

// Removes the process's DQLITE_* variables, which describe the application's node. Unless `may_host`, it sets those of
// a guest that never runs a node. Must be called before `load_sqlite`.
void prepare_environment(bool may_host);

}  // namespace dqlite::ctl
