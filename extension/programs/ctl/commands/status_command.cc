// The subcommand that shows the members of a cluster, their problems, and the locks of `dqlite-run --single`.
#include <algorithm>
#include <iostream>
#include <map>

#include "codec/base/io/node_names.h"
#include "codec/base/io/small_file.h"
#include "codec/base/text/lists.h"
#include "extension/node/advice/advice.h"
#include "extension/node/json_text.h"
#include "extension/programs/ctl/contact/failover_answer.h"
#include "extension/programs/ctl/setup/record/setup_files.h"
#include "extension/programs/ctl/setup/service_check.h"
#include "extension/programs/ctl/subcommand.h"
#include "extension/programs/ctl/terminal/terminal.h"

namespace dqlite::ctl {
namespace {

using base::shell_word;

// True if the members' answers together show that an advice is not needed. The member that gives it may be cut off.
bool is_needless(const HealthReport& health, AdviceKind kind) {
  if (kind == AdviceKind::kRecover) return health.has_member_in(ReportedState::kLeader);

  bool has_progress = false;
  int working_members = 0;
  for (const MemberHealth& member : health.members) {
    if (member.is_replica || member.is_copy_blocked) continue;

    if (member.is_copying) has_progress = true;
    if (member.state == ReportedState::kLeader || member.state == ReportedState::kFollower ||
        member.state == ReportedState::kRunning)
      working_members++;
  }
  if (kind == AdviceKind::kFound) return has_progress && working_members >= 3;
  return has_progress && kind == AdviceKind::kChangeRole;
}

bool is_healthy_member(const MemberHealth& member) {
  // A spare is never ready.
  if (member.is_unready && member.role != ReportedRole::kSpare) return false;
  return member.state != ReportedState::kNew &&
         std::ranges::none_of(member.advice, &MemberAdvice::is_failure);
}

Table status_table(const HealthReport& health) {
  Table table{{"ID", "ADDRESS", "ROLE", "STATE", "LAG", "VERSION"}};
  for (size_t row = 0; row < health.members.size(); row++) {
    const MemberHealth& member = health.members[row];
    const auto cell = [&](const char* column) { return health.table.at(row, column); };
    Cell state = cell(member.is_copying ? "copy_progress" : "state");
    if (member.state == ReportedState::kSilent && member.silent_ms)
      state.text += " for " + std::to_string(*member.silent_ms / 1000) + " s";
    table.rows.push_back({cell("id"), cell("address"), cell("role"), state, cell("lag"), cell("version")});
  }
  return table;
}

std::string waiters_text(const Table& locks, size_t row) {
  if (locks.at(row, "waiting").type == Cell::Type::kNull) return "unknown without a leader";
  if (locks.at(row, "waiting").text != "0") return locks.at(row, "waiting_on").text;
  if (locks.at(row, "service").text == extension::kServiceStopped) return "nobody";
  return locks.at(row, "holder").type == Cell::Type::kNull ? "no machine is ready" : "nobody: no failover";
}

Table lock_table(const Table& locks) {
  Table table{{"LOCK", "HOLDER", "SINCE (UTC)", "WAITING"}};
  for (size_t row = 0; row < locks.rows.size(); row++) {
    Cell holder = locks.at(row, "address");
    if (const std::string state = locks.at(row, "state").text; state == "stopping" || state == "tool")
      holder.text.append(" (").append(state).append(")");
    // Without a majority, that machine stops its program.
    if (locks.at(row, "waiting").type == Cell::Type::kNull && holder.type != Cell::Type::kNull)
      holder.text = locks.at(row, "address").text + " (last known)";
    table.rows.push_back({locks.at(row, "name"),
                          holder,
                          locks.at(row, "since"),
                          {Cell::Type::kText, waiters_text(locks, row)}});
  }
  return table;
}

void print_locks(const Invocation& invocation, const Table& locks) {
  const extension::CommandContext context{.options = own_options(invocation),
                                          .program = shell_word(program_invocation_name)};

  std::cout << "\n" << aligned_text(lock_table(locks));
  for (size_t row = 0; row < locks.rows.size(); row++) {
    const std::string problem = locks.at(row, "forward_problem").text;
    const std::string lock = "lock " + locks.at(row, "name").text + ": ";
    if (!problem.empty()) std::cout << base::one_line(lock + problem) << "\n";
    if (locks.at(row, "service").text == extension::kServiceStopped) {
      const std::string forget = "forget --single=" + shell_word(locks.at(row, "name").text);
      std::cout << lock << "the service is stopped on all machines; start it or, to retire it, run: "
                << one_line(extension::command_line(forget, context)) << "\n";
    }

    const std::string failed_runs = locks.at(row, "failed_runs").text;
    if (locks.at(row, "service").text == "serving" && !failed_runs.empty() && failed_runs != "0")
      std::cout << lock
                << "the program serves again; recent runs that failed their health check: " << failed_runs
                << "\n";
  }
}

void print_files(const HealthReport& health) {
  for (const MemberHealth& member : health.members) {
    if (member.files.empty()) continue;

    std::cout << "files" << (member.address.empty() ? "" : " on ") << base::one_line(member.address) << ", "
              << base::one_line(member.files) << "\n";
  }
}

// Prints the highest level, because a member that is behind or has just started reports a lower one. The first level has no reason.
void print_feature_level(const HealthReport& health) {
  const auto highest = std::ranges::max_element(health.members, {}, &MemberHealth::feature_level);
  if (highest == health.members.end() || highest->feature_level_reason.empty()) return;

  std::cout << "feature level " << highest->feature_level << ": "
            << base::one_line(highest->feature_level_reason) << "\n";
}

// Returns no rows if the node does not answer. The members are shown in any case.
Table known_locks(Target& target) {
  const Result<Table> locks =
      with_progress("asking the leader", target.interrupter(), [&target] { return target.locks(); });
  return locks ? *locks : Table{};
}

// One line of output, and the members that have reported it.
struct Warning {
  std::string text;
  // True if the text has a command for the machine of the member that has reported it.
  bool names_machine = false;
  std::vector<std::string> members{};
};

Warning warning_of(const Invocation& invocation, const MemberHealth& member, const MemberAdvice& advice) {
  extension::CommandContext context{own_options(invocation)};
  if (advice.is_local) context = extension::context_on_machine(member.address, advice.directory);
  context.program = shell_word(program_invocation_name);
  return {extension::advice_text(advice, context), advice.is_local && !advice.command.empty()};
}

// Returns each advice once. A member that gives none, because it has not answered, is listed with its problem.
std::vector<Warning> collect_warnings(const Invocation& invocation, const HealthReport& health) {
  std::vector<Warning> warnings;
  const auto add = [&warnings](const Warning& warning, const MemberHealth& member) {
    const auto known = std::ranges::find(warnings, warning.text, &Warning::text);
    (known != warnings.end() ? *known : warnings.emplace_back(warning)).members.push_back(member.address);
  };

  std::vector<std::string> advisers;  // without spares, which know little of the cluster
  for (const MemberHealth& member : health.members) {
    if (member.has_reported && member.role != ReportedRole::kSpare) advisers.push_back(member.address);
    for (const MemberAdvice& advice : member.advice) {
      if (!is_needless(health, advice.kind)) add(warning_of(invocation, member, advice), member);
    }
  }
  for (Warning& warning : warnings) {
    if (warning.members == advisers) warning.members.clear();
  }

  for (const MemberHealth& member : health.members) {
    // The advisers have named a silent member already.
    if (member.has_reported || (member.silent_ms && !advisers.empty())) continue;

    if (!member.problem.empty()) {
      add({member.problem}, member);
    } else if (member.silent_ms) {
      add({member.address + " is not responding"}, member);
    }
  }
  return warnings;
}

void print_warnings(const std::vector<Warning>& warnings) {
  for (const Warning& warning : warnings) {
    const std::string members = base::join(warning.members);
    const bool names_members = warning.names_machine || warning.text.starts_with(members + " ");
    const std::string prefix = members.empty() || names_members ? "" : members + ": ";
    std::cout << "warning: " << one_line(prefix + warning.text) << "\n";
  }
}

void print_failover_note(const HealthReport& health) {
  const auto regular_members = std::ranges::count(health.members, false, &MemberHealth::is_replica);
  if (regular_members != 2 && health.members.size() != 2) return;

  std::cout
      << "note: two machines have no failover: writes stop while a voter is down; failover needs three voters\n";
}

// Prints one note for each cause.
void print_stale_reads(const HealthReport& health) {
  std::map<std::string, std::string> members_by_cause;
  for (const MemberHealth& member : health.members) {
    if (member.reads.starts_with(extension::kReadsAreLocal))
      base::append_item(members_by_cause[member.reads.substr(extension::kReadsAreLocal.size())],
                        member.address);
  }
  for (const auto& [cause, members] : members_by_cause)
    std::cout << "note: reads may be stale on " << one_line(members) << ": " << one_line(cause) << "\n";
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
  for (const char* name : {"database", "node_directory", "node", "tls"}) {
    if (invocation.line.values.contains(name))
      base::append_item(options, launcher::option_text(name) + " " + shell_word(invocation.option(name)),
                        " ");
  }
  return options;
}

Status show_status(const Invocation& invocation) {
  Target& target = invocation.target;
  const Result<HealthReport> health =
      with_progress("asking the members", target.interrupter(), [&target] { return target.health(); });
  DQLITE_TRY(health);
  const Table locks = known_locks(target);
  DQLITE_TRY(check_not_stopped());
  const ServiceReport units = check_local_units(target.location());
  const bool is_healthy = std::ranges::all_of(health->members, is_healthy_member) && !units.has_failure();
  // Without locks, no machine is active, and scripts expect only the members.
  const std::string failover = locks.rows.empty() ? "" : failover_answer(*health, locks);

  if (invocation.wants_json()) {
    std::string failover_json;
    if (!failover.empty()) extension::append_json_text(failover_json, failover);
    std::cout << "{\"healthy\": " << (is_healthy ? "true" : "false") << ", \"members\":\n"
              << json_array(health->table)
              << (locks.rows.empty() ? "" : ",\n\"single\":\n" + json_array(locks))
              << (failover.empty() ? "" : ",\n\"failover\": " + failover_json)
              << (units.problems.empty() ? "" : ",\n\"service\":\n" + problems_json(units)) << "}\n";
  } else {
    std::cout << aligned_text(status_table(*health));
    if (!locks.rows.empty()) print_locks(invocation, locks);
    print_files(*health);
    if (!failover.empty()) std::cout << "failover: " << base::one_line(failover) << "\n";
    print_feature_level(*health);
    print_warnings(collect_warnings(invocation, *health));
    for (const ServiceProblem& problem : units.problems)
      std::cout << "warning: " << one_line(problem.text) << "\n";
    if (health->has_member_in(ReportedState::kLeaderless) && !health->has_member_in(ReportedState::kLeader))
      std::cout << "note: without a leader, these are the last known roles; votes may have moved since\n";
    print_stale_reads(*health);
    print_failover_note(*health);
  }
  return is_healthy ? Status::ok() : Status::unexplained(Code::kRefused);  // the warnings have said why
}

}  // namespace dqlite::ctl
