#include "extension/programs/ctl/setup/final_check.h"

#include <algorithm>
#include <iostream>
#include <thread>
#include <utility>

#include "codec/base/clock.h"
#include "extension/node/report/verdict.h"
#include "extension/programs/ctl/setup/listed_machines.h"
#include "extension/programs/ctl/setup/service_data.h"
#include "extension/programs/ctl/setup/systemd.h"
#include "extension/programs/ctl/terminal/table.h"
#include "extension/programs/ctl/terminal/terminal.h"

namespace dqlite::ctl {
namespace {

constexpr std::chrono::milliseconds kCheckInterval{250};
// A large copy or a migration takes longer. Without --single, the operator need not wait for it.
constexpr std::chrono::seconds kLongestStart{60};
// A program that crashes at its start, or opens the database then, usually does so within this time.
constexpr std::chrono::seconds kSettleTime{3};

bool is_ready(Target& node) {
  const Result<std::string> cause = node.why_not_ready();
  return cause.is_ok() && cause->empty();
}

// Returns why the node is not ready, or an empty text.
std::string await_node(const Setup& setup, Target& node, bool has_all_machines, Deadline deadline) {
  if (is_ready(node)) return "";

  // A node that has a cluster needs a few seconds after its restart, even if a machine is down.
  const bool was_member = ServiceData(setup.options).has_cluster_data();
  if (!has_all_machines) deadline = Clock::now() + (was_member ? 2 * kSettleTime : std::chrono::seconds(0));

  for (std::string copied; Clock::now() < deadline && stop_signal() == 0;) {
    std::this_thread::sleep_for(kCheckInterval);
    if (is_ready(node)) return "";
    if (!has_all_machines || !setup.options.has("single")) continue;

    // The last machine must see the service serve, however long its copy of the data takes.
    const std::string earlier = std::exchange(copied, node.copy_progress());
    if (copied != earlier) deadline = Clock::now() + kLongestStart;
  }
  if (has_all_machines) return "its node is not ready yet";
  // A further machine may be about to join a cluster that works.
  const bool is_first = !was_member && own_machine(setup.options.machines()) == setup.first_machine;
  return is_first ? "its node waits for the other machines"
                  : "its node is not ready yet, and not all machines are running";
}

// `service` is unset without --single.
ServiceReport await_units(const Setup& setup, Target& node, std::optional<ServiceObserver> service,
                          Deadline deadline) {
  for (Deadline settled_at = Clock::now() + kSettleTime;; std::this_thread::sleep_for(kCheckInterval)) {
    ServiceReport report = check_units(setup);
    if (report.has_failure() || stop_signal() != 0) return report;
    if (report.is_starting) settled_at = Clock::now() + kSettleTime;
    if (service) {
      const Result<std::vector<LockReport>> answer = node.locks();
      service->note(answer, Clock::now());
      service->add_outcome(report);
    }

    const bool is_settled = Clock::now() >= std::min(settled_at, deadline);
    if (report.has_failure() || (is_settled && (!service || service->has_outcome()))) return report;
  }
}

// Returns an empty text if the node does not answer.
std::string ask_for_failover(Target& node) {
  const Result<ClusterReport> health = node.health();
  const Result<std::vector<LockReport>> locks = node.locks();
  if (!health || !locks) return "";

  const std::optional<extension::Failover> failover = extension::judge_failover({health->members, *locks});
  return failover ? failover->text() : "";
}

Status report_unready_node(const Setup& setup, Target& node, const std::string& cause,
                           bool has_all_machines) {
  // A spare is never ready.
  const bool is_spare = setup.options.value("role") == word_of(ReportedRole::kSpare);
  if (setup.options.has("single") && has_all_machines && !is_spare) {
    const Result<std::string> reason = node.why_not_ready();
    return {Code::kRefused,
            formatted("{} has not started, because {}: {}; see 'sudo dqlite-ctl status', and run: {}",
                      setup.service, cause, reason ? *reason : reason.status().message(),
                      journal_command(setup.node_unit()))};
  }

  std::cerr << "\nNot checked: " << setup.service << " has not started, because " << cause
            << ". To check it later, run: sudo dqlite-ctl status\n";
  return Status::ok();
}

}  // namespace

Status check_started_units(const Setup& setup, Target& node, ServiceObserver::Expectation expectation) {
  const Deadline deadline = Clock::now() + kLongestStart;
  const std::string activity = "waiting for " + setup.service;
  const bool has_all_machines = with_progress(
      activity, {}, [&] { return std::ranges::all_of(setup.options.machines(), is_running_machine); });
  const std::string cause =
      with_progress(activity, {}, [&] { return await_node(setup, node, has_all_machines, deadline); });
  if (!cause.empty()) return report_unready_node(setup, node, cause, has_all_machines);

  if (!has_all_machines) expectation.may_need_more_steps = true;
  std::optional<ServiceObserver> service;
  if (setup.options.has("single")) service.emplace(setup, expectation, Clock::now());

  const ServiceReport report =
      with_progress(activity, {}, [&] { return await_units(setup, node, service, deadline); });
  if (!service || report.has_failure()) return print_report(setup, report);
  if (stop_signal() != 0)
    return {Code::kRefused, "interrupted before " + setup.service + " was seen to serve"};
  return print_report(setup, report, ask_for_failover(node));
}

Status print_report(const Setup& setup, const ServiceReport& report, const std::string& failover) {
  for (const ServiceProblem& problem : report.problems) {
    if (problem.is_failure)
      return {Code::kRefused, "the service does not work: " + problem.text + journal_lines(setup.service)};
  }

  std::cerr << "\n";
  for (const std::string& text : report.confirmed) std::cerr << "Checked: " << one_line(text) << ".\n";
  for (const std::string& text : report.unchecked) std::cerr << "Not checked: " << one_line(text) << ".\n";
  if (!failover.empty()) std::cerr << "failover: " << one_line(failover) << "\n";
  for (const ServiceProblem& problem : report.problems)
    std::cerr << "warning: " << one_line(problem.text) << "\n";
  std::cerr << "To repeat these checks, and to see all machines, run: sudo dqlite-ctl status\n";
  return Status::ok();
}

}  // namespace dqlite::ctl
