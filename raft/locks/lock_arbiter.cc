#include "raft/locks/lock_arbiter.h"

#include <algorithm>
#include <tuple>
#include <utility>

namespace dqlite::raft {
namespace {

std::string address_in(const Configuration& configuration, NodeId id) {
  const Member* member = configuration.find(id);
  return member == nullptr ? "" : member->address;
}

// A launcher learns its epoch only when it starts its program.
bool is_from_holder(const codec::LockRequest& request, const std::optional<HeldLock>& holder) {
  if (!holder || holder->fence.claim != request.fence.claim) return false;
  return request.fence.epoch == 0 || request.fence.epoch == holder->fence.epoch;
}

// The lowest rank gets the lock.
std::tuple<bool, uint64_t, bool> rank_for_lock(NodeId member, uint64_t weight, const codec::LastRun& last) {
  const bool is_previous = member == last.member;
  return {is_previous && last.comes_last, weight, !is_previous};
}

Clock::duration gather_time(const Configuration& configuration) {
  const bool may_have_idle_waiters = configuration.has_service_locks() || configuration.members.size() > 1;
  return may_have_idle_waiters ? LockArbiter::kIdleGatherTime : LockArbiter::kGatherTime;
}

}  // namespace

bool is_later_run(const codec::LastRun& run, const codec::LastRun& other) {
  return std::tie(run.epoch, run.comes_last) > std::tie(other.epoch, other.comes_last);
}

codec::LockView view_of(const HeldLock& holder, const Configuration& configuration) {
  return {.name = holder.name,
          .fence = holder.fence,
          .member = holder.member,
          .address = address_in(configuration, holder.member),
          .since_unix_ms = holder.since_unix_ms,
          .takeover_ms = holder.takeover_ms};
}

// A member may have joined before the founder creates this object.
LockArbiter::LockArbiter(Deadline elected_at, const Configuration& configuration, WeightOf weight_of)
    : elected_at_(elected_at),
      gathers_until_(elected_at + gather_time(configuration)),
      weight_of_(std::move(weight_of)) {
  const bool is_new = configuration.voter_count() == 1 && configuration.feature_level < kFeatureLevelLocks;
  if (is_new || configuration.members.size() == 1) postpone_first_start();

  // This counts only if no node remembers a run, as after a power failure right after the first start.
  for (const HeldLock& held : configuration.locks) locks_[held.name].last_run.member = held.member;
}

void LockArbiter::inherit_services(const std::vector<codec::LockView>& views, Deadline now) {
  if (views.empty() || now >= elected_at_ + kInheritTime || std::exchange(has_inherited_, true)) return;
  services_.inherit(views, now);
}

void LockArbiter::postpone_first_start() {
  if (!first_start_) first_start_ = FirstStart{};
  first_start_->began_at.clear();
  first_start_->timed_out.clear();
}

// A holder's period begins when this leader first sees it, which is after the election and after the grant.
void LockArbiter::observe(const Configuration& configuration, Deadline now) {
  for (const HeldLock& held : configuration.locks) {
    Lock& lock = locks_[held.name];
    if (lock.holder == held) continue;

    lock.holder = held;
    const auto waiter = lock.waiters.find(held.fence.claim);
    const bool is_tool = waiter != lock.waiters.end() && waiter->second.request.details.is_tool;
    lock.tenure = {.renewed_at = now, .is_tool = is_tool};
    lock.successor = 0;
    lock.waiters.erase(held.fence.claim);
  }

  for (auto& [name, lock] : locks_) {
    if (configuration.find_lock(name) == nullptr) lock.holder.reset();
    std::erase_if(lock.returned, [now](const auto& each) { return now >= each.second; });
    std::erase_if(lock.waiters, [&](const auto& each) {
      const Waiter& waiter = each.second;
      return now > waiter.heard_at + kWaiterTimeout || configuration.find(waiter.request.member) == nullptr;
    });
  }
  std::erase_if(locks_, [](const auto& each) { return !each.second.holder && each.second.waiters.empty(); });
}

Status LockArbiter::handle(const codec::LockRequest& request, const Configuration& configuration,
                           Deadline now) {
  observe(configuration, now);
  if (configuration.find(request.member) == nullptr)
    return {Code::kRefused, "this node is not a member of the cluster, so it can hold no lock"};

  switch (request.action) {
    case codec::LockRequest::Action::kList:
      break;
    case codec::LockRequest::Action::kClaim:
      note_service(request, now);
      return claim(request, now);
    case codec::LockRequest::Action::kRelease:
      note_service(request, now);
      release(request, now);
      break;
    case codec::LockRequest::Action::kSwitchover:
      return switch_over(request, configuration, now);
    case codec::LockRequest::Action::kForget:
      return forget(request.name, now);
  }
  return Status::ok();
}

bool LockArbiter::has_launchers(const std::string& name) const {
  const auto found = locks_.find(name);
  if (found == locks_.end()) return false;

  const Lock& lock = found->second;
  return (lock.holder && !lock.tenure.is_released) || !queue_of(lock).empty();
}

void LockArbiter::note_service(const codec::LockRequest& request, Deadline now) {
  if (request.details.is_tool) return;

  ServiceMemory::Context context;
  if (const auto found = locks_.find(request.name); found != locks_.end()) {
    // A claim that was delayed beyond its release would make a stopped service look abandoned.
    const auto waiter = found->second.waiters.find(request.fence.claim);
    const bool has_left = waiter != found->second.waiters.end() && waiter->second.has_left;
    if (has_left && request.action == codec::LockRequest::Action::kClaim) return;

    context.is_from_holder = is_from_holder(request, found->second.holder);

    // Tools do not count, because a service that is started beside one needs the whole time for its start too.
    const Lock& lock = found->second;
    const auto is_for_program = [](const Waiter* each) { return !each->request.details.is_tool; };
    context.has_launchers = (lock.holder && !lock.tenure.is_released && !lock.tenure.is_tool) ||
                            std::ranges::any_of(queue_of(lock), is_for_program);
  }
  services_.note(request, context, now);
}

// Succeeds for an unknown name, because a request may be repeated.
Status LockArbiter::forget(const std::string& name, Deadline now) {
  if (is_gathering(now)) return {Code::kBusy, "the leader has not heard all launchers yet"};
  if (has_launchers(name)) {
    return {Code::kRefused,
            "cannot forget the service of the lock '" + name + "': it still has launchers; stop them first"};
  }

  services_.forget(name);
  return Status::ok();
}

// True if the configuration has the lock, or may get it.
bool LockArbiter::is_in_use(const std::string& name) const {
  const auto found = locks_.find(name);
  return found != locks_.end() && (found->second.holder || has_launchers(name));
}

Status LockArbiter::check_new_name(const std::string& name) const {
  size_t in_use = 0;
  size_t of_connections = 0;
  for (const auto& [other, lock] : locks_) {
    if (!is_in_use(other)) continue;

    in_use++;
    if (codec::is_connection_lock(other)) of_connections++;
  }

  if (codec::is_connection_lock(name) && of_connections >= kMaxConnectionLocks) {
    return {Code::kRefused, formatted("{}: the connections of the cluster already use {} names",
                                      codec::kTooManyLocks, kMaxConnectionLocks)};
  }
  if (in_use < kMaxLocks) return Status::ok();
  return {Code::kRefused,
          formatted("{}: the cluster already has {} names in use", codec::kTooManyLocks, kMaxLocks)};
}

Status LockArbiter::claim(const codec::LockRequest& request, Deadline now) {
  // The core would take a grant to this claim for a release.
  if (request.fence.claim == 0) return {Code::kInvalid, "malformed lock request: the claim has no number"};

  const bool has_started = request.fence.epoch != 0;
  if (!has_started && !is_in_use(request.name)) DQLITE_TRY(check_new_name(request.name));

  const bool has_first_start = first_start_ && !codec::is_connection_lock(request.name);
  if (has_first_start && request.is_ready) {
    const Deadline began = first_start_->began_at.try_emplace(request.name, now).first->second;
    if (now >= began + kFirstStartTime) first_start_->timed_out.insert(request.name);
  }

  Lock& lock = locks_[request.name];
  note_run(lock, request);
  if (request.is_ready && !lock.first_ready_at) lock.first_ready_at = now;

  if (is_from_holder(request, lock.holder)) {
    if (has_first_start) first_start_->held.insert(request.name);
    // A node that stays unready after the grant must not keep the program from running elsewhere.
    if (has_started || request.is_ready) lock.tenure.renewed_at = now;
    lock.tenure.is_tool = request.details.is_tool;
    lock.tenure.is_running |= has_started && !request.details.is_tool;
    if (has_started) {
      lock.tenure.forward = request.forward;
      lock.tenure.obstacle = request.details.obstacle;
    }
    lock.tenure.forward_problem = request.forward_problem;
    lock.tenure.report = request.report;
    lock.tenure.waits = request.details.waits;
    lock.tenure.is_stopping = request.is_stopping;
    return Status::ok();
  }
  if (has_started) return Status::ok();  // the reply shows that the lock is lost

  const Deadline waits_since = time_before(now, request.waited_ms);
  Waiter& waiter = lock.waiters.try_emplace(request.fence.claim, Waiter{{}, now, waits_since}).first->second;
  waiter.request = request;
  waiter.heard_at = now;
  waiter.waits_since = std::min(waiter.waits_since, waits_since);  // an earlier claim may have been delayed
  return Status::ok();
}

void LockArbiter::note_run(Lock& lock, const codec::LockRequest& request) {
  if (!request.fence.is_set() || !is_from_holder(request, lock.holder)) {
    lock.is_witnessed |= request.last_run.is_witnessed;
    if (!lock.has_run && is_later_run(request.last_run, lock.last_run)) lock.last_run = request.last_run;
    return;
  }
  if (lock.tenure.is_released) return;  // a delayed renewal

  const bool comes_last = request.comes_last || lock.tenure.is_switching;
  lock.last_run = {request.member, request.fence.epoch, comes_last};
  lock.has_run = lock.is_witnessed = true;
}

void LockArbiter::release(const codec::LockRequest& request, Deadline now) {
  const auto found = locks_.find(request.name);
  if (found == locks_.end()) return;

  Lock& lock = found->second;
  note_run(lock, request);
  lock.waiters[request.fence.claim] = {request, now, now, true};
  for (const uint64_t connection : request.returned) {
    if (lock.returned.size() < codec::kMaxReturnedConnections)
      lock.returned.emplace(connection, now + kReturnTime);
  }
  if (!is_from_holder(request, lock.holder)) return;

  lock.tenure.is_released = true;
  if (request.successor != 0) lock.successor = request.successor;  // an earlier leader may have ordered it
}

Status LockArbiter::switch_over(const codec::LockRequest& request, const Configuration& configuration,
                                Deadline now) {
  const auto found = locks_.find(request.name);
  if (found == locks_.end() || !found->second.holder || found->second.holder->fence != request.fence)
    return Status::ok();  // that run has ended already

  Lock& lock = found->second;
  const bool keeps_successor =
      request.successor == lock.successor || (request.is_forced && request.successor == 0);
  if (lock.tenure.is_switching && keeps_successor) {
    lock.tenure.is_forced |= request.is_forced;
    return Status::ok();
  }

  const bool has_waiter = std::ranges::any_of(queue_of(lock), [&](const Waiter* waiter) {
    return waiter->request.is_ready && !waiter->request.details.is_tool &&
           (request.successor == 0 || waiter->request.member == request.successor);
  });
  if (!has_waiter) {
    const std::string where =
        request.successor == 0 ? "any machine" : address_in(configuration, request.successor);
    return {is_gathering(now) ? Code::kBusy : Code::kRefused,
            formatted("switchover refused: no launcher on a ready node waits for the lock '{}' on {}; start "
                      "the same dqlite-run command there",
                      request.name, where)};
  }

  lock.tenure.is_switching = true;
  lock.tenure.is_forced |= request.is_forced;
  lock.successor = request.successor;
  return Status::ok();
}

// Returns 0 if no member is preferred.
NodeId LockArbiter::first_holder_for(const codec::LockRequest& claim) const {
  if (!first_start_ || first_start_->held.contains(claim.name) ||
      first_start_->timed_out.contains(claim.name))
    return 0;
  return claim.successor;
}

bool LockArbiter::awaits_first_holder(const Lock& lock, const codec::LockRequest& next, Deadline now) const {
  const NodeId first = first_holder_for(next);
  if (!first_start_ || first == 0 || first == next.member) return false;

  const auto began = first_start_->began_at.find(next.name);
  if (began == first_start_->began_at.end() || now < began->second + kFirstClaimTime) return true;

  return std::ranges::any_of(queue_of(lock),
                             [first](const Waiter* waiter) { return waiter->request.member == first; });
}

// Nobody is awaited for a job that has finished, because each machine runs it in turn.
bool LockArbiter::awaits_restart(const Lock& lock, const codec::LockRequest& next,
                                 const Configuration& configuration, Deadline now) const {
  const codec::LastRun& last = lock.last_run;
  const Deadline began = lock.first_ready_at.value_or(now);
  if (last.epoch == 0 || last.comes_last || lock.is_witnessed || began >= elected_at_ + kRestartTime)
    return false;

  const std::vector<const Waiter*> queue = queue_of(lock);
  return std::ranges::any_of(configuration.members, [&](const Member& member) {
    const uint64_t weight = weight_of_ ? weight_of_(member.id) : 0;
    const bool is_preferred =
        rank_for_lock(member.id, weight, last) < rank_for_lock(next.member, next.weight, last);
    if (!is_preferred || member.id == next.member || leaving_.contains(member.id)) return false;

    const bool has_claimed =
        std::ranges::any_of(queue, [&](const Waiter* waiter) { return waiter->request.member == member.id; });
    return now < began + (has_claimed ? kRestartReadyTime : kRestartClaimTime);
  });
}

// Returns why the program would not work under this waiter, or an empty text.
std::string LockArbiter::obstacle_of(const Lock& lock, const codec::LockRequest& claim) const {
  // What the holder has too does not stop the program. An example is a web server in front of it, on the forwarded port.
  const std::string& obstacle = claim.details.obstacle;
  if (!obstacle.empty() && obstacle != lock.tenure.obstacle) return obstacle;
  if (!claim.report.files_problem.empty()) return claim.report.files_problem;
  return services_.has_failed_on(claim.name, claim.member) ? "its last run there has failed" : "";
}

std::vector<const LockArbiter::Waiter*> LockArbiter::queue_of(const Lock& lock) const {
  std::vector<const Waiter*> queue;
  for (const auto& [claim, waiter] : lock.waiters) {
    if (!waiter.has_left) queue.push_back(&waiter);
  }

  // Any preference would let the connections of one machine starve the others.
  if (!queue.empty() && codec::is_connection_lock(queue.front()->request.name)) {
    std::ranges::stable_sort(queue, {}, [](const Waiter* waiter) {
      return std::pair(!waiter->request.is_ready, waiter->waits_since);
    });
    return queue;
  }

  std::ranges::stable_sort(queue, {}, [&](const Waiter* waiter) {
    const codec::LockRequest& request = waiter->request;
    // The previous holder may have changes that no other machine has.
    const bool returns = request.member == lock.last_run.member && !lock.last_run.comes_last;
    const bool is_unfit = !returns && !obstacle_of(lock, request).empty();
    return std::tuple(!request.is_ready, leaving_.contains(request.member), request.member != lock.successor,
                      request.member != first_holder_for(request), is_unfit,
                      rank_for_lock(request.member, request.weight, lock.last_run), waiter->waits_since);
  });
  return queue;
}

std::optional<HeldLock> LockArbiter::next_change(const Configuration& configuration, Deadline now) {
  observe(configuration, now);
  for (const auto& [name, lock] : locks_) {
    if (lock.holder) {
      const Deadline expires_at =
          lock.tenure.renewed_at + std::chrono::milliseconds(lock.holder->takeover_ms);
      if (!lock.tenure.is_released && now < expires_at) continue;
    }

    const std::vector<const Waiter*> queue = queue_of(lock);
    if (!queue.empty() && queue.front()->request.is_ready) {
      const codec::LockRequest& next = queue.front()->request;
      // No machine is preferred for the lock of a connection.
      const bool awaits_others =
          !codec::is_connection_lock(name) && (is_gathering(now) || awaits_first_holder(lock, next, now) ||
                                               awaits_restart(lock, next, configuration, now));
      if (!awaits_others)
        return HeldLock{name, {0, next.fence.claim}, next.member, next.takeover_ms, next.unix_time_ms};
    }
    if (lock.holder) return HeldLock{name};
  }
  return std::nullopt;
}

codec::LockView LockArbiter::view_of_lock(const std::string& name, const Lock& lock,
                                          const Configuration& configuration) const {
  codec::LockView view{name};
  if (lock.holder) {
    view = view_of(*lock.holder, configuration);
    view.is_running = lock.tenure.is_running;
    view.is_tool = lock.tenure.is_tool;
    view.forward = lock.tenure.forward;
    view.forward_problem = lock.tenure.forward_problem;
    view.report = lock.tenure.report;
    view.is_stopping = lock.tenure.is_stopping;
    view.is_switching = lock.tenure.is_switching;
    view.is_forced = lock.tenure.is_forced;
    view.successor = lock.successor;
    if (!lock.tenure.waits.empty()) view.waits.push_back(view.address + ": " + lock.tenure.waits);
  }

  for (const auto& [connection, forgotten_at] : lock.returned) view.returned.push_back(connection);
  for (const Waiter* waiter : queue_of(lock)) {
    const codec::LockRequest& request = waiter->request;
    if (request.details.is_tool) continue;  // it would never run the program

    const std::string address = address_in(configuration, request.member);
    view.waiters.push_back(
        {request.member, address, request.is_ready, obstacle_of(lock, request), request.details.unreached});
    if (view.forward_problem.empty()) view.forward_problem = request.forward_problem;
    if (!request.details.waits.empty()) view.waits.push_back(address + ": " + request.details.waits);
  }
  return view;
}

std::vector<codec::LockView> LockArbiter::views(const Configuration& configuration, Deadline now) {
  observe(configuration, now);
  std::map<std::string, codec::LockView> by_name;
  for (const std::string& name : services_.names()) by_name[name] = {name};
  for (const auto& [name, lock] : locks_) {
    if (lock.holder || has_launchers(name)) by_name[name] = view_of_lock(name, lock, configuration);
  }

  std::vector<codec::LockView> views;
  for (auto& [name, view] : by_name) {
    services_.describe(view, configuration, now);
    views.push_back(std::move(view));
  }
  return views;
}

}  // namespace dqlite::raft
