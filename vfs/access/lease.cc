#include "vfs/access/lease.h"

#include <algorithm>
#include <new>
#include <utility>

#include "vfs/database/dropped_error.h"

namespace dqlite::vfs {

Result<sharing::Grant> Lease::await(Deadline deadline) {
  MutexLock lock(link_mutex_);
  Result<sharing::Grant> granted = await_grant(call(&LeaseState::begin_wait, deadline, Clock::now()));
  call(&LeaseState::end_wait, Clock::now());
  return granted;
}

Result<sharing::Grant> Lease::await_grant(Deadline deadline) {
  do {
    if (!has_usable_link()) lose_link();
    Status status = link_ == nullptr ? send_request(deadline) : Status::ok();
    if (phase() == LeasePhase::kRequested)
      status = receive_reply(std::min(deadline, Clock::now() + timings_.heartbeat));
    if (phase() >= LeasePhase::kGranted) return call(&LeaseState::grant);
    if (status) {
      send(call(&LeaseState::heartbeat, Clock::now()));
    } else if (status.code() == Code::kBusy || status.code() == Code::kTimeout) {
      reason_ = status.message();
      links_.pause(deadline);
    } else {
      send(call(&LeaseState::end));
      return status;
    }
  } while (Clock::now() < deadline);
  const bool is_silent = call(&LeaseState::is_server_silent, Clock::now());
  if (is_silent) return Status(Code::kTimeout, links_.dialer().silence());
  return Status::received(Code::kTimeout, reason_);  // unexplained if the server has given no reason
}

Status Lease::send_request(Deadline deadline) {
  sharing::Acquire request = request_;
  access_->identify(request);
  if (access_->is_dropped()) return dropped_error(access_->name());
  DQLITE_TRY_VALUE(std::shared_ptr<Link> link, links_.take(deadline));
  const Deadline sent_at = boot_time();
  (void)link->send(request, deadline);  // a refusal may have arrived although this fails [G44]
  link_ = std::move(link);
  requested_at_ = Clock::now();
  call(&LeaseState::handle_request, sent_at, requested_at_);
  return Status::ok();
}

// Returns ok also while there is no reply. After a failure the lease has no link.
Status Lease::receive_reply(Deadline deadline) {
  const Result<sharing::Frame> frame = links_.receive(*link_, deadline);
  if (!frame) {
    const bool is_silent = links_.is_silent(*link_, requested_at_);
    if (!is_silent && !link_->is_broken()) return Status::ok();

    if (is_silent) reason_ = links_.dialer().silence();
    lose_link();
    links_.clear();
    return {Code::kBusy, reason_};
  }
  try {
    return handle_reply(*frame);
  } catch (const std::bad_alloc&) {
    lose_link();  // the server would not send a grant again
    throw;
  }
}

Status Lease::handle_reply(const sharing::Frame& frame) {
  if (frame.kind == sharing::Kind::kWaiting) {
    if (const auto waiting = sharing::decode<sharing::Waiting>(frame)) reason_ = waiting->reason;
    call(&LeaseState::handle_waiting, link_->last_heard());
    return Status::ok();
  }
  Result<sharing::Grant> granted = sharing::decode<sharing::Grant>(frame);
  if (!granted) {
    links_.put_back(std::move(link_));
    lose_link();
    return granted.status();
  }
  call(&LeaseState::handle_grant, std::move(*granted), link_->last_heard());
  return Status::ok();
}

bool Lease::send(const LeaseState::Output& output, Clock::duration timeout) noexcept {
  using LinkAction = LeaseState::LinkAction;
  if (link_ == nullptr) return false;
  bool is_sent = false;
  try {
    if (output.heartbeat) link_->queue(*output.heartbeat);
    // After a mere close, the server would keep the lock promise of a grant that is on its way.
    if (output.link == LinkAction::kRelease || output.link == LinkAction::kClose)
      link_->queue(sharing::Release{});
    is_sent = !link_->has_output() || link_->flush(Clock::now() + timeout).is_ok();
  } catch (const std::bad_alloc&) {
    // Closing the link releases the lease, too.
  }
  if (is_sent && output.link == LinkAction::kRelease) links_.put_back(std::move(link_));
  if (!is_sent || output.link == LinkAction::kClose) lose_link();
  return is_sent;
}

bool Lease::has_usable_link() {
  return link_ != nullptr && !link_->is_broken() && links_.is_current(*link_);
}

void Lease::lose_link() {
  link_.reset();
  call(&LeaseState::handle_link_lost);
}

sharing::Grant Lease::grant() {
  MutexLock lock(link_mutex_);
  return has_usable_link() ? call(&LeaseState::grant) : sharing::Grant{};
}

bool Lease::propose(const sharing::Proposal& proposal, const TipDigest& after, std::weak_ptr<Link>& link) {
  MutexLock lock(link_mutex_);
  if (phase() != LeasePhase::kInRound) return false;
  try {
    link_->queue(proposal);
  } catch (const std::bad_alloc&) {
    lose_link();  // a later message must not take a part of the proposal along
    return false;
  }
  link = link_;
  // After a failure the COMMIT finds the link closed, and asks the leader.
  if (!send(call(&LeaseState::propose, after, has_next_writer(), Clock::now()),
            timings_.lease_timeout.load()))
    call(&LeaseState::end);
  return true;
}

void Lease::pass_on() {
  MutexLock lock(link_mutex_);
  send(call(&LeaseState::pass_on, has_next_writer(), Clock::now()));
}

void Lease::pass_to_guest() {
  MutexLock lock(link_mutex_);
  send(call(&LeaseState::pass_to_guest));
}

void Lease::watch(std::function<bool()> was_active) {
  MutexLock lock(link_mutex_);
  was_active_ = std::move(was_active);
}

std::shared_ptr<Link> Lease::take_link() {
  MutexLock lock(link_mutex_);
  call(&LeaseState::end);
  return std::move(link_);
}

void Lease::maintain() {
  if (!link_mutex_.try_lock()) return;
  const MutexLock lock(link_mutex_, std::adopt_lock);
  const Deadline now = Clock::now();
  const bool has_writer = access_->write_lock().holder().exists;
  // A writer that wants the lease reads the reply itself, because a refusal is its result.
  if (phase() == LeasePhase::kRequested && !call(&LeaseState::is_wanted, has_writer, now) &&
      !receive_reply(now)) {
    call(&LeaseState::end);
  }
  if (phase() >= LeasePhase::kGranted && was_active_ && was_active_()) touch();

  // A writer that will retry stays in this process's queue. Without one, the grant would block others until the next check.
  const bool is_abandoned = phase() == LeasePhase::kRequested &&
                            !call(&LeaseState::is_wanted, has_writer, now) &&
                            access_->write_lock().queue_size().owners == 0;
  send(is_abandoned ? call(&LeaseState::end) : call(&LeaseState::tick, has_writer, now));
}

}  // namespace dqlite::vfs
