#include "raft/locks/service_memory.h"

#include <ranges>

#include "codec/base/text/lists.h"

namespace dqlite::raft {
namespace {

using ServiceState = codec::RunReport::Service;
using LauncherEnding = codec::LauncherDetails::Ending;

}  // namespace

void ServiceMemory::inherit(const std::vector<codec::LockView>& views, Deadline now) {
  for (const codec::LockView& view : views) {
    if (view.report.service == ServiceState::kUnknown || services_.size() >= kMaxServices) continue;

    // A launcher may have started since.
    if (view.report.service == ServiceState::kStopped && services_.contains(view.name)) continue;

    Service& service = services_[view.name];
    service.served_at = time_before(now, view.down_ms);
    service.has_crashed = view.has_crashed;
    service.failed_members.insert(view.failed_members.begin(), view.failed_members.end());
    if (view.report.service == ServiceState::kStopped) service.stopped_at = now - kDownTime;
  }
}

void ServiceMemory::note(const codec::LockRequest& request, Context context, Deadline now) {
  const bool is_claim = request.action == codec::LockRequest::Action::kClaim;
  const bool has_run = request.fence.is_set();
  if (request.report.service == ServiceState::kUnknown) {
    // The program now runs without checks, so it would never be seen to serve.
    if (is_claim && has_run && context.is_from_holder) services_.erase(request.name);
    return;
  }

  // A delayed or repeated release must not bring back a service that was forgotten.
  if (is_claim && services_.size() < kMaxServices) services_.try_emplace(request.name, Service{now});
  const auto found = services_.find(request.name);
  if (found == services_.end()) return;

  Service& service = found->second;
  if (!is_claim) return note_release(service, request, now);

  if (!context.has_launchers) note_start(service, now);
  service.stopped_at.reset();
  if (has_run && context.is_from_holder) note_renewal(service, request, now);
}

// A service that was stopped gets the whole time for its start. A restart must not hide a program that keeps exiting.
void ServiceMemory::note_start(Service& service, Deadline now) {
  if (!service.stopped_at) return;
  if (!service.has_crashed || now >= *service.stopped_at + kDownTime) service.served_at = now;
}

void ServiceMemory::note_renewal(Service& service, const codec::LockRequest& request, Deadline now) {
  Run& run = service.run;
  if (run.epoch != request.fence.epoch) run = {request.fence.epoch, now};
  if (request.report.service != ServiceState::kServing || request.is_stopping)
    return run.serves_since.reset();

  if (!run.serves_since) run.serves_since = now;
  if (service.has_crashed && now < *run.serves_since + kLastingTime) return;

  service.served_at = now;
  service.has_crashed = false;
  service.failed_members.erase(request.member);
  if (now >= *run.serves_since + kStableTime) service.failed_members.clear();
}

void ServiceMemory::note_release(Service& service, const codec::LockRequest& request, Deadline now) {
  if (request.details.ending == LauncherEnding::kFailed && request.fence.is_set()) {
    service.has_crashed = true;
    service.failed_members.insert(request.member);
  }

  // A program that keeps exiting with 0 right after its start has not been stopped by anybody.
  const bool is_brief = service.run.epoch != request.fence.epoch || now < service.run.began_at + kLastingTime;
  const bool exits_at_once = request.has_finished && is_brief;
  service.has_crashed |= exits_at_once;

  const bool keeps_exiting = exits_at_once && now >= service.served_at + kDownTime;
  const bool was_asked = !request.comes_last;
  const bool is_orderly = request.details.ending == LauncherEnding::kOrdinary &&
                          (was_asked || (request.has_finished && !keeps_exiting));
  service.stopped_at = is_orderly ? std::optional(now) : std::nullopt;
}

std::vector<std::string> ServiceMemory::names() const {
  return services_ | std::views::keys | std::ranges::to<std::vector>();
}

bool ServiceMemory::has_failed_on(const std::string& name, NodeId member) const {
  const auto found = services_.find(name);
  return found != services_.end() && found->second.failed_members.contains(member);
}

// The text has no figure that changes, because each new text is an event.
std::string ServiceMemory::down_problem(const Service& service, const codec::LockView& view,
                                        const Configuration& configuration) {
  std::string failed;
  for (const Member& member : configuration.members) {
    if (service.failed_members.contains(member.id)) base::append_item(failed, member.address);
  }

  const std::string down = "no run has served for " + std::to_string(kDownTime.count()) + " s or more";
  const std::string retire = "; to retire the service, run dqlite-ctl forget --single=" + view.name;
  if (view.is_tool) return down + ", and a tool has the lock on " + view.address + "; wait for its end";

  const bool has_launchers = view.fence.is_set() || !view.waiters.empty();
  if (service.has_crashed) {
    return formatted("{}, and the program has {}; see its log{}", down,
                     failed.empty() ? "exited" : "failed on " + failed, has_launchers ? "" : retire);
  }

  if (!has_launchers)
    return down + ", and no launcher runs; see the launchers' logs, and start them" + retire;
  if (!view.forward_problem.empty()) return down + ", and a launcher " + view.forward_problem;
  if (!view.fence.is_set() && view.ready_waiters() == 0)
    return down + ", and no launcher has a ready node and ready files; see their warnings and logs";
  return down + "; unless it is still starting, see its log on each machine";
}

void ServiceMemory::describe(codec::LockView& view, const Configuration& configuration, Deadline now) const {
  const auto found = services_.find(view.name);
  codec::RunReport& report = view.report;
  if (found == services_.end() || (view.is_running && report.service == ServiceState::kUnknown)) return;

  const Service& service = found->second;
  view.down_ms = static_cast<uint64_t>((now - service.served_at) / std::chrono::milliseconds(1));
  view.has_crashed = service.has_crashed;
  view.failed_members.assign(service.failed_members.begin(), service.failed_members.end());

  // The holder's own text is more exact.
  if (report.service == ServiceState::kFailing) return;

  if (service.stopped_at && (!view.fence.is_set() || view.is_tool) && view.waiters.empty()) {
    report.service = ServiceState::kStopped;
  } else if (now >= service.served_at + kDownTime) {
    report.service = ServiceState::kFailing;
    report.problem = down_problem(service, view, configuration);
  } else if (service.has_crashed || report.service == ServiceState::kUnknown) {
    report.service = ServiceState::kStarting;
  }
}

}  // namespace dqlite::raft
