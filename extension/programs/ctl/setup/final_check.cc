#include "extension/programs/ctl/setup/final_check.h"

#include <algorithm>
#include <iostream>
#include <thread>

#include "codec/base/clock.h"
#include "extension/programs/ctl/setup/listed_machines.h"
#include "extension/programs/ctl/setup/service_data.h"
#include "extension/programs/ctl/setup/systemd.h"
#include "extension/programs/ctl/terminal/table.h"
#include "extension/programs/ctl/terminal/terminal.h"

namespace dqlite::ctl {
namespace {

constexpr std::chrono::milliseconds kCheckInterval{250};
// A large copy or a migration takes longer, and the operator need not wait for it.
constexpr std::chrono::seconds kLongestStart{60};
// A program that crashes at its start, or opens the database then, usually does so within this time.
constexpr std::chrono::seconds kSettleTime{3};

bool is_ready(Target& node) {
  const Result<std::string> cause = node.why_not_ready();
  return cause.is_ok() && cause->empty();
}

// Returns why the node is not ready, or an empty text.
std::string await_node(const Setup& setup, Target& node, Deadline deadline) {
  if (is_ready(node)) return "";

  // A node that has a cluster needs a few seconds after its restart, even if a machine is down.
  const bool has_all_machines = std::ranges::all_of(setup.options.machines(), is_running_machine);
  const bool was_member = ServiceData(setup.options).has_cluster_data();
  if (!has_all_machines) deadline = Clock::now() + (was_member ? 2 * kSettleTime : std::chrono::seconds(0));

  while (Clock::now() < deadline && stop_signal() == 0) {
    std::this_thread::sleep_for(kCheckInterval);
    if (is_ready(node)) return "";
  }
  if (has_all_machines) return "its node is not ready yet";
  // A further machine may be about to join a cluster that works.
  const bool is_first = !was_member && own_machine(setup.options.machines()) == setup.first_machine;
  return is_first ? "its node waits for the other machines"
                  : "its node is not ready yet, and not all machines are running";
}

ServiceReport await_units(const Setup& setup, Deadline deadline) {
  for (Deadline settled_at = Clock::now() + kSettleTime;; std::this_thread::sleep_for(kCheckInterval)) {
    ServiceReport report = check_units(setup);
    if (report.is_starting) settled_at = Clock::now() + kSettleTime;
    if (report.has_failure() || Clock::now() >= std::min(settled_at, deadline) || stop_signal() != 0)
      return report;
  }
}

}  // namespace

Status check_started_units(const Setup& setup, Target& node) {
  const Deadline deadline = Clock::now() + kLongestStart;
  const std::string activity = "waiting for " + setup.service;
  const std::string cause = with_progress(activity, {}, [&] { return await_node(setup, node, deadline); });
  if (!cause.empty()) {
    std::cerr << "\nNot checked: " << setup.service << " has not started, because " << cause
              << ". To check it later, run: sudo dqlite-ctl status\n";
    return Status::ok();
  }

  return print_report(setup, with_progress(activity, {}, [&] { return await_units(setup, deadline); }));
}

Status print_report(const Setup& setup, const ServiceReport& report) {
  for (const ServiceProblem& problem : report.problems) {
    if (problem.is_failure)
      return {Code::kRefused, "the service does not work: " + problem.text + journal_lines(setup.service)};
  }

  std::cerr << "\n";
  for (const std::string& text : report.confirmed) std::cerr << "Checked: " << one_line(text) << ".\n";
  for (const std::string& text : report.unchecked) std::cerr << "Not checked: " << one_line(text) << ".\n";
  for (const ServiceProblem& problem : report.problems)
    std::cerr << "warning: " << one_line(problem.text) << "\n";
  std::cerr << "To repeat these checks, and to see all machines, run: sudo dqlite-ctl status\n";
  return Status::ok();
}

}  // namespace dqlite::ctl
