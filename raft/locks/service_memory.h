// Remembers, on the leader, whether the program of a lock has served lately, across its runs, machines and launchers.
//
// A lock is a *service* if its launchers can tell whether the program serves. Other locks are jobs, and are not remembered. Nothing is
// stored: each view has all that a new leader needs. Pure; part of the LockArbiter.
#pragma once

#include <algorithm>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "codec/base/clock.h"
#include "codec/cluster_lock.h"
#include "raft/core/configuration.h"

namespace dqlite::raft {

// Takes an age that another member has sent. It counts as at most ten years, because a much longer time would overflow a Deadline.
inline Deadline time_before(Deadline now, uint64_t age_ms) {
  constexpr uint64_t kMaxAgeMs = uint64_t{3650} * 24 * 3600 * 1000;
  return now - std::chrono::milliseconds(std::min(age_ms, kMaxAgeMs));
}

class ServiceMemory {
 public:
  // A service is failing when no run has counted for this long. A failover must take less time.
  static constexpr std::chrono::seconds kDownTime{45};
  // After a crash, a run counts only when it has served for this long.
  static constexpr std::chrono::seconds kLastingTime{10};
  // Failed runs are forgotten when any run has served for this long.
  static constexpr std::chrono::minutes kStableTime{10};
  // Limits the size of a reply.
  static constexpr size_t kMaxServices = 64;

  // What the arbiter knows of a request's lock before it handles the request.
  struct Context {
    bool is_from_holder = false;
    bool has_launchers = false;
  };

  // Takes the views of an earlier leader. Their times must count until `now`.
  void inherit(const std::vector<codec::LockView>& views, Deadline now);
  // Takes a claim or a release.
  void note(const codec::LockRequest& request, Context context, Deadline now);
  void forget(const std::string& name) { services_.erase(name); }

  [[nodiscard]] std::vector<std::string> names() const;
  // True if the last run on that member has failed, and no run has been stable since.
  [[nodiscard]] bool has_failed_on(const std::string& name, NodeId member) const;
  // Adds the state of the service to a view that has its holder and its waiters.
  void describe(codec::LockView& view, const Configuration& configuration, Deadline now) const;

 private:
  struct Run {
    uint64_t epoch = 0;
    Deadline began_at{};
    std::optional<Deadline> serves_since{};
  };
  struct Service {
    Deadline served_at{};  // before the first run that counts, the start of the first launcher
    Run run{};
    bool has_crashed =
        false;  // true from a run that has failed, or has exited at once, until another one counts
    std::set<NodeId> failed_members{};
    // Set if the last request was an orderly exit. The service is stopped if no other launcher is left.
    std::optional<Deadline> stopped_at{};
  };

  static void note_start(Service& service, Deadline now);
  static void note_renewal(Service& service, const codec::LockRequest& request, Deadline now);
  static void note_release(Service& service, const codec::LockRequest& request, Deadline now);
  static std::string down_problem(const Service& service, const codec::LockView& view,
                                  const Configuration& configuration);

  std::map<std::string, Service> services_;  // by the name of the lock
};

}  // namespace dqlite::raft
