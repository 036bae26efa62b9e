// The node on which a subcommand works: the one on this machine (`--database`), or any other (`--node`).
//
// On this machine dqlite-ctl is a guest of the running node. On another it is a client, whose statements run on the
// leader (extension/sql/script_table.h).
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "extension/node/report/report_rows.h"
#include "extension/programs/ctl/contact/location.h"
#include "extension/programs/ctl/contact/sql_connection.h"

namespace dqlite::ctl {

using extension::AdviceKind;
using extension::ClusterReport;
using extension::LockReport;
using extension::MemberAdvice;
using extension::MemberReport;
using extension::ProgramState;
using extension::ReportedRole;
using extension::ReportedState;
using extension::ServiceState;

// How long the leader may take to answer a client, unless `--timeout` is given.
enum class Duration : uint8_t { kUsual, kLong };

class Target {
 public:
  // Which database a subcommand needs.
  enum class Database : uint8_t {
    kAny,       // it works on the cluster, so any one will do
    kOnly,      // it works on data, so the operator must choose if there are several
    kOnlyOrNew  // as kOnly, but the first database of a cluster may be created
  };

  // Loads SQLite and the extension, without the DQLITE_* variables that describe the application's node.
  // `timeout_ms` is the value of `--timeout`. With `may_host`, this process runs a local node that no other process runs.
  // Contacts no node yet.
  static Result<Target> open(Location location, std::optional<int> timeout_ms, bool may_host);

  // Returns the members in the order of their ids, without the locks. Needs no database, leader or majority.
  Result<ClusterReport> health() { return health(wait_ms()); }
  // Returns the locks, including those of jobs, from the node that has answered `health`. Needs no database, leader or majority.
  Result<std::vector<LockReport>> locks();
  // Returns an empty text if the node is ready to serve a read of current data and a write.
  Result<std::string> why_not_ready();
  // Returns an empty text if the node would serve a read of current data, even if writes are blocked.
  Result<std::string> why_stale();
  // Returns how far this node, or otherwise another member, has copied the data. Returns an empty text if none is copying.
  std::string copy_progress();
  // Returns `failure` with a line for what may have caused it: the node is not ready, or a missing database is still a plain
  // file. Asks only a node that has answered before, and only briefly.
  Status with_cause(Status failure);
  // Returns the names of the databases that were ever written on any member, those of this node first.
  Result<std::vector<std::string>> database_names();
  // True if the node is ready, and has no database that was ever written.
  bool has_no_database();

  // Must succeed before `call`. Needs no database.
  Status reach_node();
  // Runs an admin command. A remote node has only those that are SQL functions, such as dqlite_remove(). A call whose outcome is unknown
  // is not repeated.
  template <typename Answer>
  admin::Outcome<Answer> call(const admin::Request<Answer>& request, Duration duration = Duration::kUsual) {
    return request.read_answer(run_command(request, duration));
  }

  // True if no process runs the local node.
  Result<bool> is_node_stopped();
  // Runs the stopped node in this process, and then waits until it has the cluster's data. Must precede every other contact.
  Status start_stopped_node();
  void set_database(std::string name) { location_.database = std::move(name); }
  // True if the node knows a leader. Otherwise, the first write on a node without a cluster would found one.
  bool has_leader();
  // True if `name` is among the `database_names`.
  Result<bool> has_database(const std::string& name);

  // Returns the name of the store if the local launcher stores the chosen database page by page, and otherwise an empty text.
  std::string store_of_paged_database();
  // Fails, and says why, if that name is not empty.
  Status check_not_paged();

