#include "raft/locks/lock_client.h"

#include <algorithm>
#include <utility>

#include "raft/locks/lock_arbiter.h"

namespace dqlite::raft {
namespace {

// A member without a launcher asks this often, for its status.
constexpr std::chrono::seconds kLockRefreshInterval{1};
// Replaces that interval while it knows no lock. The configuration does not show a service that nobody runs.
constexpr std::chrono::seconds kLockSearchInterval{10};
constexpr std::chrono::seconds kLockViewLifetime{3};
// Must outlast the drain of forwarded connections, which comes between the end of a job and the stop of its node.
constexpr std::chrono::seconds kFinishedJobLifetime{15};

Status lock_call_timed_out(const Status& last_refusal) {
  if (last_refusal.code() == Code::kBusy) return last_refusal;
  return {
      Code::kNoQuorum,
      "no leader has answered: a majority of the cluster's voters (a quorum) must be running and reachable"};
}

// Never cuts inside a UTF-8 sequence.
void limit_problem(std::string& text) {
  size_t size = std::min(text.size(), codec::kMaxProblemBytes);
  while (size > 0 && (static_cast<uint8_t>(text[size]) & 0xc0) == 0x80) size--;
  text.resize(size);
}

std::vector<codec::LockView> service_locks(std::vector<codec::LockView> locks) {
  std::erase_if(locks, [](const codec::LockView& lock) { return codec::is_connection_lock(lock.name); });
  return locks;
}

}  // namespace

void LockClient::begin(codec::LockRequest request, Deadline deadline, LocksCompletion completion) {
  // Below that level the configuration cannot store a holder.
  if (core_.committed_configuration().feature_level < kFeatureLevelLocks)
    return completion->complete(
        Status(Code::kBusy, "this node has not reached the feature level of locks yet"));

  request.member = core_.self();
  for (std::string* text : {&request.forward_problem, &request.report.problem, &request.report.files_problem,
                            &request.details.obstacle, &request.details.waits})
    limit_problem(*text);
  const auto run = local_runs_.find(request.name);
  const bool is_release = request.action == codec::LockRequest::Action::kRelease;
  if (is_release && run != local_runs_.end() && run->second.fence == request.fence) local_runs_.erase(run);
  if (is_release && request.has_finished) finished_at_[request.name] = loop_.now();

  const uint64_t id = next_id_++;
  calls_[id] = {std::move(request), loop_.now(), deadline, std::move(completion)};
  send(id);
}

void LockClient::send(uint64_t id) {
  Call& call = calls_.at(id);
  const NodeId leader = core_.leader();
  if (leader == 0 || (call.asked == leader && call.asked_in == core_.term())) return;

  const net::LockCall message{id, call.request, views_for_new_leader()};
  if (leader != core_.self() && !network_.send_lock_call(leader, message)) return;

  call.asked = leader;
  call.asked_in = core_.term();
  if (leader == core_.self()) ask_here_(message);
}

std::vector<codec::LockView> LockClient::views_for_new_leader() const {
  if (!viewed_at_ || viewed_term_ == core_.term()) return {};

  std::vector<codec::LockView> views = views_;
  const auto age_ms = static_cast<uint64_t>((loop_.now() - *viewed_at_) / std::chrono::milliseconds(1));
  for (codec::LockView& view : views) view.down_ms += age_ms;
  return views;
}

void LockClient::handle_reply(const net::LockReply& reply) {
  const auto found = calls_.find(reply.id);
  if (found == calls_.end()) return;

  Call& call = found->second;
  if (reply.status.code() == Code::kNotLeader || reply.status.code() == Code::kBusy) {
    call.asked = 0;
    call.last_refusal = reply.status;
    return;
  }

  if (reply.status.is_ok()) {
    remember(call, reply.locks);
    call.completion->complete(reply.locks);
  } else if (reply.status.code() == Code::kRefused &&
             call.request.action == codec::LockRequest::Action::kClaim) {
    // These causes are temporary, because other locks may be released and a member may rejoin.
    // This node itself refuses after a final removal.
    call.completion->complete(Status(Code::kBusy, reply.status.message()));
  } else {
    call.completion->complete(reply.status);
  }
  calls_.erase(found);
}

void LockClient::take_views(const std::vector<codec::LockView>& views) {
  // The views of an earlier leader must first go to the server, with this node's next request.
  if (viewed_term_ != core_.term()) return;

  views_ = service_locks(views);
  viewed_at_ = loop_.now();
}

void LockClient::remember(const Call& call, const std::vector<codec::LockView>& locks) {
  views_ = service_locks(locks);
  viewed_at_ = loop_.now();
  viewed_term_ = call.asked_in;

  const codec::LockRequest& request = call.request;
  const codec::LockView lock = codec::lock_named(locks, request.name);
  // Followers need no link to each other, but LockAnswer::holder_endpoint comes from that link.
  const bool forwards = !request.forward.empty() && lock.is_running && lock.member != core_.self();
  if (forwards && !network_.answers(lock.member)) network_.wake(lock.member);

  const bool is_renewal = request.action == codec::LockRequest::Action::kClaim && request.fence.is_set();
  if (is_renewal && lock.fence == request.fence && !request.details.is_tool)
    local_runs_[request.name] = {request.fence, call.began_at + codec::time_to_stop(request.takeover_ms),
                                 request.is_stopping};
}

void LockClient::handle_link_lost(NodeId peer) {
  for (auto& [id, call] : calls_) {
    if (call.asked == peer) call.asked = 0;
  }
}

void LockClient::tick() {
  const Deadline now = loop_.now();
  std::erase_if(local_runs_, [now](const auto& each) { return now >= each.second.until; });
  std::erase_if(finished_at_, [now](const auto& each) { return now >= each.second + kFinishedJobLifetime; });
  std::erase_if(calls_, [now](const auto& each) {
    const Call& call = each.second;
    if (now >= call.deadline) call.completion->complete(lock_call_timed_out(call.last_refusal));
    return now >= call.deadline;
  });

  for (auto next = calls_.begin(); next != calls_.end();)
    send((next++)->first);  // an answer may erase the call
  maybe_refresh();
}

void LockClient::maybe_refresh() {
  const Configuration& committed = core_.committed_configuration();
  if (committed.feature_level < kFeatureLevelLocks || !calls_.empty() || core_.leader() == 0) return;

  const bool has_locks = committed.has_service_locks() || !views_.empty();
  const Index configuration = core_.committed_configuration_index();
  const bool is_recent =
      viewed_at_ && loop_.now() < *viewed_at_ + (has_locks ? kLockRefreshInterval : kLockSearchInterval);
  if (std::exchange(viewed_configuration_, configuration) == configuration && is_recent) return;
  refresh();
}

void LockClient::refresh() {
  if (calls_.empty())
    begin({}, loop_.now() + kLockRefreshInterval, std::make_shared<LocksCompletion::element_type>());
}

void LockClient::fail_all(const Status& reason) {
  for (const auto& [id, call] : std::exchange(calls_, {})) call.completion->complete(reason);
  local_runs_.clear();
}

std::set<std::string> LockClient::finished_jobs() const {
  std::set<std::string> names;
  for (const auto& [name, time] : finished_at_) names.insert(name);
  return names;
}

std::vector<codec::LockView> LockClient::own_connection_locks() const {
  const Configuration& committed = core_.committed_configuration();
  std::vector<codec::LockView> own;
  for (const HeldLock& held : committed.locks) {
    if (!held.is_of_service() && held.member == core_.self()) own.push_back(view_of(held, committed));
  }
  return own;
}

std::vector<LockStatus> LockClient::status() const {
  std::vector<LockStatus> locks;
  if (viewed_at_ && loop_.now() < *viewed_at_ + kLockViewLifetime) {
    for (const codec::LockView& view : views_) locks.push_back({view, true});
  } else {
    const Configuration& configuration = core_.committed_configuration();
    for (const HeldLock& held : configuration.locks) {
      if (held.is_of_service()) locks.push_back({view_of(held, configuration), false});
    }
  }

  for (LockStatus& lock : locks) {
    const auto run = local_runs_.find(lock.view.name);
    lock.is_active_here = run != local_runs_.end() && run->second.fence == lock.view.fence;
    if (lock.is_active_here) lock.view.is_stopping |= run->second.is_stopping;
  }
  return locks;
}

}  // namespace dqlite::raft
