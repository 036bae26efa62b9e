#include "raft/locks/lock_server.h"

#include <utility>

namespace dqlite::raft {
namespace {

Status not_the_lock_server() {
  return {Code::kNotLeader, "the member that was asked is not the leader"};
}

}  // namespace

// Returns true if this node leads.
bool LockServer::follow_leadership() {
  const Term term = core_.role() == Role::kLeader ? core_.term() : 0;
  if (term == term_) return term != 0;

  term_ = term;
  arbiter_.reset();
  if (term != 0) arbiter_.emplace(loop_.now(), core_.configuration(), weight_of_);
  for (const auto& [ticket, pending] : std::exchange(pending_, {}))
    answer(pending.from, {pending.id, not_the_lock_server()});
  return term != 0;
}

void LockServer::handle(net::ConnectionId from, const net::LockCall& call) {
  if (!follow_leadership()) return answer(from, {call.id, not_the_lock_server()});

  arbiter_->inherit_services(call.last_views, loop_.now());
  const Status handled = arbiter_->handle(call.request, core_.configuration(), loop_.now());
  if (!handled.is_ok()) return answer(from, {call.id, handled});
  advance();

  const uint64_t ticket = next_ticket_++;
  pending_[ticket] = {from, call.id};
  confirm_([this, ticket](const Status& confirmed) {
    const auto found = pending_.find(ticket);
    if (found != pending_.end()) found->second.is_confirmed = confirmed.is_ok();
  });
}

void LockServer::tick(bool awaits_voters) {
  if (follow_leadership() && awaits_voters) arbiter_->postpone_first_start();
  advance();
}

// Returns true if it has appended a change. The core refuses while another change is under way.
bool LockServer::advance() {
  if (!follow_leadership()) return false;

  std::optional<HeldLock> change = arbiter_->next_change(core_.configuration(), loop_.now());
  return change && core_.set_lock(std::move(*change)).is_ok();
}

bool LockServer::may_answer() {
  return core_.is_configuration_committed() && !arbiter_->next_change(core_.configuration(), loop_.now());
}

bool LockServer::answer_confirmed() {
  if (pending_.empty()) return false;
  if (advance()) return true;
  if (!arbiter_ || !may_answer()) return false;

  std::vector<Pending> confirmed;
  std::erase_if(pending_, [&](const auto& each) {
    if (each.second.is_confirmed) confirmed.push_back(each.second);
    return each.second.is_confirmed;
  });
  if (confirmed.empty()) return false;

  const std::vector<codec::LockView> views = arbiter_->views(core_.configuration(), loop_.now());
  show_here_(views);
  for (const Pending& pending : confirmed) answer(pending.from, {pending.id, Status::ok(), views});
  return false;
}

void LockServer::answer(net::ConnectionId to, const net::LockReply& reply) {
  if (to == 0) return answer_here_(reply);
  network_.reply(to, reply);
}

}  // namespace dqlite::raft