  // Gives a local database that is opened later the highest max_transaction.
  void lift_transaction_limit() { limits_transactions_ = false; }
  // Makes a local database that is opened later report errors in its schema, as the operator's own SQL needs.
  void require_schema() { ignores_schema_ = false; }
  // Sets the parameter `read` of a local database that is opened later. The default is `local`, which needs no majority and
  // takes no read lease.
  void set_read_mode(std::string mode) { read_mode_ = std::move(mode); }
  // Must succeed before the functions below are called. kNotFound: there is no such database, or no node.
  Status open_database(Database which);
  // True if no reachable member has a usable copy of the database that `open_database` has chosen, even if that call has
  // failed. False if the node is remote.
  bool is_database_lost();
  // Opens the chosen database although the cluster does not have it. The first write creates it.
  Status open_new_database() { return open_chosen(true); }
  // As `open_database` with kAny, followed by one statement, which is shown as `activity`. Tries another
  // database if the chosen one is dropped meanwhile. `detail` is as for Progress, and is also shown without a terminal.
  Result<Table> query_any_database(const std::string& sql, const std::string& activity = "",
                                   Duration duration = Duration::kUsual,
                                   const std::function<std::string()>& detail = {});
  // Runs a short query on a new connection to the open database. Another thread may call this while a statement runs.
  [[nodiscard]] Result<Table> query_aside(const std::string& sql) const;
  // Runs the operator's statements as SqlConnection::run_script does. Foreign keys are enforced as
  // extension/sql/script_foreign_keys.h describes.
  Status run_script(const std::string& sql, const TakeRows& take_part, const TakeRows& take_last);

  // The database's connection for a local node, and a connection to `:memory:` for a remote one.
  SqlConnection& connection() { return database_ ? *database_ : memory_; }
  // Returns the second argument of dqlite_backup().
  [[nodiscard]] std::string backup_source() const {
    return location_.is_local() ? "main" : remote_name(location_.database);
  }
  // Returns the location of the chosen database for a client that begins at the member `address`.
  [[nodiscard]] std::string remote_database(const std::string& address) const;
  [[nodiscard]] const Location& location() const { return location_; }
  [[nodiscard]] std::optional<int> timeout_ms() const { return timeout_ms_; }
  // Returns the value of `--timeout`, or its default.
  [[nodiscard]] int wait_ms() const;
  // Returns how long the leader may take for a statement of the operator.
  [[nodiscard]] int long_answer_ms() const;
  // Applies to later calls, unless `--timeout` was given.
  void set_default_timeout(int timeout_ms) { timeout_ms_ = timeout_ms_.value_or(timeout_ms); }
  // Makes the running statement fail. Any thread.
  void interrupt() {
    memory_.interrupt();
    if (database_) database_->interrupt();
  }
  // Returns a function that calls `interrupt`, for a Progress.
  std::function<void()> interrupter() {
    return [this] { interrupt(); };
  }

 private:
  Target(Location location, std::optional<int> timeout_ms, bool may_host, SqlConnection memory)
      : location_(std::move(location)),
        timeout_ms_(timeout_ms),
        may_host_(may_host),
        memory_(std::move(memory)) {}

  Status attach_to_node();
  Result<admin::SqlRows> run_command(const admin::EncodedRequest& request, Duration duration);
  Result<ClusterReport> health(int limit_ms);
  Result<ClusterReport> request_report(extension::HealthScope scope, int64_t timeout_ms);
  Result<std::string> problem_unless(std::optional<bool> MemberReport::*condition);
  Status choose_database(Database which);
  Status check_name(Database which, bool& is_new);
  Status open_chosen(bool is_new);
  Result<Table> query(const std::string& sql, Duration duration);
  Status run_on_leader(const std::string& sql, Duration duration, const TakeRows& take_part,
                       const TakeRows& take_last);
  [[nodiscard]] std::string remote_name(const std::string& database) const;

  Location location_;
  std::optional<int> timeout_ms_;
  bool may_host_;
  bool is_attached_ = false;
  bool is_responding_ = false;  // true if the node has answered the last attachment or request for its health
  bool limits_transactions_ = true;
  bool ignores_schema_ = true;
  std::string read_mode_ = "local";
  SqlConnection memory_;
  std::optional<SqlConnection> database_;
};

}  // namespace dqlite::ctl
