// The subcommand that shows the members of a cluster, their problems, and the locks of `dqlite-run --single`.
#include <algorithm>
#include <iostream>
#include <map>

#include "codec/base/io/node_names.h"
#include "codec/base/io/small_file.h"
#include "codec/base/text/json.h"
#include "codec/base/text/lists.h"
#include "extension/node/report/report_rows.h"
#include "extension/node/report/verdict.h"
#include "extension/programs/ctl/setup/record/setup_files.h"
#include "extension/programs/ctl/setup/service_check.h"
#include "extension/programs/ctl/subcommand.h"
#include "extension/programs/ctl/terminal/terminal.h"

namespace dqlite::ctl {
namespace {

using base::shell_word;

// `--json` shows all other columns of a member.
constexpr std::string_view kInternalColumns[] = {"databases", "is_current", "is_plain"};

Cell report_cell(const extension::SqlValue& value) {
  if (const auto* number = std::get_if<int64_t>(&value))
    return {Cell::Type::kNumber, std::to_string(*number)};
  const auto* text = std::get_if<std::string>(&value);
  return text == nullptr ? Cell() : Cell{Cell::Type::kText, *text};
}

// Returns the encoding of the members or locks, for display.
template <typename Report>
Table report_table(const std::vector<Report>& reports) {
  const std::vector<std::string> names = extension::column_names<Report>();
  const auto is_shown = [](const std::string& name) {
    return !std::ranges::contains(kInternalColumns, name);
  };

  Table table;
  std::ranges::copy_if(names, std::back_inserter(table.columns), is_shown);
  for (const Report& report : reports) {
    const extension::SqlRow row = encode_row(report);
    std::vector<Cell>& cells = table.rows.emplace_back();
    for (size_t i = 0; i < row.size(); i++) {
      if (is_shown(names[i])) cells.push_back(report_cell(row[i]));
    }
  }
  return table;
}

Table status_table(const std::vector<MemberReport>& members) {
  const Table all = report_table(members);
  Table table{{"ID", "ADDRESS", "ROLE", "STATE", "LAG", "VERSION"}};
  for (size_t row = 0; row < members.size(); row++) {
    const MemberReport& member = members[row];
    const auto cell = [&](const char* column) { return all.at(row, column); };
    Cell state = cell(member.is_copying() ? "copy_progress" : "state");
    if (member.state == ReportedState::kSilent && member.silent_ms)
      state.text += " for " + std::to_string(*member.silent_ms / 1000) + " s";
    table.rows.push_back({cell("id"), cell("address"), cell("role"), state, cell("lag"), cell("version")});
  }
  return table;
}

std::string waiters_text(const LockReport& lock) {
  if (!lock.is_from_leader()) return "unknown without a leader";
  if (lock.waiting != 0U) return lock.waiting_on;
  if (lock.service == ServiceState::kStopped) return "nobody";
  return lock.holder ? "nobody: no failover" : "no machine is ready";
}

std::string holder_text(const LockReport& lock) {
  if (lock.address.empty()) return "-";
  // Without a majority, that machine stops its program.
  if (!lock.is_from_leader()) return lock.address + " (last known)";

  const bool is_special = lock.state == ProgramState::kStopping || lock.state == ProgramState::kTool;
  return is_special ? lock.address + " (" + lock.state.text() + ")" : lock.address;
}

void print_locks(const Invocation& invocation, const std::vector<LockReport>& locks) {
  Table table{{"LOCK", "HOLDER", "SINCE (UTC)", "WAITING"}};
  for (const LockReport& lock : locks)
    table.rows.push_back({report_cell(lock.name), report_cell(holder_text(lock)),
                          report_cell(lock.holder ? lock.since : "-"), report_cell(waiters_text(lock))});
  std::cout << "\n" << aligned_text(table);

  for (const LockReport& lock : locks) {
    const std::string prefix = "lock " + lock.name + ": ";
    if (!lock.forward_problem.empty()) std::cout << one_line(prefix + lock.forward_problem) << "\n";
    if (lock.service == ServiceState::kStopped) {
      const std::string forget = "forget --single=" + shell_word(lock.name);
      std::cout << prefix << "the service is stopped on all machines; start it or, to retire it, run: "
                << one_line(extension::command_line(forget, own_context(invocation))) << "\n";
    }

    if (lock.service == ServiceState::kServing && lock.failed_runs > 0U)
      std::cout << prefix << "the program serves again; recent runs that failed their health check: "
                << *lock.failed_runs << "\n";
  }
}

void print_files(const ClusterReport& health) {
  for (const MemberReport& member : health.members) {
    if (member.own.files.empty()) continue;

    std::cout << "files" << (member.address.empty() ? "" : " on ") << base::one_line(member.address) << ", "
              << base::one_line(member.own.files) << "\n";
  }
}

// Prints the highest level, because a member that is behind or has just started reports a lower one. The first level has no reason.
void print_feature_level(const ClusterReport& health) {
  const auto level_of = [](const MemberReport& member) { return member.own.feature_level.value_or(0); };
  const auto highest = std::ranges::max_element(health.members, {}, level_of);
  if (highest == health.members.end() || highest->own.feature_level_reason.empty()) return;

  std::cout << "feature level " << level_of(*highest) << ": "
            << base::one_line(highest->own.feature_level_reason) << "\n";
}

// Has no locks if the node does not answer that request. The members are shown in any case.
Result<ClusterReport> ask_for_report(Target& target) {
  DQLITE_TRY_VALUE(ClusterReport report, with_progress("asking the members", target.interrupter(),
                                                       [&target] { return target.health(); }));
  const Result<std::vector<LockReport>> locks =
      with_progress("asking the leader", target.interrupter(), [&target] { return target.locks(); });
  if (locks) report.locks = *locks;
  return report;
}

// One line of output, and the members that have reported it.
struct Warning {
  std::string text;
  // True if the text has a command for the machine of the member that has reported it.
  bool names_machine = false;
  std::vector<std::string> members{};
};

Warning warning_of(const Invocation& invocation, const MemberReport& member, const MemberAdvice& advice) {
  extension::CommandContext context = own_context(invocation);
  if (advice.is_local) context = extension::context_on_machine(member.address, advice.directory);
  context.program = shell_word(program_invocation_name);
  return {extension::advice_text(advice, context), advice.is_local && !advice.command.empty()};
}

// Returns each advice once. A member that gives none, because it has not answered, is listed with its problem.
std::vector<Warning> collect_warnings(const Invocation& invocation, const ClusterReport& health) {
  std::vector<Warning> warnings;
  const auto add = [&warnings](const Warning& warning, const MemberReport& member) {
    const auto known = std::ranges::find(warnings, warning.text, &Warning::text);
    (known != warnings.end() ? *known : warnings.emplace_back(warning)).members.push_back(member.address);
  };

  std::vector<std::string> advisers;  // without spares, which know little of the cluster
  for (const MemberReport& member : health.members) {
    if (member.own.advice && member.role != ReportedRole::kSpare) advisers.push_back(member.address);
    for (const MemberAdvice& advice : member.advice()) {
      if (!is_needless(advice, health)) add(warning_of(invocation, member, advice), member);
    }
  }
  for (Warning& warning : warnings) {
    if (warning.members == advisers) warning.members.clear();
  }

  for (const MemberReport& member : health.members) {
    // The advisers have named a silent member already.
    if (member.own.advice || (member.silent_ms && !advisers.empty())) continue;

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

void print_failover_note(const ClusterReport& health) {
  const auto regular_members =
      std::ranges::count_if(health.members, [](const MemberReport& each) { return each.is_replica != true; });
  if (regular_members != 2 && health.members.size() != 2) return;

  std::cout
      << "note: two machines have no failover: writes stop while a voter is down; failover needs three voters\n";
}

// Prints one note for each cause.
void print_stale_reads(const ClusterReport& health) {
  std::map<std::string, std::string> members_by_cause;
  for (const MemberReport& member : health.members) {
    const std::optional<extension::FreshReads>& reads = member.own.reads;
    if (reads && !reads->obstacle.empty())
      base::append_item(members_by_cause[reads->obstacle], member.address);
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

extension::CommandContext own_context(const Invocation& invocation) {
  std::string options;
  for (const char* name : {"database", "node_directory", "node", "tls"}) {
    if (invocation.line.values.contains(name))
      base::append_item(options, launcher::option_text(name) + " " + shell_word(invocation.option(name)),
                        " ");
  }
  return {.options = options, .program = shell_word(program_invocation_name)};
}

Status show_status(const Invocation& invocation) {
  DQLITE_TRY_VALUE(const ClusterReport health, ask_for_report(invocation.target));
  DQLITE_TRY(check_not_stopped());
  const ServiceReport units = check_local_units(invocation.target.location());
  const bool is_healthy = extension::is_healthy(health) && !units.has_failure();
  // Without locks, no machine is active, and scripts expect only the members.
  const bool has_locks = !health.locks.empty();
  const std::optional<extension::Failover> failover = has_locks ? judge_failover(health) : std::nullopt;

  if (invocation.wants_json()) {
    std::cout << "{\"healthy\": " << (is_healthy ? "true" : "false") << ", \"members\":\n"
              << json_array(report_table(health.members))
              << (has_locks ? ",\n\"single\":\n" + json_array(report_table(health.locks)) : "")
              << (failover ? ",\n\"failover\": " + base::json_string(failover->text()) : "")
              << (units.problems.empty() ? "" : ",\n\"service\":\n" + problems_json(units)) << "}\n";
  } else {
    std::cout << aligned_text(status_table(health.members));
    if (has_locks) print_locks(invocation, health.locks);
    print_files(health);
    if (failover) std::cout << "failover: " << base::one_line(failover->text()) << "\n";
    print_feature_level(health);
    print_warnings(collect_warnings(invocation, health));
    for (const ServiceProblem& problem : units.problems)
      std::cout << "warning: " << one_line(problem.text) << "\n";
    if (health.has_member_in(ReportedState::kLeaderless) && !health.has_member_in(ReportedState::kLeader))
      std::cout << "note: without a leader, these are the last known roles; votes may have moved since\n";
    print_stale_reads(health);
    print_failover_note(health);
  }
  return is_healthy ? Status::ok() : Status::unexplained(Code::kRefused);  // the warnings have said why
}

}  // namespace dqlite::ctl
