// The subcommands of the archive.
#include <algorithm>
#include <atomic>
#include <iostream>
#include <limits>

#include "codec/base/text/lists.h"
#include "codec/base/text/quoting.h"
#include "codec/options/amounts.h"
#include "codec/options/settings.h"
#include "extension/archive/settings/utc_time.h"
#include "extension/programs/ctl/subcommand.h"
#include "extension/programs/ctl/terminal/terminal.h"
#include "extension/programs/ctl/terminal/wording.h"

namespace dqlite::ctl {
namespace {

constexpr int kLargestAmount = std::numeric_limits<int>::max();

// An archive has a folder for each cluster, which is named after its ID (extension/archive/format.h).
Status check_archive_root(const std::string& archive) {
  constexpr size_t kIdDigits = 32;
  const std::vector<std::string> parts = base::parts_of(archive, "/");
  for (size_t i = parts.size() - std::min<size_t>(parts.size(), 2); i < parts.size(); i++) {
    if (parts[i].size() != kIdDigits || parts[i].find_first_not_of("0123456789abcdef") != std::string::npos)
      continue;
    const std::string parent = archive.substr(0, archive.rfind(parts[i]));
    return {
        Code::kRefused,
        formatted(
            "there is no archive in {}: it is within the folder of one cluster; did you mean --archive {}?",
            archive, base::shell_word(parent.empty() ? "." : parent))};
  }
  return Status::ok();
}

// Runs a statement whose parameters ?1 and ?2 are the archive and the database, followed by `parameters`. These two are
// empty where the SQL function is to use its default.
Result<Table> query_archive(Target& target, Target::Database which, const std::string& activity,
                            const std::string& sql, SqlConnection::Parameters parameters = {}) {
  std::string archive = target.location().archive;
  const std::string database = target.location().database;
  if (target.location().is_local()) {
    // The named database may have been dropped, so any other one serves for the connection.
    const Status opened =
        database.empty() ? target.open_database(which) : target.query_any_database("SELECT 1").status();
    if (opened.code() == Code::kInvalid || stop_signal() != 0) return opened ? check_not_stopped() : opened;
    if (!opened && archive.empty())
      return Status(opened.code(), opened.message() + "; with --archive no node is needed");
    if (!opened)
      std::cerr << "warning: reading DQLITE_ARCHIVE without the node: " << one_line(opened.message()) << "\n";
    if (opened) archive.clear();
  }
  parameters.insert(parameters.begin(), {archive, database});
  std::atomic<int> percent{-1};
  Result<Table> result = [&] {
    const Progress progress(activity, target.interrupter(),
                            [&percent] { return percent < 0 ? "" : std::to_string(percent) + " %"; });
    return target.connection().query_with_progress(sql, parameters, percent);
  }();
  // A user may have named the archive itself like that, so only one in which nothing is found is suspect.
  if (!archive.empty() && (!result || result->rows.empty()) && stop_signal() == 0 &&
      !check_archive_root(archive)) {
    const Result<Table> spans = target.connection().query("SELECT 1 FROM dqlite_archive(?)", {archive});
    if (spans && spans->rows.empty()) return check_archive_root(archive);
  }
  // The node could not archive its newest transactions first.
  const Result<std::string> warning = call_library(target.connection(), library::kLastWarning());
  if (warning.is_ok() && !warning->empty()) std::cerr << "warning: " << one_line(*warning) << "\n";
  return result;
}

// Returns the time for an age such as 1h, and any other moment as it is.
std::string resolved(const std::string& moment) {
  namespace archive = extension::archive;
  const std::optional<std::chrono::seconds> age = archive::parse_age(codec::lower_case(moment));
  return age ? archive::time_text(archive::utc_now() - *age) + " UTC" : moment;
}

// Fails if nothing can be restored, or if the last drill had a problem.
Status list_archive(const Invocation& invocation) {
  DQLITE_TRY_VALUE(const Table spans,
                   query_archive(invocation.target, Target::Database::kAny, "listing the archive",
                                 "SELECT * FROM dqlite_archive(nullif(?1, '')) WHERE ?2 IS NOT NULL"));
  if (spans.rows.empty())
    return {
        Code::kNotFound,
        "nothing can be restored: the archive has no complete base; check its location or, if the node has just started, try again in a few seconds"};
  Table shown{{"CLUSTER", "FROM", "TO", "POSITION", "SIZE", "DRILL"}};
  std::string warnings;
  bool has_problem = false;  // the drill of the newest span
  for (size_t row = 0; row < spans.rows.size(); row++) {
    const auto value = [&](const char* column) { return spans.at(row, column); };
    const std::string cluster = value("cluster_id").text.substr(0, 8);
    has_problem = value("drill_problem").type != Cell::Type::kNull;
    if (has_problem) warnings += "warning: " + one_line(cluster + ": " + value("drill_problem").text) + "\n";
    Cell drill = value("drill_time");
    if (drill.type != Cell::Type::kNull) drill.text = (has_problem ? "problem " : "passed ") + drill.text;
    shown.rows.push_back({{Cell::Type::kText, cluster},
                          value("first_time"),
                          value("last_time"),
                          value("position"),
                          {Cell::Type::kText, size_text(std::stoull(value("bytes").text))},
                          drill});
  }
  invocation.list(spans, shown, warnings);
  return has_problem ? Status::unexplained(Code::kRefused) : Status::ok();  // the reason was printed above
}

Status check_archive(const Invocation& invocation) {
  // The check comes first, because it has the node archive its newest transactions.
  const Status checked = query_archive(invocation.target, Target::Database::kAny, "checking the archive",
                                       "SELECT dqlite_archive_check(nullif(?1, '')) WHERE ?2 IS NOT NULL")
                             .status();
  DQLITE_TRY(check_not_stopped());
  Status listed = list_archive(invocation);
  if (!listed && listed.reason() != Reason::kUnexplained && listed.code() != Code::kNotFound) return listed;
  std::cout.flush();
  if (checked || (listed.code() == Code::kNotFound && !invocation.target.location().is_local()))
    return listed;
  return {Code::kRefused, "the newest transactions cannot be restored: " + checked.message()};
}

// Calls a function of the node that returns a position.
Status order_archive(const Invocation& invocation, const std::string& function, const std::string& activity,
                     const std::string& outcome) {
  if (!invocation.target.location().is_local())
    return {Code::kInvalid, "'archive " + invocation.arguments[0] +
                                "' needs a running node; give --database, and not --archive"};
  DQLITE_TRY(invocation.target.query_any_database("SELECT 1"));
  const Progress progress(activity, invocation.target.interrupter());

  // The upload may take any time, so only the first answer has the timeout. The order itself reports any other failure.
  const Result<admin::OptionalText> silent = invocation.target.call(admin::kArchiveProbe());
  DQLITE_TRY(check_not_stopped());
  if (silent.is_ok() && silent->has_value())
    return {Code::kTimeout, "timed out waiting for the archive: " + silent->value() +
                                " is not responding; check the store, or wait longer with --timeout"};

  DQLITE_TRY_VALUE(const Table result,
                   invocation.target.connection().query("SELECT " + function + "() AS position"));
  invocation.report(result, outcome + result.at(0, "position").text);
  return Status::ok();
}

Status prune_archive(const Invocation& invocation) {
  const std::string cluster = invocation.arguments.size() > 1 ? invocation.arguments[1] : "";
  if (invocation.arguments.size() > 1)
    DQLITE_TRY(invocation.confirm("Delete the history of cluster " + one_line(cluster) +
                                  " from the archive permanently?"));
  DQLITE_TRY_VALUE(
      const Table json,
      query_archive(
          invocation.target, Target::Database::kAny, "pruning the archive",
          "SELECT dqlite_archive_prune(nullif(?1, ''), iif(?4 = '', NULL, ?3)) AS json WHERE ?2 IS NOT NULL",
          {cluster, invocation.arguments.size() > 1 ? "named" : ""}));
  DQLITE_TRY_VALUE(
      const Table result,
      invocation.target.connection().query(
          "SELECT json_extract(?1, '$.objects') AS objects, json_extract(?1, '$.bytes') AS bytes",
          {json.at(0, "json").text}));
  invocation.report(result, "deleted " + result.at(0, "objects").text + " objects, " +
                                size_text(std::stoull(result.at(0, "bytes").text)));
  return Status::ok();
}

}  // namespace

Status run_archive(const Invocation& invocation) {
  const std::vector<std::string>& words = invocation.arguments;
  const std::string action = words.empty() ? "check" : codec::lower_case(words[0]);
  const std::vector<std::string> actions = {"check", "list", "base", "prune", "choose"};
  if (!std::ranges::contains(actions, action))
    return {Code::kInvalid,
            "unknown action '" + one_line(words[0]) + "'; " +
                (!action.contains('/') ? suggestion(action, actions)
                                       : "did you mean --archive " + base::shell_word(words[0]) + "?")};
  if (action == "prune") return prune_archive(invocation);
  if (words.size() > 1)
    return {Code::kInvalid, "wrong number of arguments: only 'archive prune' takes a cluster"};
  warn_of_unreplicated(invocation.target);
  if (action == "check") return check_archive(invocation);
  if (action == "list") return list_archive(invocation);
  if (action == "base")
    return order_archive(invocation, "dqlite_archive_base", "writing a base",
                         "wrote a base; the archive is at ");
  return order_archive(invocation, "dqlite_archive_choose", "choosing this cluster",
                       "this cluster is now the latest in the archive, at ");
}

Status show_history(const Invocation& invocation) {
  const std::string most = codec::lower_case(invocation.option("most"));
  if (!most.empty() && most != "deleted" && most != "updated" && most != "inserted")
    return {Code::kInvalid,
            "invalid --most '" + most + "'; " + suggestion(most, {"deleted", "updated", "inserted"})};
  const std::string typed_limit =
      invocation.option("limit", most.empty() ? std::to_string(kLargestAmount) : "10");
  const std::optional<int> limit = codec::amount_of(typed_limit, 1, kLargestAmount, codec::Measure::kCount);
  if (!limit) return {Code::kInvalid, "invalid --limit '" + typed_limit + "': expected a number of rows"};
  DQLITE_TRY(invocation.target.check_not_paged());
  const std::string since = resolved(invocation.option("since", "1h"));
  DQLITE_TRY_VALUE(
      const Table changes,
      query_archive(invocation.target, Target::Database::kOnly, "reading the history",
                    "SELECT * FROM dqlite_history(?3, ?4, nullif(?1, ''), nullif(?2, '')) WHERE (?5 = '' OR "
                    "name = ?5 COLLATE NOCASE)" +
                        (most.empty() ? "" : formatted(" AND {} > 0 ORDER BY {} DESC", most, most)) +
                        " LIMIT " + std::to_string(*limit),
                    {since, invocation.option("until", "latest"), invocation.option("table")}));
  Table shown{{"TIME", "TABLE", "INSERTED", "UPDATED", "DELETED", "BEFORE"}};
  for (size_t row = 0; row < changes.rows.size(); row++) {
    const auto value = [&](const char* column) { return changes.at(row, column); };
    shown.rows.push_back({value("time"), value("name"), value("inserted"), value("updated"), value("deleted"),
                          value("before")});
  }
  if (shown.rows.empty() && !invocation.wants_json())
    std::cerr << "no such changes since " << one_line(since) << "\n";
  invocation.list(changes, shown);
  return Status::ok();
}

Result<Table> write_past_state(Target& target, const std::string& moment, const std::string& path,
                               Staleness staleness) {
  return query_archive(
      target, Target::Database::kOnly, "restoring " + one_line(path),
      "SELECT dqlite_restore(?3, ?4, nullif(?1, ''), nullif(?2, ''), nullif(?5, '')) AS json",
      {path, moment, staleness == Staleness::kAllowed ? "stale" : ""});
}

Status restore_moment(const Invocation& invocation) {
  const std::string path = codec::with_home(invocation.option("to"));
  if (path.empty() || invocation.option("at").empty() || !invocation.arguments.empty())
    return {Code::kInvalid,
            "a restore from the archive writes a new file; give --at MOMENT and --to FILE, and no argument"};
  if (!invocation.target.check_not_paged().is_ok()) {
    return {Code::kRefused,
            "cannot restore " + invocation.target.location().database +
                ": it is stored page by page, as a plain file of --files; get its past state with "
                "'dqlite-ctl files extract DIRECTORY --at MOMENT'"};
  }
  DQLITE_TRY(new_file_path(path, "the past state", "old.db"));
  DQLITE_TRY_VALUE(const Table json, write_past_state(invocation.target, invocation.option("at"), path,
                                                      staleness_of(invocation)));
  DQLITE_TRY_VALUE(
      const Table result,
      invocation.target.connection().query(
          "SELECT ?1 AS file, json_extract(?2, '$.position') AS position, json_extract(?2, '$.time') AS time, "
          "json_extract(?2, '$.checksum') AS checksum",
          {path, json.at(0, "json").text}));
  const std::string time = result.at(0, "time").text;
  invocation.report(result, formatted("wrote {}, the state at {}{}", path, result.at(0, "position").text,
                                      time.empty() ? "" : "; its last transaction was at " + time + " UTC"));
  return Status::ok();
}

}  // namespace dqlite::ctl
