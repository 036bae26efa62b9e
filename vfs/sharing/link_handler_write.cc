// How a stand-in gets the write turn for another process.
#include <algorithm>
#include <utility>

#include "vfs/sharing/link_handler.h"

namespace dqlite::vfs {
namespace {

Status host_leaves() {
  return {Code::kBusy, "the process that runs the node is ending, and no other has taken over yet"};
}

HostWriter::Need need_of(const sharing::Acquire& request) {
  return request.is_again != 0 ? HostWriter::Need::kLock : HostWriter::Need::kLockAndTip;
}

}  // namespace

bool LinkHandler::serve(const sharing::Acquire& request) {
  asked_at_ = Clock::now();
  const Result<Database*> database = open(request.database);
  if (!database) return refuse(database.status());
  HostWriter& writer = lease_server_.node().writer(**database);
  std::unique_ptr<LeasedLock> lent =
      origin_ == Origin::kMember ? lease_server_.take_kept(member_, writer) : nullptr;
  if (lent == nullptr)
    lent = std::make_unique<LeasedLock>(lease_server_, writer, LockOwner{who_, origin_ != Origin::kMember});
  const Status taken = wait_in_queue(*lent, request);
  if (!taken || lease_server_.is_leaving()) {
    lent.reset();
    return refuse(lease_server_.is_leaving() ? host_leaves() : taken);
  }
  return answer<sharing::Grant>(deposit(std::move(lent)));
}

sharing::Grant LinkHandler::deposit(std::unique_ptr<LeasedLock> lent) {
  const uint64_t term = lent->grant.term;
  const uint64_t newest = lent->writer.database().committed().mark.index;
  upstream_lease_ = lent->grant.lease;
  lease_ = lease_server_.deposit(std::move(lent));
  return {lease_, term, std::max(databases_.applied_point().index, newest), newest};
}

Status LinkHandler::wait_in_queue(LeasedLock& lent, const sharing::Acquire& request) {
  BlockingWriteLock& write_lock = lent.writer.write_lock();
  while (!lease_server_.is_leaving()) {
    if (Status writable = become_writable(lent, request); !writable) return writable;
    const Deadline step = Clock::now() + databases_.timings().queue_report;
    const bool has_lock =
        write_lock.acquire(&lent) || write_lock.wait(&lent, step, BlockingWriteLock::kUnlimited);
    Result<WriteGrant> grant = has_lock
                                   ? grant_for(lent, request, step)
                                   : Status(Code::kTimeout, lent.writer.why_busy(origin_ == Origin::kMember));
    if (grant && write_lock.acquire(&lent)) {
      lent.grant = std::move(*grant);
      lent.writer.claim(lent.grant);
      if (lent.grant.lease != nullptr && origin_ == Origin::kGuest) lent.grant.lease->pass_to_guest();
      return Status::ok();
    }
    if (!grant && grant.status().code() != Code::kTimeout) return grant.status();
    if (!keep_in_touch(grant.status().message())) break;
  }
  return host_leaves();
}

Status LinkHandler::become_writable(LeasedLock& lent, const sharing::Acquire& request) {
  HostAccess& node = lease_server_.node();
  const auto may_write = [&] {
    const bool may_lease = origin_ != Origin::kMember;
    return node.is_writable(may_lease) || (request.is_again != 0 && node.can_write(may_lease));
  };
  if (may_write()) return Status::ok();
  if (origin_ == Origin::kMember) {
    const bool leads = databases_.replicator().node_state() == NodeState::kLeader && !node.leads_here();
    return leads ? Status(Code::kBusy, databases_.replicator().why_no_leader()) : leader_changed();
  }
  lent.writer.release(&lent);
  const NodeAccess::BusyHandler patience = [&] {
    node.await_leader(Clock::now() + databases_.timings().queue_report);
    return keep_in_touch(databases_.replicator().why_no_leader());
  };
  databases_.wait_for_leader(std::chrono::milliseconds(request.timeout_ms), patience);
  return may_write() ? Status::ok() : node.become_writable(true, static_cast<int>(request.timeout_ms), {});
}

// A follower sees only what is committed, so it gets a tip without proposals.
Result<WriteGrant> LinkHandler::grant_for(LeasedLock& lent, const sharing::Acquire& request,
                                          Deadline deadline) {
  lent.writer.write_lock().reserve(&lent, BlockingWriteLock::kUnlimited);
  if (origin_ != Origin::kMember)
    return lent.writer.ask(deadline, static_cast<int>(request.timeout_ms), need_of(request));
  // The borrower may be this node itself, whose offer counts as wanted while this stand-in has the turn.
  lent.writer.cancel_lease();
  // The follower asks again until this node has its copy, or another one leads.
  if (Status served = lent.writer.database().availability(); !served)
    return Status(Code::kBusy, "the leader cannot commit: " + served.message());
  const uint64_t term = databases_.write_term();
  if (!lent.writer.database().wait_drained(deadline)) return awaits_majority();
  if (term == 0 || term != databases_.write_term()) return leader_changed();
  databases_.replicator().tell_commit();
  return WriteGrant{term};
}

// Takes in the heartbeats of a borrower in line, and tells it why it waits. False: the link has ended.
bool LinkHandler::keep_in_touch(const std::string& reason) {
  const Deadline now = Clock::now();
  while (link_.receive(now)) {
  }
  if (now >= silence_ends(silent_since())) link_.shut_down();
  return link_.send(sharing::Waiting{reason}, now).is_ok();
}

bool LinkHandler::serve(const sharing::Heartbeat& request) {
  const std::shared_ptr<Lease> lease = upstream_lease_.lock();
  if (lease != nullptr && request.was_called != 0) lease->touch();
  is_for_guest_ |= lease_ != 0 && request.is_for_guest != 0;
  return true;
}

bool LinkHandler::serve(const sharing::Release&) {
  end_lease();
  return true;
}

void LinkHandler::end_lease() {
  lease_server_.take_out(std::exchange(lease_, 0));
  is_for_guest_ = false;
  frames_.clear();
  frames_kept_ = {};
}

}  // namespace dqlite::vfs
