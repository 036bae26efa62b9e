#include "tests/sim/sim_lease.h"

#include <utility>

#include "tests/sim/sim_process.h"

namespace dqlite::raft::sim {

using vfs::LeasePhase;

SimLease::SimLease(SimHost& host, sharing::Acquire request)
    : host_(host),
      request_(std::move(request)),
      state_(sim_timings(), checks_, std::chrono::microseconds(kIdleTimeout)) {
  checks_.on_failure([this](const Status& reason) { host_.world.checker.fail(reason.message()); });
}

bool SimLease::poll() {
  state_.begin_wait(now(), now());
  // TCP would end a link that has lost a message.
  if (link_ != nullptr && (!link_->is_open() || state_.is_server_silent(now()))) lose_link();
  if (link_ == nullptr && now() >= paused_until_) send_request();
  receive_reply();
  send(state_.heartbeat(now()));
  state_.end_wait(now());
  schedule_maintenance();
  return is_granted();
}

// A link is used again after a release, so the loss of a proposal may end a later lease.
void SimLease::send_request() {
  if (!host_.is_up()) return;
  link_ = std::move(host_.process()->follower().idle_link);
  if (link_ == nullptr || !link_->is_open()) link_ = SimLink::dial(host_);
  if (link_ == nullptr) return;
  link_->send([request = request_](SimLeaseServer& server, const SimLink::Handle& from) {
    server.acquire(from, request);
  });
  state_.handle_request(host_.boot_time(), now());
}

void SimLease::receive_reply() {
  if (state_.phase() != LeasePhase::kRequested) return;
  if (std::exchange(link_->has_waiting, false)) state_.handle_waiting(now());
  const std::optional<Result<sharing::Grant>> reply = std::exchange(link_->grant, std::nullopt);
  if (!reply) return;
  if (*reply) return state_.handle_grant(**reply, now());
  lose_link();
  paused_until_ = now() + sim_timings().retry_pause;
}

void SimLease::lose_link() {
  std::exchange(link_, nullptr)->close();
  state_.handle_link_lost();
}

void SimLease::send(const vfs::LeaseState::Output& output) {
  using LinkAction = vfs::LeaseState::LinkAction;
  if (output.heartbeat) link_->send(&SimLeaseServer::heartbeat);
  if (output.link == LinkAction::kRelease && link_->is_open()) {
    link_->send(&SimLeaseServer::release);
    host_.process()->follower().idle_link = std::move(link_);
  } else if (output.link != LinkAction::kKeep) {
    lose_link();
  }
  if ((link_ != nullptr) != (state_.phase() >= LeasePhase::kRequested))
    host_.world.checker.fail("the phase of a lease does not match its link");
}

SimLink::Handle SimLease::take_link() {
  state_.end();
  return std::move(link_);
}

void SimLease::maintain() {
  const bool has_writer = host_.is_up() && host_.process()->database().write_lock().holder() != nullptr;
  const bool is_wanted = state_.is_wanted(has_writer, now());
  if (!is_wanted) receive_reply();
  if (is_active) state_.touch();
  const vfs::LeaseState::Output output = state_.tick(has_writer, now());
  if (output.link == vfs::LeaseState::LinkAction::kRelease)
    host_.world.counters[is_wanted ? Count::kLeasesInactive : Count::kLeasesUnwanted]++;
  send(output);
}

// This is the thread of the LeaseClient.
void SimLease::schedule_maintenance() {
  if (state_.phase() == LeasePhase::kIdle || std::exchange(is_scheduled_, true)) return;
  host_.world.timeline.after(micros_of(sim_timings().lease_check), [weak = weak_from_this()] {
    const std::shared_ptr<SimLease> self = weak.lock();
    if (self == nullptr) return;
    self->is_scheduled_ = false;
    if (!self->host_.is_paused()) self->maintain();
    self->schedule_maintenance();
  });
}

}  // namespace dqlite::raft::sim
