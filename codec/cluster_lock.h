// The requests and replies about locks (raft/locks/README.md). They travel from a launcher, or from a connection, through
// its node to the leader. `fields` gives the order of the bytes (codec/fields.h). Plain data.
#pragma once

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "codec/base/status.h"
#include "codec/fence.h"

namespace dqlite::codec {

inline constexpr const char* kDefaultLockName = "default";
inline constexpr const char* kLockNameRule = "a name has 1 to 64 letters, digits, '.', '_' and '-'";

// Begins the names of the locks that connections hold. All other locks are those of services.
inline constexpr std::string_view kConnectionLockPrefix = "sql.";
// Begins the refusal of a claim for which the cluster has no free name.
inline constexpr std::string_view kTooManyLocks = "too many locks";

// A launcher repeats its claim this often. If it were longer, a successor would start later.
inline constexpr std::chrono::milliseconds kClaimInterval{200};
// Replaces that interval while the program runs undisturbed, to save wake-ups.
inline constexpr std::chrono::milliseconds kIdleClaimInterval{500};
inline constexpr uint32_t kMinTakeoverMs = 1000;
inline constexpr uint32_t kMaxTakeoverMs = 3600 * 1000;
// Longer texts and lists are cut off, because each reply repeats them for each lock.
inline constexpr size_t kMaxProblemBytes = 500;
inline constexpr size_t kMaxReturnedConnections = 6000;

inline bool is_lock_name(std::string_view name) {
  constexpr size_t kMaxLength = 64;
  constexpr std::string_view kCharacters =
      "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-";
  return !name.empty() && name.size() <= kMaxLength &&
         name.find_first_not_of(kCharacters) == std::string_view::npos;
}

inline bool is_connection_lock(std::string_view name) {
  return name.starts_with(kConnectionLockPrefix);
}

// These two return when a holder asks its program to stop, and when it kills the program, counted from the sending of its
// last confirmed renewal. The rest of the period is the margin for clocks that run at different rates.
inline std::chrono::milliseconds time_to_stop(uint32_t takeover_ms) {
  return std::chrono::milliseconds(takeover_ms / 10 * 8);
}
inline std::chrono::milliseconds time_to_kill(uint32_t takeover_ms) {
  return std::chrono::milliseconds(takeover_ms / 10 * 9);
}

// What a launcher says about its program and its files.
struct RunReport {
  enum class Service : uint8_t {
    kUnknown,   // the launcher has none of --forward, --health-check and --unit
    kStarting,  // no check has succeeded yet
    kServing,
    kFailing,
    kStopped,  // only in a view; see raft/locks/service_memory.h
  };

  bool is_known = true;  // unused; keeps the positions of the next fields
  Service service = Service::kUnknown;
  bool has_health_check = false;
  uint32_t failed_runs = 0;  // how many runs in a row, on any machine, have ended because they did not serve
  std::string problem{};     // with kFailing: the cause, and what happens next
  std::string files_problem{};  // set by the node; see files_problem_of in extension/node/health/failover.h

  static void fields(auto& m, auto& each) {
    each(m.is_known, m.service, m.has_health_check, m.failed_runs, m.problem, m.files_problem);
  }
};

// The newest run of a lock's program that a node knows (raft/locks/lock_history.h).
struct LastRun {
  uint64_t member = 0;  // 0 if none is known
  uint64_t epoch = 0;
  bool comes_last = false;    // true if the program has exited by itself, or was moved
  bool is_witnessed = false;  // true if the node has not restarted since
  static void fields(auto& m, auto& each) { each(m.member, m.epoch, m.comes_last, m.is_witnessed); }
};

// The part of a request that is encoded apart from the rest.
struct LauncherDetails {
  enum class Ending : uint8_t {
    kOrdinary,
    kFailed,  // the program has crashed or failed its health check, or the launcher has met an error
    kKilled,  // the launcher was killed, and its node process releases the lock
  };

  Ending ending = Ending::kOrdinary;  // in a release
  std::string obstacle{};             // why the program would not work on this machine; may be empty
  std::string waits{};                // names what has kept clients waiting for seconds; may be empty
  std::vector<uint64_t> unreached{};  // set by the node: the members that do not respond to it
  bool is_tool = false;  // true for `dqlite-ctl run`, whose requests say nothing about the service

  static void fields(auto& m, auto& each) { each(m.ending, m.obstacle, m.waits, m.unreached, m.is_tool); }
};

struct LockRequest {
  enum class Action : uint8_t {
    kList = 1,
    kClaim,       // waits for the lock, or renews it
    kRelease,     // gives up the lock, or the wait
    kSwitchover,  // asks the holder of `fence` to give the lock to `successor`
    kForget,      // retires a service that has no launchers
  };

  Action action = Action::kList;
  std::string name{};
  Fence fence{};           // its epoch is 0 until the program has started
  uint64_t successor = 0;  // the member that should get the lock next; 0: any

  // A launcher sets these four for kClaim.
  uint32_t takeover_ms = 0;
  uint64_t waited_ms = 0;
  uint64_t unix_time_ms = 0;  // is only shown
  std::string forward{};      // see ForwardRouter::advertisement; may be empty

  // Its node sets these three.
  bool is_ready = false;
  uint64_t member = 0;
  uint64_t weight = 0;

