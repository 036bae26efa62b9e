// The launcher's side of a lock (raft/locks/README.md): decides when to claim, and when to start and to end the program.
//
// One object serves one claim, and so at most one run of the program. Pure: the caller passes the time, from a clock that runs
// during suspend, and carries out the actions. One request is open at a time.
#pragma once

#include <optional>

#include "codec/base/clock.h"
#include "codec/cluster_lock.h"
#include "extension/programs/run/single/service_record.h"

namespace dqlite::launcher {

class Claimant {
 public:
  enum class State : uint8_t {
    kWaiting,
    kRunning,
    kSwitching,  // the program has got SIGTERM for a switchover or its health check, and keeps the lock until it exits
    kExpiring,  // it has got SIGTERM because renewals fail, and is killed before the lock expires
    kKilled,
    kReleasing,
    kDone,
  };
  enum class Event : uint8_t {
    kGranted,
    kSwitchover,
    kExpiring,
    kLost,
    kOverdue,  // the program has not stopped in time, or the switchover is forced
    kWithdrawn,
    kProgramEnded,
    kReleased,
    kUnhealthy,  // the program has failed its health check for too long
  };
  enum class Action : uint8_t { kNone, kStartProgram, kTerminateProgram, kKillProgram };
  struct Transition {
    State state;
    Action action = Action::kNone;
    bool operator==(const Transition&) const = default;
  };

  // The limit without --stop-timeout for an automatic move, which no operator would force, and for any move with a health check.
  static constexpr std::chrono::seconds kAutomaticStopTimeout{30};

  static Transition transition(State state, Event event);

  // `claim` has the name, a random `fence.claim`, `takeover_ms` and `forward`.
  Claimant(codec::LockRequest claim, Deadline now, std::optional<std::chrono::milliseconds> stop_timeout = {},
           ServiceRecord service = {});

  // Must be called at `next_deadline`, and before the other inputs whenever time has passed.
  Action advance(Deadline now);
  // Returns a request if one is due. The caller must then call `handle_answer`, also if the request is lost.
  std::optional<codec::LockRequest> take_request(Deadline now);
  Action handle_answer(const codec::LockAnswer& answer, Deadline now);
  // Gives up the wait. Has no effect after the program has started.
  void withdraw(Deadline now) { (void)handle(Event::kWithdrawn, now); }
  // These four tell whether the program serves. The first is called when its process starts, which may be long after the grant.
  void program_started(Deadline now) { service_.begin_run(now); }
  void note_check(const std::string& failure, Deadline now) { service_.note_check(failure, now); }
  void note_open_port(Deadline now) { service_.note_open_port(now); }
  void note_forwarder(bool listens) { service_.note_forwarder(listens); }
  // Called when somebody else has asked the program to stop. It is killed after --stop-timeout, if that is set.
  void program_stopping(Deadline now);
  // Called after a signal that not every program takes for that request, as Java does not with SIGQUIT. The program counts as
  // stopping for kAutomaticStopTimeout, and is not killed.
  void program_may_stop(Deadline now);
  // Called when the program has exited. Its other processes may still run.
  void program_exited(bool has_succeeded, Deadline now);
  // Gives up a run that cannot continue on this machine. The launcher waits again afterwards.
  Action abandon(Deadline now) {
    comes_last_ = has_failed_ = true;
    return handle(Event::kLost, now);
  }
  // Called when the launcher exits or gives up a takeover because of an error, which the cluster must not take for a requested stop.
  void launcher_failed() { has_failed_ = true; }
  // Ends the run like a switchover, but this launcher should get the lock again.
  Action restart(Deadline now);
  // Called when the program and all its processes have ended.
  void program_ended(Deadline now) { (void)handle(Event::kProgramEnded, now); }

  [[nodiscard]] State state() const { return state_; }
  [[nodiscard]] const codec::Fence& fence() const { return claim_.fence; }
  [[nodiscard]] const ServiceRecord& service() const { return service_; }
  // True if this object has ended the program, so that the launcher should wait again.
  [[nodiscard]] bool has_ended_program() const { return ended_by_.has_value(); }
  // True if it has asked the program to stop because the lock could not be renewed.
  [[nodiscard]] bool has_lost_contact() const { return ended_by_ == Event::kExpiring; }
  // True if the program was killed although the lock was still held.
  [[nodiscard]] bool was_overdue() const { return was_overdue_; }
  // True if the last changes of a program that has ended may still be stored. After a kill, the lock is no longer renewed.
  [[nodiscard]] bool may_store(Deadline now) const;
  [[nodiscard]] Deadline next_deadline() const;
  // Returns how long the node should try to answer the open request.
  [[nodiscard]] std::chrono::milliseconds request_timeout() const;

 private:
  Action handle(Event event, Deadline now);
  Action handle_grant(const codec::LockAnswer& answer, Deadline sent_at, Deadline now);
  void judge_service(Deadline now);
  Action maybe_move(const codec::LockView& lock, Deadline now);
  [[nodiscard]] bool should_yield(const codec::LockView& lock, Deadline now) const;
  [[nodiscard]] bool is_idle(const codec::LockAnswer& answer, Deadline now) const;
  void report_stop(Deadline until, Deadline now);
  void begin_release(Deadline now);
  [[nodiscard]] bool has_program() const { return state_ >= State::kRunning && state_ <= State::kKilled; }
  [[nodiscard]] bool renews() const { return state_ == State::kRunning || state_ == State::kSwitching; }
  [[nodiscard]] bool sends_requests() const;
  [[nodiscard]] Deadline stop_at() const { return confirmed_at_ + codec::time_to_stop(claim_.takeover_ms); }
  [[nodiscard]] Deadline kill_at() const { return confirmed_at_ + codec::time_to_kill(claim_.takeover_ms); }

  codec::LockRequest claim_;
  const Deadline waits_since_;
  const std::optional<std::chrono::milliseconds> stop_timeout_;
  ServiceRecord service_;
  State state_ = State::kWaiting;
  std::optional<Event> ended_by_;  // the first event that has terminated or killed the program
  bool comes_last_ = false;
  bool was_overdue_ = false;
  bool has_finished_ = false;  // true if the program has succeeded before anybody asked it to stop
  bool has_failed_ = false;    // see LauncherDetails::Ending

  std::optional<Deadline> sent_at_;  // of the open request
  bool is_release_open_ = false;     // true if that request is a release
  Deadline next_request_at_;
  Deadline confirmed_at_{};  // when the last confirmed renewal was sent
  Deadline ready_at_{};      // when the node last said that it is ready
  Deadline gives_up_at_{};   // in kReleasing
  Deadline stopping_until_ = Deadline::min();
  Deadline overdue_at_ = Deadline::max();
};

}  // namespace dqlite::launcher
