#include "extension/programs/ctl/setup/cluster_service.h"

#include <algorithm>
#include <iostream>

namespace dqlite::ctl {

void ServiceObserver::note(const Result<std::vector<LockReport>>& answer, Deadline now) {
  const std::optional<uint64_t> earlier_epoch = service_.epoch;
  service_ = {};
  description_ = answer ? "no launcher has asked for the lock '" + lock_ + "'" : answer.status().message();
  for (const LockReport& each : answer ? *answer : std::vector<LockReport>()) {
    if (each.name != lock_) continue;

    service_ = each;
    description_ = each.description();
  }

  // A launcher that was started by hand on another machine may report no more than that the program runs.
  const bool works = service_.serves() || (service_.is_unchecked() && service_.has_program());
  if (!works || service_.epoch != earlier_epoch) works_since_.reset();
  if (works && !works_since_) works_since_ = now;

  has_run_ = has_run_ || service_.has_program();
  outcome_ = outcome_at(now);
}

ServiceObserver::Outcome ServiceObserver::outcome_at(Deadline now) const {
  if (works_since_ && (!expectation_.is_new_run || now >= *works_since_ + kLastingTime))
    return service_.serves() ? Outcome::kServes : Outcome::kUnchecked;
  if (expectation_.may_need_more_steps && !has_run_ && now >= began_at_ + kLastingTime)
    return Outcome::kNotStarted;

  // A run that has begun to serve in time may finish its probation.
  const Deadline deadline = began_at_ + kLongestWait;
  return works_since_.value_or(now) >= deadline ? Outcome::kFailed : Outcome::kOpen;
}

void ServiceObserver::add_outcome(ServiceReport& report) const {
  switch (outcome_) {
    case Outcome::kOpen:
      return;
    case Outcome::kServes:
      return report.confirmed.push_back(description_);
    case Outcome::kUnchecked:
      return report.unchecked.push_back(description_);
    case Outcome::kNotStarted:
      return report.unchecked.push_back(
          "the program of " + unit_ +
          " runs on no machine yet; it may be waiting for the other machines, or for your next step");
    case Outcome::kFailed:
      return report.problems.push_back(
          {(service_.serves() ? "no run of the program has lasted" : description_) +
           "; for the cause, run 'sudo dqlite-ctl status', and on each machine: " + journal_command(unit_) +
           "; if its start is only slow, run: sudo dqlite-ctl wait --service --timeout 10min"});
  }
}

void retire_service(Target& node, const std::string& lock) {
  const Result<std::vector<LockReport>> services = node.locks();
  const auto is_remembered = [&lock](const LockReport& each) {
    return each.name == lock && !each.is_unchecked();
  };
  if (!services || std::ranges::none_of(*services, is_remembered)) return;

  if (node.call(admin::kForget(lock)).is_ok()) {
    std::cerr << "The cluster has forgotten the service '" << lock
              << "', because no machine runs it with --single any more.\n";
    return;
  }
  std::cerr
      << "The cluster still knows the service '" << lock
      << "'. To retire it when no machine runs it any more, run on a member: sudo dqlite-ctl forget --single="
      << lock << "\n";
}

}  // namespace dqlite::ctl
