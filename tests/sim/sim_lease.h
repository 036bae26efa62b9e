// Runs the production LeaseState over a SimLink and in virtual time, as vfs::Lease does over a socket.
#pragma once

#include <memory>

#include "tests/sim/sim_link.h"
#include "vfs/access/lease_state.h"

namespace dqlite::raft::sim {

class SimLease : public std::enable_shared_from_this<SimLease> {
 public:
  static constexpr Micros kIdleTimeout = 150 * kMillisecond;

  SimLease(SimHost& host, sharing::Acquire request);

  [[nodiscard]] vfs::LeaseState& state() { return state_; }
  [[nodiscard]] const SimLink::Handle& link() const { return link_; }
  [[nodiscard]] bool is_granted() const { return state_.grant().lease != 0 && link_->is_open(); }

  // Does what one iteration of Lease::await does. Returns true if the lease is granted.
  bool poll();
  void maintain();
  void send(const vfs::LeaseState::Output& output);
  void end() { send(state_.end()); }
  SimLink::Handle take_link();

  bool is_active = false;  // true while its transaction runs statements

 private:
  [[nodiscard]] Deadline now() const { return now_in(host_.world); }
  void send_request();
  void receive_reply();
  void lose_link();
  void schedule_maintenance();

  SimHost& host_;
  const sharing::Acquire request_;
  Checks checks_;
  vfs::LeaseState state_;
  SimLink::Handle link_;
  Deadline paused_until_;  // after a refusal
  bool is_scheduled_ = false;
};

}  // namespace dqlite::raft::sim
