#include "vfs/access/lease.h"

#include <algorithm>
#include <new>
#include <utility>

#include "vfs/database/dropped_error.h"

namespace dqlite::vfs {

Result<sharing::Grant> Lease::await(Deadline deadline) {
  MutexLock lock(mutex_);
  if (is_idle()) asked_at_ = Clock::now();
  awaited_until_ = std::max(deadline, asked_at() + timings_.first_reply);
  Result<sharing::Grant> granted = await_locked(awaited_until_);
  awaited_until_ = Deadline::min();
  return granted;
}

Result<sharing::Grant> Lease::await_locked(Deadline deadline) {
  Deadline now = Clock::now();
  do {
    if (link_ != nullptr && (link_->is_broken() || !links_.is_current(*link_))) link_.reset();
    Status status = link_ == nullptr ? send_request(deadline) : Status::ok();
    if (status && grant_.lease == 0) status = receive_reply(std::min(deadline, now + timings_.heartbeat));
    used_at_ = now = Clock::now();
    if (status && grant_.lease != 0) return grant_;
    if (status) {
      send_heartbeat_if_due(now);
    } else if (status.code() == Code::kBusy || status.code() == Code::kTimeout) {
      reason_ = status.message();
      links_.pause(deadline);
    } else {
      asked_at_ = Deadline::min();
      return status;
    }
  } while (Clock::now() < deadline);
  const bool is_silent = link_ != nullptr && now >= heard_at_ + timings_.server_silence;
  return Status(Code::kTimeout, is_silent ? links_.dialer().silence() : reason_);
}

Status Lease::send_request(Deadline deadline) {
  grant_ = {};
  unadopted_.reset();
  round_size_ = proposal_count_ = 0;
  is_for_guest_ = false;
  sharing::Acquire request = request_;
  access_->identify(request);
  if (access_->is_dropped()) return dropped_error(access_->name());
  DQLITE_TRY_VALUE(std::shared_ptr<Link> link, links_.take(deadline));
  (void)(link)->send(request, deadline);  // a refusal may have arrived although this fails [G44]
  link_ = std::move(link);
  heard_at_ = heartbeat_at_ = Clock::now();
  return Status::ok();
}

// Returns ok also while there is no reply. After a failure the lease is not in the queue.
Status Lease::receive_reply(Deadline deadline) {
  const Result<sharing::Frame> frame = links_.receive(*link_, deadline);
  if (!frame) {
    if (!link_->is_broken()) return Status::ok();
    link_.reset();
    links_.clear();
    return {Code::kBusy, reason_};
  }
  heard_at_ = link_->last_heard();
  if (frame->kind == sharing::Kind::kWaiting) {
    if (const auto waiting = sharing::decode<sharing::Waiting>(*frame)) reason_ = waiting->reason;
    return Status::ok();
  }
  // The link is closed if the grant is lost for lack of memory, because the server would not send it again.
  std::shared_ptr<Link> link = std::move(link_);
  Result<sharing::Grant> granted = sharing::decode<sharing::Grant>(*frame);
  if (!granted) {
    links_.put_back(std::move(link));
    return granted.status();
  }
  const sharing::Grant& all = *granted;
  sharing::Grant head{all.lease, all.term, all.applied, all.newest, all.takes_proposals};
  head.takes_encoded = all.takes_encoded;
  if (head.takes_proposals != 0) unadopted_ = std::make_shared<const sharing::Grant>(std::move(*granted));
  grant_ = head;
  granted_at_ = heard_at_;
  link_ = std::move(link);
  return Status::ok();
}

std::shared_ptr<const sharing::Grant> Lease::unadopted_tip() {
  MutexLock lock(mutex_);
  return unadopted_;
}

void Lease::begin_round(size_t transactions) {
  MutexLock lock(mutex_);
  unadopted_.reset();
  round_size_ = transactions;
}

bool Lease::propose(const sharing::Proposal& proposal, bool has_next_writer, std::weak_ptr<Link>& link) {
  MutexLock lock(mutex_);
  if (link_ == nullptr || grant_.lease == 0 || round_size_ == 0) return false;
  const Deadline now = Clock::now();
  const bool continues =
      ++proposal_count_ < round_size_ && has_next_writer && now < granted_at() + timings_.round_limit.load();
  // The link is closed if this throws, so that a later message cannot take the proposal along.
  std::shared_ptr<Link> used = std::move(link_);
  used->queue(proposal);
  if (!continues) used->queue(sharing::Release{});
  link = used;
  bool is_sent = false;
  try {
    is_sent = used->flush(now + timings_.lease_timeout.load()).is_ok();
  } catch (const std::bad_alloc&) {
    // A part may have been sent. The COMMIT finds the link closed, and asks the leader.
  }
  heartbeat_at_ = used_at_ = now;
  if (is_sent && continues) {
    link_ = std::move(used);
    return true;
  }
  if (is_sent) links_.put_back(std::move(used));
  asked_at_ = Deadline::min();
  return true;
}

bool Lease::is_in_round() {
  MutexLock lock(mutex_);
  return round_size_ != 0;
}

bool Lease::has_proposed() {
  MutexLock lock(mutex_);
  return link_ != nullptr && proposal_count_ != 0;
}

void Lease::claim() {
  wanted_until_ = Deadline::max();
  local_ = nullptr;
}

void Lease::unclaim(BlockingWriteLock& local, Deadline wanted_until) {
  local_ = &local;
  wanted_until_ = wanted_until;
  idle_ms_ = 0;
}

void Lease::watch(std::function<bool()> was_active) {
  MutexLock lock(mutex_);
  was_active_ = std::move(was_active);
}

void Lease::pass_to_guest() {
  MutexLock lock(mutex_);
  if (link_ != nullptr && !std::exchange(is_for_guest_, true))
    (void)link_->send(sharing::Heartbeat{.is_for_guest = 1}, Clock::now());
}

void Lease::send_heartbeat_if_due(Deadline now) {
  if (now < heartbeat_at_ + timings_.heartbeat) return;
  heartbeat_at_ = now;
  const bool was_called = was_called_.exchange(false);
  if (was_called) used_at_ = now;
  // The next receive notices a broken link.
  (void)link_->send(sharing::Heartbeat{.was_called = was_called ? 1U : 0U, .idle_ms = idle_ms_}, now);
}

// A guest's activity and timeout arrive only with its heartbeats, which may be late.
bool Lease::has_idled(Deadline now, Clock::duration by_default) const {
  const std::chrono::milliseconds own(idle_ms_.load());
  const Clock::duration delay = is_for_guest_ ? 2 * timings_.heartbeat : Clock::duration::zero();
  return !was_called_ && now - used_at_ - delay >= (own.count() != 0 ? own : by_default);
}

void Lease::maintain(std::optional<Clock::duration> idle) {
  if (!mutex_.try_lock()) return;
  const MutexLock lock(mutex_, std::adopt_lock);
  const Deadline now = Clock::now();
  BlockingWriteLock* local = local_;
  const bool is_wanted = (local != nullptr && local->holder().exists) || now < wanted_until_.load();
  if (!is_wanted && link_ != nullptr && grant_.lease == 0 && !receive_reply(now)) return release();
  const bool is_granted = link_ != nullptr && grant_.lease != 0;
  if (is_granted && was_active_ && was_active_()) touch();
  if (link_ != nullptr) send_heartbeat_if_due(now);
  const bool keeps_place = now < used_at_ + timings_.lease_linger;
  if (is_granted ? !is_wanted || (idle && has_idled(now, *idle)) : !is_wanted && !keeps_place) release();
}

void Lease::release() noexcept {
  asked_at_ = Deadline::min();
  try {
    if (link_ != nullptr && grant_.lease != 0 && link_->send(sharing::Release{}, Clock::now()))
      links_.put_back(std::move(link_));
  } catch (const std::bad_alloc&) {
    // Closing the link releases the lease, too.
  }
  link_.reset();
}

sharing::Grant Lease::grant() {
  MutexLock lock(mutex_);
  return link_ != nullptr && !link_->is_broken() && links_.is_current(*link_) ? grant_ : sharing::Grant{};
}

std::shared_ptr<Link> Lease::take_link() {
  MutexLock lock(mutex_);
  return std::move(link_);
}

}  // namespace dqlite::vfs
