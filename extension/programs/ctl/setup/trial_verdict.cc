#include "extension/programs/ctl/setup/trial_verdict.h"

#include <algorithm>
#include <csignal>

#include "codec/base/text/lists.h"
#include "extension/open_plan.h"
#include "extension/programs/ctl/setup/systemd.h"
#include "extension/programs/ctl/terminal/wording.h"

namespace dqlite::ctl {

std::string explain_trial_failure(const Service& unit, const std::string& output,
                                  const std::string& journal) {
  if (unit.property("Result") == "exit-code" && !output.empty()) return output;

  if (unit.property("Result") == "timeout")
    return output +
           as_error_lines(
               "the trial has timed out; remove the cause that its output names, and repeat the setup");

  const bool was_filtered = unit.property("ExecMainStatus") == std::to_string(SIGSYS);
  const std::string hint = "its SystemCallFilter= has killed the process; allow at least @system-service";
  return output + (was_filtered ? as_error_lines(hint) : journal);
}

std::vector<std::string> warnings_in(const std::string& output) {
  constexpr std::string_view kOrigin = "dqlite-run: ";
  constexpr std::string_view kWarning = "warning: ";
  std::vector<std::string> warnings;
  for (std::string line : base::parts_of(output, "\n")) {
    if (!line.starts_with(kOrigin)) continue;

    line.erase(0, kOrigin.size());
    warnings.push_back(line.starts_with(kWarning) ? line.substr(kWarning.size()) : line);
  }
  return warnings;
}

std::vector<std::string> refused_databases_in(const std::string& output) {
  const std::string_view beginning = launcher::kRefusedChangeLine;
  std::vector<std::string> paths;
  for (const std::string& line : base::parts_of(output, "\n")) {
    if (line.starts_with(beginning)) paths.push_back(line.substr(beginning.size()));
  }
  return paths;
}

HealthVerdict judge_health_check(const std::string& value, const launcher::HealthResult& result,
                                 const std::vector<std::string>& ports) {
  using launcher::HealthResult;
  const Result<launcher::HealthCheck> check = launcher::HealthCheck::parse(value);
  if (!check) return {"invalid --health-check: " + check.status().message(), /*is_hopeless=*/true};
  if (result.kind == HealthResult::Kind::kPassed) return {};

  const std::string failure = "--health-check fails on the running service (" + result.failure + ")";
  const std::string port = std::to_string(check->address.port);
  if (result.cause == HealthResult::Cause::kRejected)
    return {
        failure +
            "; give a URL that answers plain HTTP without a login, and with a status below 400, or only the port, as in --health-check " +
            port,
        /*is_hopeless=*/true};
  if (result.cause == HealthResult::Cause::kUnhealthy)
    return {failure + "; unless that is temporary, repair the service, or give another URL"};

  if (ports.empty())
    return {"--health-check was not tried, because nothing listens on port " + port + " of this machine now"};
  if (std::ranges::contains(ports, port))
    return {failure + "; give the address on which the service listens, as in --health-check HOST:" + port};
  return {failure + ", which listens on port " + listed(ports, "and") +
              "; correct the port, or restart the service if you have changed its port",
          /*is_hopeless=*/true};
}

}  // namespace dqlite::ctl
