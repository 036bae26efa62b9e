// The subcommand that shows the members of a cluster, their problems, and the locks of `dqlite-run --single`.
#include <algorithm>
#include <cerrno>
#include <cstdlib>
#include <iostream>

#include "codec/base/io/node_files.h"
#include "codec/base/io/node_names.h"
#include "codec/base/text/lists.h"
#include "extension/node/advice/advice.h"
#include "extension/node/json_text.h"
#include "extension/programs/ctl/setup/service_check.h"
#include "extension/programs/ctl/setup/setup_files.h"
#include "extension/programs/ctl/subcommand.h"
#include "extension/programs/ctl/terminal/terminal.h"

namespace dqlite::ctl {
namespace {

using base::shell_word;

bool has_member_in_state(const Table& health, const std::string& state) {
  for (size_t row = 0; row < health.rows.size(); row++) {
    if (health.at(row, "state").text == state) return true;
  }
  return false;
}

bool is_copying(const Table& health, size_t row) {
  return health.at(row, "copy_progress").type != Cell::Type::kNull &&
         health.at(row, "state").text != "unreachable" &&
         health.at(row, "silent_ms").type == Cell::Type::kNull;
}

// True if the members' answers together show that a command is not needed. The member that advises it may be cut off, or may
// run an older version, which knows nothing of the copies of others.
bool is_needless(const Table& health, const std::string& command) {
  if (command == "recover") return has_member_in_state(health, "leader");

  bool has_progress = false;
  int working_members = 0;
  for (size_t row = 0; row < health.rows.size(); row++) {
    if (health.at(row, "is_replica").text == "1" || health.at(row, "copy_obstacle").type != Cell::Type::kNull)
      continue;

    const std::string state = health.at(row, "state").text;
    if (is_copying(health, row)) has_progress = true;
    if (state == "leader" || state == "follower" || state == "running") working_members++;
  }
  if (command == "found") return has_progress && working_members >= 3;
  return has_progress && command.starts_with("role ");
}

// A spare is never ready. Nothing is known of a member whose `is_ready` is NULL, except that it runs.
Result<bool> judge_health(Target& target, const Table& health) {
  for (size_t row = 0; row < health.rows.size(); row++) {
    if (health.at(row, "is_ready").text == "0" && health.at(row, "role").text != "spare") return false;
    if (health.at(row, "advice").type == Cell::Type::kNull) continue;

    DQLITE_TRY_VALUE(
        const Table failures,
        target.connection().query("SELECT 1 FROM json_each(?) WHERE json_extract(value, '$.is_failure')",
                                  {health.at(row, "advice").text}));
    if (!failures.rows.empty()) return false;
  }
  return !has_member_in_state(health, "new");
}

Table status_table(const Table& health) {
  Table table{{"ID", "ADDRESS", "ROLE", "STATE", "LAG", "VERSION"}};
  for (size_t row = 0; row < health.rows.size(); row++) {
    Cell state = health.at(row, "state");
    if (state.text == "silent")
      state.text += " for " + std::to_string(std::stoll(health.at(row, "silent_ms").text) / 1000) + " s";
    if (is_copying(health, row)) state = health.at(row, "copy_progress");
    table.rows.push_back({health.at(row, "id"), health.at(row, "address"), health.at(row, "role"), state,
                          health.at(row, "lag"), health.at(row, "version")});
  }
  return table;
}

std::string waiters_text(const Table& locks, size_t row) {
  if (locks.at(row, "waiting").type == Cell::Type::kNull) return "unknown without a leader";
  if (locks.at(row, "waiting").text != "0") return locks.at(row, "waiting_on").text;
  return locks.at(row, "holder").type == Cell::Type::kNull ? "no machine is ready" : "nobody: no failover";
}

Table lock_table(const Table& locks) {
  Table table{{"LOCK", "HOLDER", "SINCE (UTC)", "WAITING"}};
  for (size_t row = 0; row < locks.rows.size(); row++) {
    Cell holder = locks.at(row, "address");
    if (locks.at(row, "state").text == "stopping") holder = {Cell::Type::kText, holder.text + " (stopping)"};
    table.rows.push_back({locks.at(row, "name"),
                          holder,
                          locks.at(row, "since"),
                          {Cell::Type::kText, waiters_text(locks, row)}});
  }
  return table;
}

void print_locks(const Table& locks) {
  std::cout << "\n" << aligned_text(lock_table(locks));
  for (size_t row = 0; row < locks.rows.size(); row++) {
    const std::string problem = locks.at(row, "forward_problem").text;
    const std::string lock = "lock " + locks.at(row, "name").text + ": ";
    if (!problem.empty()) std::cout << base::one_line(lock + problem) << "\n";

    const std::string failed_runs = locks.at(row, "failed_runs").text;
    if (locks.at(row, "service").text == "serving" && !failed_runs.empty() && failed_runs != "0")
      std::cout << lock
                << "the program serves again; recent runs that failed their health check: " << failed_runs
                << "\n";
  }
}

void print_files(const Table& health) {
  for (size_t row = 0; row < health.rows.size(); row++) {
    const std::string files = health.at(row, "files").text;
    const std::string address = health.at(row, "address").text;
    if (files.empty()) continue;

    std::cout << "files" << (address.empty() ? "" : " on ") << base::one_line(address) << ", "
              << base::one_line(files) << "\n";
  }
}

// Returns the leader's answer, or else that of another member. The text is empty if all of them are older.
std::string failover_of(const Table& health) {
  std::string answer;
  for (size_t row = 0; row < health.rows.size(); row++) {
    std::string own = health.at(row, "failover").text;
    const std::string state = health.at(row, "state").text;
    if (state == "leader" && !own.empty()) return own;
    if (!own.empty() && (answer.empty() || state == "follower")) answer = own;
  }
  return answer;
}

// The members take two seconds to notice a dead machine, but this command has just failed to connect to it.
std::string with_unreachable_members(const std::string& answer, const Table& health, const Table& locks) {
  for (size_t lock = 0; lock < locks.rows.size() && answer == "yes"; lock++) {
    size_t voters = 0;
    size_t survivors = 0;
    std::string missing;
    for (size_t row = 0; row < health.rows.size(); row++) {
      const std::string address = health.at(row, "address").text;
      const bool is_holder = address == locks.at(lock, "address").text;
      const bool is_unreachable = health.at(row, "state").text == "unreachable";
      if (is_holder && is_unreachable) return "no: the active machine, " + address + ", is not responding";
      if (health.at(row, "role").text != "voter") continue;

      voters++;
      if (is_unreachable) missing = address;
      if (!is_unreachable && !is_holder) survivors++;
    }
    if (!missing.empty() && 2 * survivors <= voters)
      return "no: the database would have no majority, because " + missing + " is not responding";
  }
  return answer;
}

// Prints the highest level, because a member that is behind or has just started reports a lower one. The first level has no reason.
void print_feature_level(const Table& health) {
  int64_t highest = 0;
  std::string reason;
  for (size_t row = 0; row < health.rows.size(); row++) {
    const int64_t level = std::strtoll(health.at(row, "feature_level").text.c_str(), nullptr, 10);
    if (level <= highest) continue;

    highest = level;
    reason = health.at(row, "feature_level_reason").text;
  }
  if (!reason.empty()) std::cout << "feature level " << highest << ": " << base::one_line(reason) << "\n";
}

// Returns no rows if the node cannot tell, because it is older. The members are shown in any case.
Table known_locks(Target& target) {
  const Result<Table> locks = with_progress(
      "asking the leader", [&target] { target.interrupt(); }, [&target] { return target.locks(); });
  return locks ? *locks : Table{};
}

// One line of output, and the members that have reported it.
struct Warning {
  std::string text;
  std::vector<std::string> members;
};

// Returns the texts of a member's column `advice`.
Result<std::vector<std::string>> advice_of(const Invocation& invocation, const Table& health, size_t row) {
  DQLITE_TRY_VALUE(
      const Table items,
      invocation.target.connection().query(
          "SELECT json_extract(value, '$.text') AS text, json_extract(value, '$.command') AS command, "
          "json_extract(value, '$.directory') AS directory FROM json_each(?)",
          {health.at(row, "advice").text}));
  std::vector<std::string> texts;
  for (size_t i = 0; i < items.rows.size(); i++) {
    if (is_needless(health, items.at(i, "command").text)) continue;

    const std::string directory = items.at(i, "directory").text;
    extension::CommandContext context =
        directory.empty() ? extension::CommandContext{own_options(invocation)}
                          : extension::context_on_machine(health.at(row, "address").text, directory);
    context.program = shell_word(program_invocation_name);
    texts.push_back(extension::advice_text({items.at(i, "text").text, items.at(i, "command").text}, context));
  }
  return texts;
}

// Prints each advice once. A member that gives none, because it is older or has not answered, is shown with its problem.
Status print_warnings(const Invocation& invocation, const Table& health) {
  std::vector<Warning> warnings;
  std::vector<std::string> advisers;  // without spares, which know little of the cluster
  const auto add = [&warnings](const std::string& text, const std::string& member) {
    const auto known = std::ranges::find(warnings, text, &Warning::text);
    (known != warnings.end() ? *known : warnings.emplace_back(Warning{text, {}})).members.push_back(member);
  };
  for (size_t row = 0; row < health.rows.size(); row++) {
    if (health.at(row, "advice").type == Cell::Type::kNull) continue;
    if (health.at(row, "role").text != "spare") advisers.push_back(health.at(row, "address").text);
    DQLITE_TRY_VALUE(const std::vector<std::string> texts, advice_of(invocation, health, row));
    for (const std::string& text : texts) add(text, health.at(row, "address").text);
  }
  for (Warning& warning : warnings) {
    if (warning.members == advisers) warning.members.clear();
  }
  for (size_t row = 0; row < health.rows.size(); row++) {
    const bool is_silent = health.at(row, "silent_ms").type != Cell::Type::kNull;
    if (health.at(row, "advice").type != Cell::Type::kNull || (is_silent && !advisers.empty())) continue;
    const std::string address = health.at(row, "address").text;
    const std::string problem = health.at(row, "problem").text;
    if (is_silent || !problem.empty())
      add(problem.empty() ? address + " is not responding" : problem, address);
  }
  for (const Warning& warning : warnings) {
    const std::string members = base::join(warning.members);
    const bool needs_members = !members.empty() && !warning.text.starts_with(members + " ") &&
                               warning.text.find(" run on " + members + ": ") == std::string::npos;
    std::cout << "warning: " << one_line((needs_members ? members + ": " : "") + warning.text) << "\n";
  }
  return Status::ok();
}

void print_failover_note(const Table& health) {
  size_t regular_members = 0;
  for (size_t row = 0; row < health.rows.size(); row++) {
    if (health.at(row, "is_replica").text != "1") regular_members++;
  }
  if (regular_members != 2 && health.rows.size() != 2) return;

  std::cout
      << "note: two machines have no failover: writes stop while a voter is down; failover needs three voters\n";
}

// Returns the problems of the units that `dqlite-ctl setup` has set up for a local node, except one that the node reports itself.
ServiceReport check_local_units(const Location& location) {
  const std::optional<Setup> setup =
      location.is_local() ? setup_of_directory(location.directory) : std::nullopt;
  if (!setup) return {};

  ServiceReport report = check_units(*setup);
  const std::string changed = changed_units_warning(*setup);
  if (!changed.empty() && changed != base::read_note(location.directory.string() + base::kSetupWarningFile))
    report.problems.push_back({changed, /*is_failure=*/false});
  return report;
}

std::string problems_json(const ServiceReport& report) {
  Table table{{"text", "is_failure"}};
  for (const ServiceProblem& problem : report.problems)
    table.rows.push_back(
        {{Cell::Type::kText, problem.text}, {Cell::Type::kNumber, problem.is_failure ? "1" : "0"}});
  return json_array(table);
}

}  // namespace

std::string own_options(const Invocation& invocation) {
  std::string options;
  for (const char* name : {"database", "node", "tls"}) {
    if (invocation.line.values.contains(name))
      options +=
          std::string(options.empty() ? "--" : " --") + name + " " + shell_word(invocation.option(name));
  }
  return options;
}

Status show_status(const Invocation& invocation) {
  Target& target = invocation.target;
  const Result<Table> health = with_progress(
      "asking the members", [&target] { target.interrupt(); }, [&target] { return target.health(); });
  DQLITE_TRY(health);
  const Table locks = known_locks(target);
  DQLITE_TRY(check_not_stopped());
  const ServiceReport units = check_local_units(target.location());
  DQLITE_TRY_VALUE(const bool are_members_healthy, judge_health(target, *health));
  const bool is_healthy = are_members_healthy && !units.has_failure();
  // Without locks, no machine is active, and scripts expect only the members.
  const std::string failover =
      locks.rows.empty() ? "" : with_unreachable_members(failover_of(*health), *health, locks);

  if (invocation.wants_json()) {
    std::string failover_json;
    if (!failover.empty()) extension::append_json_text(failover_json, failover);
    std::cout << "{\"healthy\": " << (is_healthy ? "true" : "false") << ", \"members\":\n"
              << json_array(*health) << (locks.rows.empty() ? "" : ",\n\"single\":\n" + json_array(locks))
              << (failover.empty() ? "" : ",\n\"failover\": " + failover_json)
              << (units.problems.empty() ? "" : ",\n\"service\":\n" + problems_json(units)) << "}\n";
  } else {
    std::cout << aligned_text(status_table(*health));
    if (!locks.rows.empty()) print_locks(locks);
    print_files(*health);
    if (!failover.empty()) std::cout << "failover: " << base::one_line(failover) << "\n";
    print_feature_level(*health);
    DQLITE_TRY(print_warnings(invocation, *health));
    for (const ServiceProblem& problem : units.problems)
      std::cout << "warning: " << one_line(problem.text) << "\n";
    if (has_member_in_state(*health, "leaderless") && !has_member_in_state(*health, "leader"))
      std::cout << "note: without a leader, these are the last known roles; votes may have moved since\n";
    print_failover_note(*health);
  }
  return is_healthy ? Status::ok() : Status::unexplained(Code::kRefused);  // the warnings have said why
}

}  // namespace dqlite::ctl
