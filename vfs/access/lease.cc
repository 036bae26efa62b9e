#include "vfs/access/lease.h"

#include <algorithm>
#include <new>

namespace dqlite::vfs {

Result<sharing::Grant> Lease::await(Deadline deadline) {
  std::lock_guard lock(mutex_);
  Deadline now = Clock::now();
  if (asked_at() == Deadline::min()) asked_at_ = now;
  deadline = std::max(deadline, asked_at() + timings_.first_reply);
  do {
    if (link_ != nullptr && (link_->is_broken() || !links_.is_current(*link_))) link_.reset();
    Status status = link_ == nullptr ? send_request(deadline) : Status::ok();
    if (status && grant_.lease == 0) status = receive_answer(std::min(deadline, now + timings_.leader_check));
    used_at_ = now = Clock::now();
    if (status && grant_.lease != 0) return grant_;
    if (status) {
      beat(now);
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
  Result<std::unique_ptr<Link>> link = links_.take(deadline);
  if (!link) return link.status();
  (void)(*link)->send(request_, deadline);  // the answer tells, and may be there although this fails [G44]
  link_ = std::move(*link);
  heard_at_ = beaten_at_ = Clock::now();
  return Status::ok();
}

// Returns ok also while there is no answer. After a failure the loan is not in line.
Status Lease::receive_answer(Deadline deadline) {
  const Result<sharing::Frame> frame = link_->receive(deadline);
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
  const Result<sharing::Grant> granted = sharing::decode<sharing::Grant>(*frame);
  if (granted) {
    grant_ = *granted;
    granted_at_ = heard_at_;
  } else {
    links_.put_back(std::move(link_));
  }
  return granted.status();
}

void Lease::claim() {
  wanted_until_ = Deadline::max();
  local_ = nullptr;
}

void Lease::pass_to_guest() {
  std::lock_guard lock(mutex_);
  if (link_ != nullptr) (void)link_->send(sharing::Heartbeat{.is_for_guest = 1}, Clock::now());
}

void Lease::beat(Deadline now) {
  if (now < beaten_at_ + timings_.heartbeat) return;
  beaten_at_ = now;
  const bool was_called = was_called_.exchange(false);
  if (was_called) used_at_ = now;
  (void)link_->send(sharing::Heartbeat{was_called ? 1U : 0U}, now);  // a broken link says so later
}

void Lease::tend(Clock::duration idle) {
  const std::unique_lock lock(mutex_, std::try_to_lock);
  if (!lock.owns_lock()) return;
  const Deadline now = Clock::now();
  BlockingWriteLock* local = local_;
  const bool is_wanted = (local != nullptr && local->holder().exists) || now < wanted_until_.load();
  if (!is_wanted && link_ != nullptr && grant_.lease == 0 && !receive_answer(now)) return give_back();
  const bool is_remote = link_ != nullptr && grant_.lease != 0;
  if (link_ != nullptr) beat(now);
  const bool keeps_place = now < used_at_ + timings_.lease_linger;
  if (is_remote ? !is_wanted || now - used_at_ >= idle : !is_wanted && !keeps_place) give_back();
}

void Lease::give_back() noexcept {
  asked_at_ = Deadline::min();
  try {
    if (link_ != nullptr && grant_.lease != 0 && link_->send(sharing::Release{}, Clock::now()))
      links_.put_back(std::move(link_));
  } catch (const std::bad_alloc&) {
    // The end of the link says the same.
  }
  link_.reset();
}

sharing::Grant Lease::grant() {
  std::lock_guard lock(mutex_);
  return link_ != nullptr && !link_->is_broken() && links_.is_current(*link_) ? grant_ : sharing::Grant{};
}

std::unique_ptr<Link> Lease::take_link() {
  std::lock_guard lock(mutex_);
  return std::move(link_);
}

}  // namespace dqlite::vfs
