#include "extension/programs/ctl/contact/target.h"

#include <unistd.h>

#include <algorithm>
#include <array>
#include <cstdlib>
#include <set>
#include <vector>

#include "codec/base/io/database_path.h"
#include "codec/base/io/node_names.h"
#include "codec/base/io/scratch_directory.h"
#include "codec/base/text/json.h"
#include "codec/base/text/quoting.h"
#include "codec/file_store.h"
#include "codec/key_choice.h"
#include "codec/node/paged_databases.h"
#include "codec/options/amounts.h"
#include "codec/options/ctl_timeout.h"
#include "codec/options/parameters.h"
#include "codec/options/settings.h"
#include "codec/options/similar_names.h"
#include "extension/archive/settings/variable_names.h"
#include "extension/programs/ctl/contact/contact.h"
#include "extension/programs/ctl/terminal/terminal.h"
#include "extension/programs/ctl/terminal/wording.h"

namespace dqlite::ctl {
namespace {

// With less, a busy machine could fail the first contact with a local node, or hide the outcome of a change on the leader.
constexpr int kShortestContactMs = 2000;
constexpr int kShortestAnswerMs = 15000;
constexpr int kLongAnswerMs = 3600000;
constexpr int kMostChoices = 10;
// A client must open a database. One that it does not write to is never created.
constexpr const char* kUnusedDatabase = "dqlite-ctl.unused";
constexpr const char* kFileStoreAdvice =
    "If --files stores it page by page, it is a plain file, which 'dqlite-ctl files extract' returns.";
// Makes SQLite skip what it cannot parse of a schema, such as a call of a function that the application has redefined.
constexpr const char* kIgnoreSchema = "PRAGMA writable_schema = ON;";

// True if dqlite-ctl keeps the variable of this setting, because it has no option for it. A lower max_transaction is
// meant for the application, and must not refuse an operator's script.
bool is_kept_setting(const std::string& name, const std::string& value) {
  const parameter::Declaration& limit = parameter::kMaxTransaction;
  if (name != limit.name) return extension::archive::is_setting_variable(name);
  return codec::amount_of(value, limit.default_amount, limit.highest, limit.measure).has_value();
}

void prepare_environment(bool may_host, std::optional<int> timeout_ms) {
  std::vector<std::string> names;
  for (char** variable = environ; *variable != nullptr; variable++) {
    const std::string text = *variable;
    const codec::Settings setting = codec::settings_in(std::array<const char*, 2>{*variable, nullptr}.data());
    if (!setting.empty() && !is_kept_setting(setting.begin()->first, setting.begin()->second))
      names.push_back(text.substr(0, text.find('=')));
  }
  for (const std::string& name : names) ::unsetenv(name.c_str());
  ::setenv(extension::kCtlVariable, "1", 1);
  if (!may_host) ::setenv("DQLITE_MAY_HOST", "0", 1);

  const std::string contact_ms =
      std::to_string(std::max(timeout_ms.value_or(codec::kDefaultCtlTimeoutMs), kShortestContactMs));
  ::setenv(codec::kCtlTimeoutVariable, timeout_ms ? contact_ms.c_str() : "0", 1);
  // The default of `recover` is the node's own timeout.
  if (timeout_ms || !may_host) ::setenv("DQLITE_TIMEOUT", contact_ms.c_str(), 1);
}

// Returns the directory for temporary files if none of the usual ones is writable. /dev/shm is small in a container.
std::string scratch_fallback(const Location& location) {
  const Result<Location> local =
      location.is_local() ? location : read_location({}, codec::settings_in(environ));
  if (!local.is_ok() || !base::has_node(local->directory)) return "/dev/shm";
  return local->directory / base::kNodeDirectoryName;
}

// The node lists its databases as JSON, which cannot carry a name that is not UTF-8.
bool is_listed_as(const std::string& name, const std::string& listed_name) {
  return base::json_string(name) == base::json_string(listed_name);
}

bool is_exact_name(const std::string& listed_name) {
  return !listed_name.contains("\xef\xbf\xbd");
}

// True if `message` already gives `cause`. Only the end is compared, because an error and the health introduce a cause differently.
bool has_end_of(const std::string& message, const std::string& cause) {
  constexpr size_t kComparedBytes = 60;
  return message.find(cause.substr(cause.size() - std::min(cause.size(), kComparedBytes))) !=
         std::string::npos;
}

// Root administers the nodes of all users, so it needs no --tls off to reach them.
std::string tls_parameter_of(const Location& location) {
  if (!location.key.empty()) return location.key;
  return location.is_tls_off || ::geteuid() == 0 ? "off" : codec::kKeyNotGiven;
}

// The parameter is always there, so that a `?` in the name is not taken for the beginning of one.
std::string remote_location(const std::string& address, const std::string& database,
                            const Location& location) {
  return address + (database.empty() ? "" : "/" + database) + "?tls=" + tls_parameter_of(location);
}

// Runs statements on the leader of `location`, and passes their results on as SqlConnection::run_script does.
Status run_remotely(SqlConnection& memory, const std::string& location, const std::string& sql,
                    int timeout_ms, const TakeRows& take_part, const TakeRows& take_last) {
  RowCollector rows(take_part);
  const auto add_value = [&](std::vector<Cell> value) {
    if (value[0].type == Cell::Type::kNull) return take_last(rows.finish());
    return rows.add_remote(std::move(value));
  };
  return memory.for_each_row("SELECT number, name, value FROM dqlite_ctl_script(?, ?, ?)",
                             {location, sql, std::to_string(timeout_ms)}, add_value);
}

TakeRows keep_in(Table& result) {
  return [&result](const Table& table) {
    result = table;
    return Status::ok();
  };
}

}  // namespace

Result<Target> Target::open(Location location, std::optional<int> timeout_ms, bool may_host) {
  // With --node, the local disk is examined only if it is needed, because it may hang.
  if (base::scratch_directory("").empty()) base::provide_scratch_directory(scratch_fallback(location));
  prepare_environment(may_host, timeout_ms);
  DQLITE_TRY(load_sqlite());
  DQLITE_TRY_VALUE(SqlConnection memory, SqlConnection::open(":memory:"));
  return Target(std::move(location), timeout_ms, may_host, std::move(memory));
}

int Target::wait_ms() const {
  return timeout_ms_.value_or(codec::kDefaultCtlTimeoutMs);
}

int Target::long_answer_ms() const {
  return timeout_ms_ ? std::max(3 * *timeout_ms_, kShortestAnswerMs) : kLongAnswerMs;
}

std::string Target::remote_name(const std::string& database) const {
  return remote_location(location_.addresses.front(), database, location_);
}

std::string Target::remote_database(const std::string& address) const {
  return remote_location(address, location_.database, location_);
}

Status Target::attach_to_node() {
  if (is_attached_) return Status::ok();
  DQLITE_TRY(check_directory(location_));
  if (!may_host_) DQLITE_TRY(check_running(memory_, location_));
  Status attached = join_local_node(memory_, location_);
  is_attached_ = is_responding_ = attached.is_ok();
  if (!attached && !may_host_) DQLITE_TRY(check_running(memory_, location_));
  return attached;
}

Result<bool> Target::is_node_stopped() {
  DQLITE_TRY(check_directory(location_));
  return !check_running(memory_, location_).is_ok();
}

Status Target::start_stopped_node() {
  may_host_ = true;
  prepare_environment(may_host_, wait_ms());
  DQLITE_TRY(load_sqlite());  // the extension reads the variables whenever it is loaded
  DQLITE_TRY(attach_to_node().in("cannot start the stopped node"));

  const Progress progress("waiting for a leader", exit_interrupted);
  const admin::Request catch_up = admin::kCatchUp(std::nullopt);
  const auto request =
      library::kCall(location_.directory, wait_ms(), catch_up.command.name, catch_up.arguments);
  const Status current = call_library(memory_, request).status();
  if (current.is_ok()) return Status::ok();

  return {current.code(),
          "the stopped node was started, but cannot write: " + current.message() +
              "; start the application on a majority of the voters, or wait longer with --timeout"};
}

Result<ClusterReport> Target::request_report(extension::HealthScope scope, int64_t timeout_ms) {
  const std::string node = location_.is_local() ? location_.directory.string() : remote_name("");
  DQLITE_TRY_VALUE(const library::ReportRows answer,
                   call_library(memory_, library::kReport(node, timeout_ms, scope)));
  if (answer.status.is_ok()) return extension::decode_report(answer.rows, scope);

  const bool has_timed_out = answer.status.code() == Code::kTimeout;
  return Status(has_timed_out ? Code::kTimeout : Code::kRefused, answer.status.message());
}

Result<ClusterReport> Target::health(int limit_ms) {
  const Deadline deadline = Clock::now() + std::chrono::milliseconds(limit_ms);
  const auto ask = [this](int64_t timeout_ms) {
    Result<ClusterReport> report = request_report(extension::HealthScope::kAllMembers, timeout_ms);
    is_responding_ = report.is_ok();
    if (report) std::ranges::stable_sort(report->members, {}, &MemberReport::id);
    return report;
  };
  if (!location_.is_local()) return ask_first_member(memory_, location_, deadline, ask);
  DQLITE_TRY(attach_to_node());
  Result<ClusterReport> report = ask_local_node(memory_, deadline, ask);
  if (!report) DQLITE_TRY(check_running(memory_, location_));
  return report;
}

Result<std::vector<LockReport>> Target::locks() {
  if (location_.is_local()) DQLITE_TRY(attach_to_node());
  DQLITE_TRY_VALUE(ClusterReport report,
                   request_report(extension::HealthScope::kLocks, std::max(wait_ms(), kShortestContactMs)));
  return std::move(report.locks);
}

Result<std::string> Target::why_not_ready() {
  return problem_unless(&MemberReport::is_ready);
}

Result<std::string> Target::why_stale() {
  return problem_unless(&MemberReport::is_current);
}

Result<std::string> Target::problem_unless(std::optional<bool> MemberReport::*condition) {
  DQLITE_TRY_VALUE(const ClusterReport report, health());
  const MemberReport* self = report.self();
  if (self == nullptr || self->*condition != false) return std::string();
  return self->problem.empty() ? "it is a " + self->role.text() : self->problem;
}

std::string Target::copy_progress() {
  const Result<ClusterReport> report = health(kShortestContactMs);
  if (!report.is_ok()) return "";

  std::string text;
  for (const MemberReport& member : report->members) {
    if (member.copy_progress.empty()) continue;

    if (member.is_self) return member.copy_progress;
    if (text.empty()) text = member.address + " is " + member.copy_progress;
  }
  return text;
}

Status Target::with_cause(Status failure) {
  const bool needs_cause =
      !failure.is_ok() && failure.code() != Code::kInvalid && failure.reason() != Reason::kUnexplained;
  if (!needs_cause || !is_responding_ || stop_signal() != 0) return failure;

  const Result<ClusterReport> report = health(kShortestContactMs);
  if (!report.is_ok()) return failure;

  std::string lines = failure.message();
  for (const MemberReport& member : report->members) {
    const std::string cause = in_command_words(member.problem, location_.options());
    if (member.is_self && member.is_ready == false && !has_end_of(lines, cause))
      lines.append(1, kNextLine).append("the node is not ready: ").append(cause);

    const MemberAdvice* plain_files = member.find_advice(AdviceKind::kImport);
    if (failure.code() != Code::kNotFound || plain_files == nullptr) continue;
    lines.append(1, kNextLine).append(plain_files->text).append(" on ");
    lines.append(member.address.empty() ? "this machine" : member.address).append(": dqlite-ctl import");
  }
  return {failure.code(), lines, failure.reason()};
}

Result<std::vector<std::string>> Target::database_names() {
  DQLITE_TRY_VALUE(ClusterReport report, health());
  std::ranges::stable_partition(report.members, &MemberReport::is_self);

  std::vector<std::string> names;
  std::set<std::string> seen;
  for (const MemberReport& member : report.members) {
    for (const std::string& name : member.own.databases.value_or(std::vector<std::string>())) {
      if (seen.insert(name).second) names.push_back(name);
    }
  }
  return names;
}

bool Target::has_leader() {
  const auto knows_leader = [](const MemberReport& member) {
    return member.state == ReportedState::kLeader ||
           (member.is_self && member.state == ReportedState::kFollower);
  };
  const Result<ClusterReport> report = health();
  return report.is_ok() && std::ranges::any_of(report->members, knows_leader);
}

Result<bool> Target::has_database(const std::string& name) {
  DQLITE_TRY_VALUE(const std::vector<std::string> names, database_names());
  return std::ranges::any_of(names, [&name](const std::string& each) { return is_listed_as(name, each); });
}

std::string Target::store_of_paged_database() {
  if (!location_.is_local()) return "";

  const std::string store = codec::paged_databases(location_.directory)[location_.database];
  const Result<bool> is_replicated = store.empty() ? Result<bool>(false) : has_database(location_.database);
  return is_replicated.is_ok() && *is_replicated ? "" : store;
}

Status Target::check_not_paged() {
  if (store_of_paged_database().empty()) return Status::ok();
  return codec::check_not_paged(location_.directory, location_.database);
}

bool Target::has_no_database() {
  const Result<ClusterReport> report = health();
  const MemberReport* self = report.is_ok() ? report->self() : nullptr;
  return self != nullptr && self->is_ready == true && self->own.databases == std::vector<std::string>();
}

// --- functions of the cluster ---

Status Target::reach_node() {
  if (location_.is_local()) {
    DQLITE_TRY(attach_to_node());
    return check_not_stopped();
  }

  DQLITE_TRY_VALUE(std::vector<std::string> names, database_names());
  // A client key cannot open a store of --files.
  if (!std::ranges::all_of(names, codec::is_file_store)) std::erase_if(names, codec::is_file_store);
  const auto usable = std::ranges::find_if(names, is_exact_name);
  location_.database = usable == names.end() ? kUnusedDatabase : *usable;
  return check_not_stopped();
}

Result<admin::SqlRows> Target::run_command(const admin::EncodedRequest& request, Duration duration) {
  if (is_attached_) {
    const std::optional<int> timeout_ms = may_host_ ? std::nullopt : std::optional(wait_ms());
    const auto passed =
        library::kCall(location_.directory, timeout_ms, request.command.name, request.arguments);
    DQLITE_TRY_VALUE(auto packed, call_library(memory_, passed));
    return std::move(packed.answer);
  }

  DQLITE_TRY_VALUE(const Table result, query(launcher::call_sql(request), duration));
  const Cell value = result.rows.empty() ? Cell() : result.rows[0][0];
  if (value.type == Cell::Type::kNull) return admin::SqlRows();
  return value.type == Cell::Type::kText ? admin::to_rows(value.text)
                                         : admin::to_rows(std::stoll(value.text));
}

// --- databases ---

Status Target::choose_database(Database which) {
  DQLITE_TRY_VALUE(std::vector<std::string> names, database_names());
  if (!std::ranges::all_of(names, codec::is_file_store)) std::erase_if(names, codec::is_file_store);
  const auto is_usable = [this](const std::string& name) {
    std::error_code ignored;
    return is_exact_name(name) &&
           (!location_.is_local() || std::filesystem::exists(location_.directory / name, ignored));
  };
  const auto usable = std::ranges::find_if(names, is_usable);
  if (names.empty())
    return {Code::kNotFound, "the node has no database yet; name one, as in " + location_.options("app.db")};
  if (which == Database::kAny || (names.size() == 1 && is_exact_name(names.front()))) {
    location_.database = usable == names.end() ? names.front() : *usable;
    return Status::ok();
  }
  return {Code::kInvalid, "the node has " + std::to_string(names.size()) + " databases; name one, as in " +
                              location_.options(names.front())};
}

// A write to an unknown database creates it, so a typo would add one to the cluster.
Status Target::check_name(Database which, bool& is_new) {
  const std::string name = location_.database;
  const std::string file = location_.directory / name;
  if (std::error_code ignored; location_.is_local() && std::filesystem::exists(file, ignored))
    return Status::ok();
  const Result<std::vector<std::string>> names = database_names();
  if (!names) return names.status();
  if (std::ranges::any_of(*names, [&name](const std::string& each) { return is_listed_as(name, each); }))
    return Status::ok();
  // The other members may have created it.
  if (!has_leader())
    return {Code::kNotFound,
            "this node has no database " + name + ", and no leader is known; see dqlite-ctl status"};

  is_new = names->empty() && which == Database::kOnlyOrNew;
  if (is_new) return Status::ok();

  const std::string nearest = codec::nearest_name(name, *names);
  std::string advice =
      names->empty() ? "it has no databases yet." : "its databases are " + listed(*names, "and") + ".";
  if (!nearest.empty()) advice = "did you mean " + base::shell_word(nearest) + "?";
  if (std::ranges::any_of(*names, codec::is_file_store)) advice.append(" ").append(kFileStoreAdvice);
  return {Code::kNotFound,
          formatted("the cluster has no database {}: it was dropped or has not been created yet, or the name "
                    "is mistyped; {} To create it from a backup, run on a member of a cluster that has a "
                    "leader: dqlite-ctl restore FILE --database {}",
                    name, advice, base::shell_word(location_.is_local() ? file : "DIRECTORY/" + name))};
}

Status Target::open_database(Database which) {
  DQLITE_TRY(check_not_paged());

  bool is_new = false;
  DQLITE_TRY(location_.database.empty() ? choose_database(which) : check_name(which, is_new));
  return open_chosen(is_new);
}

bool Target::is_database_lost() {
  if (!is_attached_ || location_.database.empty()) return false;
  const Progress progress("checking " + one_line(location_.database), [this] { memory_.interrupt(); });
  const Result<bool> is_lost = call(admin::kIsLost(location_.database));
  return is_lost.is_ok() && *is_lost;
}

Status Target::open_chosen(bool is_new) {
  if (!location_.is_local()) return check_not_stopped();
  DQLITE_TRY(attach_to_node());

  std::string uri = file_uri(location_.directory / location_.database) + "?vfs=dqlite";
  uri += "&read=" + read_mode_ + "&timeout=" + std::to_string(wait_ms()) + "ms";
  if (!limits_transactions_) uri += "&max_transaction=" + std::to_string(parameter::kMaxTransaction.highest);

  DQLITE_TRY_VALUE(SqlConnection opened, SqlConnection::open(uri, is_new));
  if (ignores_schema_) DQLITE_TRY(opened.query(kIgnoreSchema));
  database_.emplace(std::move(opened));
  return check_not_stopped();
}

Result<Table> Target::query_any_database(const std::string& sql, const std::string& activity,
                                         Duration duration, const std::function<std::string()>& detail) {
  DQLITE_TRY(choose_database(Database::kAny));
  for (int attempt = 1;; attempt++) {
    const std::string chosen = location_.database;
    const Status opened = open_chosen(false);
    const auto run = [&] {
      const Progress::Output output = detail ? Progress::Output::kAlsoLogs : Progress::Output::kTerminalOnly;
      const Progress progress(activity, interrupter(), detail, "", output);
      return query(location_.is_local() ? sql : kIgnoreSchema + sql, duration);
    };
    Result<Table> result = opened ? run() : opened;
    if (result || stop_signal() != 0 || attempt == kMostChoices || !choose_database(Database::kAny) ||
        location_.database == chosen)
      return result;
  }
}

Result<Table> Target::query(const std::string& sql, Duration duration) {
  if (location_.is_local()) return connection().query(sql);
  Table result;
  DQLITE_TRY(run_on_leader(sql, duration, {}, keep_in(result)));
  return result;
}

Status Target::run_on_leader(const std::string& sql, Duration duration, const TakeRows& take_part,
                             const TakeRows& take_last) {
  // On a connection without a node, the busy timeout extends the wait for the leader's answer.
  const int answer_ms = duration == Duration::kLong && !timeout_ms_ ? kLongAnswerMs : kShortestAnswerMs;
  DQLITE_TRY(memory_.query("PRAGMA busy_timeout = " + std::to_string(answer_ms)));
  DQLITE_TRY(check_not_stopped());
  return run_remotely(memory_, remote_name(location_.database), sql, wait_ms(), take_part, take_last);
}

Result<Table> Target::query_aside(const std::string& sql) const {
  if (location_.is_local()) {
    const std::string uri = file_uri(location_.directory / location_.database) +
                            "?vfs=dqlite&read=local&timeout=" + std::to_string(kShortestContactMs);
    DQLITE_TRY_VALUE(SqlConnection database, SqlConnection::open(uri));
    return database.query(sql);
  }

  DQLITE_TRY_VALUE(SqlConnection memory, SqlConnection::open(":memory:"));
  Table result;
  DQLITE_TRY(
      run_remotely(memory, remote_name(location_.database), sql, kShortestContactMs, {}, keep_in(result)));
  return result;
}

Status Target::run_script(const std::string& sql, const TakeRows& take_part, const TakeRows& take_last) {
  if (!location_.is_local()) return run_on_leader(sql, Duration::kLong, take_part, take_last);
  // A connection on the leader has the same settings.
  DQLITE_TRY(connection().query("PRAGMA foreign_keys = ON"));
  DQLITE_TRY(connection().query("PRAGMA busy_timeout = " + std::to_string(wait_ms())));
  Status done = connection().run_script(sql, take_part, take_last);
  if (!done || !connection().has_open_transaction()) return done;
  return {Code::kRefused, extension::kScriptLacksCommit};
}

}  // namespace dqlite::ctl
