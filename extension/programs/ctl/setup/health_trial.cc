#include "extension/programs/ctl/setup/health_trial.h"

#include <algorithm>
#include <thread>

#include "extension/programs/common/health_check.h"
#include "extension/programs/ctl/setup/listed_machines.h"
#include "extension/programs/ctl/terminal/terminal.h"
#include "extension/programs/ctl/terminal/wording.h"

namespace dqlite::ctl {
namespace {

using launcher::HealthResult;

constexpr std::chrono::seconds kHealthAnswerTime{10};
constexpr std::chrono::milliseconds kHealthAnswerInterval{20};
// A program that has just started may open its ports one after another, or answer before it has its routes.
constexpr std::chrono::seconds kHealthRetryTime{3};
constexpr std::chrono::milliseconds kHealthRetryInterval{500};

HealthResult attempt_health_check(const launcher::HealthCheck& check,
                                  const base::SocketAddresses& addresses) {
  launcher::HealthAttempt attempt(check, addresses, Clock::now());
  while (Clock::now() < attempt.began_at() + kHealthAnswerTime && stop_signal() == 0) {
    HealthResult result = attempt.advance(Clock::now());
    if (result.kind != HealthResult::Kind::kNotChecked) return result;
    std::this_thread::sleep_for(kHealthAnswerInterval);
  }
  return HealthResult::failed(HealthResult::Cause::kUnhealthy, "no answer");
}

HealthResult repeat_health_check(const launcher::HealthCheck& check, const RunOptions& options) {
  const base::Address own =
      base::parse_host_and_port(own_machine(options.machines())).value_or(base::Address{});
  const base::SocketAddresses addresses = launcher::addresses_of_local_program(check.address, own.host);

  for (const Deadline deadline = Clock::now() + kHealthRetryTime;;
       std::this_thread::sleep_for(kHealthRetryInterval)) {
    HealthResult result = attempt_health_check(check, addresses);
    if (result.kind == HealthResult::Kind::kPassed || Clock::now() >= deadline || stop_signal() != 0)
      return result;
  }
}

}  // namespace

HealthTrial try_health_check(const RunOptions& options, const std::vector<std::string>& ports) {
  const Result<launcher::HealthCheck> check = launcher::HealthCheck::parse(options.value("health_check"));
  if (!check) return {"invalid --health-check: " + check.status().message(), /*is_hopeless=*/true};

  const HealthResult result = repeat_health_check(*check, options);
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