  bool is_stopping = false;       // true in a renewal after the program was asked to stop
  bool has_finished = false;      // true in a release after the program has exited by itself, with status 0
  std::string forward_problem{};  // why the launcher cannot pass connections on; may be empty
  bool comes_last = false;        // in a release; see LastRun
  bool obeys_force = true;        // unused; keeps the positions of the next fields
  bool is_forced = false;         // true in a switchover that kills the program
  LastRun last_run{};             // set by the node

  RunReport report{};
  std::vector<uint64_t> returned{};  // in a release; see LockView
  LauncherDetails details{};

  static void fields(auto& m, auto& each) {
    each(m.action, m.name, m.fence, m.successor, m.takeover_ms, m.waited_ms, m.unix_time_ms, m.forward,
         m.is_ready, m.member, m.weight);
    each(m.is_stopping, m.has_finished, m.forward_problem, m.comes_last, m.obeys_force, m.is_forced,
         m.last_run, m.report, m.returned);

    each.require(m.action >= Action::kList && m.action <= Action::kForget);
    each.require(m.action == Action::kList || is_lock_name(m.name));
    each.require(m.action != Action::kClaim ||
                 (m.takeover_ms >= kMinTakeoverMs && m.takeover_ms <= kMaxTakeoverMs));
  }
};

// One lock as the leader sees it. Its fields are encoded in four groups, because a reply with several locks has one group of all
// locks before the next group.
struct LockView {
  struct Waiter {
    uint64_t member = 0;
    std::string address{};
    bool is_ready = false;
    // These two belong to the evidence.
    std::string obstacle{};  // why the program would not work there; may be empty
    std::vector<uint64_t> unreached{};

    static void fields(auto& m, auto& each) { each(m.member, m.address, m.is_ready); }
  };

  std::string name{};
  Fence fence{};  // unset while the lock is free; the other fields about the holder are then empty
  uint64_t member = 0;
  std::string address{};
  uint64_t since_unix_ms = 0;
  uint32_t takeover_ms = 0;
  bool is_running = false;  // true if the holder has told this leader that its program has started
  std::string forward{};    // of the holder; set with `is_running`
  bool is_switching = false;
  uint64_t successor = 0;         // of the switchover
  std::vector<Waiter> waiters{};  // in the order in which they would get the lock

  // The details.
  bool is_stopping = false;       // as in the holder's last renewal
  std::string forward_problem{};  // of the holder, or else of the first waiter that has one
  bool is_forced = false;         // true if the holder will kill its program for the switchover

  // The report.
  RunReport report{};  // of the holder, with the leader's verdict on the service
  // The connections that exiting launchers have lately reset without passing them on (extension/programs/run/single/relay_connection.h).
  // The list is sorted.
  std::vector<uint64_t> returned{};
  bool knows_returned = true;  // unused; keeps the positions of the next fields

  // The evidence, which launchers do not get.
  uint64_t down_ms = 0;  // for these three, see raft/locks/service_memory.h
  bool has_crashed = false;
  std::vector<uint64_t> failed_members{};
  std::vector<std::string> waits{};  // of each launcher that has some, after its address
  bool is_tool = false;              // true if a tool holds the lock; `is_running` is then false

  [[nodiscard]] bool is_failing() const { return report.service == RunReport::Service::kFailing; }
  // True if the holder has been asked to stop its program, even if it has not reported that yet.
  [[nodiscard]] bool is_program_stopping() const { return is_stopping || is_switching; }
  [[nodiscard]] size_t ready_waiters() const {
    return static_cast<size_t>(std::ranges::count(waiters, true, &Waiter::is_ready));
  }
  static void fields(auto& m, auto& each) {
    each(m.name, m.fence, m.member, m.address, m.since_unix_ms, m.takeover_ms, m.is_running, m.forward,
         m.is_switching, m.successor, m.waiters);
  }
  static void details(auto& m, auto& each) { each(m.is_stopping, m.forward_problem, m.is_forced); }
  static void report_fields(auto& m, auto& each) { each(m.report, m.returned, m.knows_returned); }
  static void evidence(auto& m, auto& each) {
    each(m.down_ms, m.has_crashed, m.failed_members, m.waits, m.is_tool);
    for (auto& waiter : m.waiters) each(waiter.obstacle, waiter.unreached);
  }
};

// Returns a free lock if `locks` has none of that name.
inline LockView lock_named(const std::vector<LockView>& locks, const std::string& name) {
  const auto found = std::ranges::find(locks, name, &LockView::name);
  return found == locks.end() ? LockView{name} : *found;
}

// What a launcher with --forward hears about its node's key.
struct NodeKey {
  std::string path{};  // empty without TLS
  // True if the node requires TLS, and passes the connections of other forwarders on (codec/forwarder_socket.h).
  bool encrypts_forwarding = false;

  static void fields(auto& m, auto& each) { each(m.path, m.encrypts_forwarding); }
};

// What a launcher hears from its node.
struct LockAnswer {
  Status status{};  // if it is ok, a majority has confirmed the leader after the request reached it
  LockView lock{};
  bool is_ready = false;  // as in the request
  uint64_t applied_index = 0;
  std::string own_address{};
  // The numeric address at which this node is connected to the holder's node, or else `lock.address`.
  std::string holder_endpoint{};
  NodeKey key{};  // is asked for separately, and is encoded apart from the rest

  static void fields(auto& m, auto& each) {
    each(m.status, m.lock, m.is_ready, m.applied_index, m.own_address);
    LockView::details(m.lock, each);
    each(m.holder_endpoint);
    LockView::report_fields(m.lock, each);
  }
};

}  // namespace dqlite::codec
