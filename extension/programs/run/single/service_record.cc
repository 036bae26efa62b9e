#include "extension/programs/run/single/service_record.h"

#include <algorithm>

namespace dqlite::launcher {
namespace {

using Service = codec::RunReport::Service;

// A longer gap between two renewals counts as a stall of the cluster or the launcher. The threshold is half the timeout, within these bounds.
constexpr std::chrono::milliseconds kShortestStall = codec::kIdleClaimInterval + codec::kClaimInterval;
constexpr std::chrono::milliseconds kLongestStall{2000};
// After a failed run, the next one is reported if it does not serve within this time.
constexpr std::chrono::milliseconds kQuickStartTime{5000};

std::string seconds_text(Clock::duration time) {
  return std::to_string(std::chrono::ceil<std::chrono::seconds>(time).count()) + " s";
}

uint32_t failed_runs_after(const codec::RunReport& run) {
  return run.failed_runs + (run.service == Service::kFailing ? 1 : 0);
}

}  // namespace

ServiceRecord::ServiceRecord(std::optional<HealthLimits> health, bool has_ports, uint32_t failed_runs,
                             bool is_unit)
    : health_(health), has_ports_(has_ports) {
  if (health_ || has_ports_ || is_unit) report_.service = Service::kStarting;
  report_.has_health_check = health_.has_value();
  report_.failed_runs = health_ ? failed_runs : 0;
}

ServiceRecord ServiceRecord::for_next_claim() const {
  return {health_, has_ports_, failed_runs_after(report_), is_service()};
}

void ServiceRecord::follow(const codec::RunReport& holder) {
  if (health_ && holder.has_health_check) report_.failed_runs = failed_runs_after(holder);
}

void ServiceRecord::begin_run(Deadline now) {
  if (!is_service()) return;

  // A program that is restarted under the same claim gets its start period again.
  check_ = port_ = {false, now};
  judged_at_ = serves_since_ = now;
}

void ServiceRecord::note_check(const std::string& failure, Deadline now) {
  failure_ = failure;
  if (failure.empty()) check_ = {true, now};
}

void ServiceRecord::note_open_port(Deadline now) {
  port_ = {true, now};
}

// A program cannot write without its cluster, and nothing checks it while its launcher is paused.
void ServiceRecord::exclude_outage(Deadline now) {
  const Deadline began = judged_at_.value_or(now);
  if (now - began <= std::clamp(health_.value_or(HealthLimits()).timeout / 2, kShortestStall, kLongestStall))
    return;

  for (Success* last : {&check_, &port_}) last->at += now - std::max(began, last->at);
}

Clock::duration ServiceRecord::allowed_time() const {
  const HealthLimits limits = health_.value_or(HealthLimits());
  const Clock::duration time = limits.timeout * (1 << std::min(report_.failed_runs, kMaxDoublings));
  return check_.has_occurred ? time : time + limits.start_period;
}

// Failures are reported before the program is replaced, so that the waiters count the run.
bool ServiceRecord::fails_check(Deadline now) const {
  if (!health_) return false;

  const Clock::duration time = now - check_.at;
  if (check_.has_occurred) return time >= health_->timeout / 2;
  if (report_.failed_runs != 0 && time >= std::min(kQuickStartTime, health_->timeout / 2)) return true;
  return time >= kClosedPortsTime || time >= health_->start_period + health_->timeout / 2;
}

std::string ServiceRecord::check_problem() const {
  std::string text =
      check_.has_occurred ? "its health check fails" : "its health check has not passed since its start";
  text += formatted(" ({}); it is moved or restarted after {} without a success",
                    failure_.empty() ? "no answer" : failure_, seconds_text(allowed_time()));
  if (report_.failed_runs < 1) return text + "; see its log";

  const std::string runs =
      report_.failed_runs == 1 ? "run has" : std::to_string(report_.failed_runs) + " runs have";
  return text + ", because the previous " + runs +
         " failed too; check its log, its load and the services that it needs";
}

bool ServiceRecord::serves(Deadline now) const {
  if (health_ && !check_.has_occurred) return false;
  return !has_ports_ || (is_forwarder_listening_ && port_.has_occurred && now - port_.at < kSilentPortsTime);
}

void ServiceRecord::judge(Deadline now) {
  if (!judged_at_) return;

  exclude_outage(now);
  judged_at_ = now;
  must_replace_ = health_ && now - check_.at >= allowed_time();

  report_.problem = fails_check(now) ? check_problem() : "";
  if (report_.problem.empty() && has_ports_ && now - port_.at >= kClosedPortsTime) {
    report_.problem = "no port of --forward has been open for " + seconds_text(kClosedPortsTime) +
                      "; unless it is still starting, see its log, or move it with dqlite-ctl switchover";
  }

  report_.service = serves(now) ? Service::kServing : Service::kStarting;
  if (!report_.problem.empty()) report_.service = Service::kFailing;
  if (report_.service != Service::kServing) serves_since_ = now;
  if (health_ && now - serves_since_ >= kTimeoutsUntilStable * health_->timeout) report_.failed_runs = 0;
}

}  // namespace dqlite::launcher
