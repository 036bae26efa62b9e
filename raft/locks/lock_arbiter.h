// Decides, on the leader, who holds each lock and who gets it next. One object serves one term.
//
// Pure: the caller brings the time and the newest configuration, and appends the changes. Nothing here changes until the
// configuration shows a change, so a change that the core refuses is simply proposed again.
//
// In the *first start* of a cluster, each lock goes first to the member that has brought the data, because only that machine has
// the program's other files. The claims name this member in `successor`. For each lock, the first start begins with its first ready claim.
//
// After a *restart* of the cluster, a majority may be there before the machine that should run the program. So a lock waits briefly for
// its previous holder and for members of a lower weight. It does not if any node has seen the program run since that node started.
#pragma once

#include <functional>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "codec/base/clock.h"
#include "codec/cluster_lock.h"
#include "raft/core/configuration.h"
#include "raft/locks/service_memory.h"

namespace dqlite::raft {

class LockArbiter {
 public:
  // Limits the size of a configuration.
  static constexpr size_t kMaxLocks = 64;
  // Leaves some of those names to the launchers.
  static constexpr size_t kMaxConnectionLocks = 48;
  // A waiter that is silent for longer gets no lock.
  static constexpr auto kWaiterTimeout = codec::kIdleClaimInterval + 4 * codec::kClaimInterval;
  // A new leader grants nothing for this long, because it has not heard all waiters yet.
  static constexpr auto kGatherTime = 2 * codec::kClaimInterval;
  // Replaces that time if a lock is held at the election, or another leader may have just released one. Its waiters claim less often.
  static constexpr auto kIdleGatherTime = codec::kIdleClaimInterval + codec::kClaimInterval;
  // How long the first start waits for a claim of the member with the data, which may have no launcher for the lock.
  static constexpr std::chrono::seconds kFirstClaimTime{5};
  // The length of the first start, and so the limit of the wait for that member's launcher while its node is not ready.
  static constexpr std::chrono::seconds kFirstStartTime{30};
  // How long a lock waits after a restart for the claim of a preferred member, and for that member's node to become ready. Both count
  // from the first ready claim, and are an outage if that member does not return.
  static constexpr std::chrono::seconds kRestartClaimTime{5};
  static constexpr std::chrono::seconds kRestartReadyTime{8};
  // A first claim that comes this long after the election is not part of a restart.
  static constexpr std::chrono::seconds kRestartTime{60};

  // A member that comes later after an election has been cut off, so its views of the services are out of date.
  static constexpr std::chrono::seconds kInheritTime{5};

  // Waiters must hear of a returned connection within this time. Its addresses may be used again later.
  static constexpr std::chrono::seconds kReturnTime{5};

  // Returns 0 for a member whose weight is unknown.
  using WeightOf = std::function<uint64_t(NodeId)>;

  // `configuration` is that of the election.
  LockArbiter(Deadline elected_at, const Configuration& configuration, WeightOf weight_of = {});

  // Takes what a member has last heard from an earlier leader. Only the first such views count.
  void inherit_services(const std::vector<codec::LockView>& views, Deadline now);
  // Called repeatedly while a new cluster waits for its voters. The founder's launcher cannot claim until then.
  // The last calls may come after the voters have joined, and even after a program has run.
  void postpone_first_start();
  // The launchers of these members get a lock only if no other launcher is ready.
  void set_leaving(std::set<NodeId> members) { leaving_ = std::move(members); }

  // Returns kBusy if the request may succeed in a moment.
  Status handle(const codec::LockRequest& request, const Configuration& configuration, Deadline now);
  // Returns the argument for Core::set_lock, if a lock must change hands.
  std::optional<HeldLock> next_change(const Configuration& configuration, Deadline now);
  [[nodiscard]] std::vector<codec::LockView> views(const Configuration& configuration, Deadline now);

 private:
  struct Waiter {
    codec::LockRequest request;
    Deadline heard_at;
    Deadline waits_since;
    bool has_left = false;  // is remembered, so that a delayed claim gets no lock
  };
  struct Tenure {
    Deadline renewed_at{};
    bool is_running = false;
    bool is_tool = false;
    std::string forward{};
    std::string forward_problem{};
    codec::RunReport report{};
    std::string waits{};
    std::string obstacle{};  // set with `is_running`; the program runs in spite of it
    bool is_stopping = false;
    bool is_switching = false;
    bool is_forced = false;
    bool is_released = false;
  };
  struct Lock {
    std::optional<HeldLock> holder;
    Tenure tenure;  // of `holder`
    codec::LastRun last_run;
    bool has_run = false;  // true if `last_run` comes from a holder, and not from what the waiters remember
    bool is_witnessed = false;  // true if a node has seen any run since it started
    std::optional<Deadline> first_ready_at;
    NodeId successor = 0;
    std::map<uint64_t, Waiter> waiters;     // by claim
    std::map<uint64_t, Deadline> returned;  // each connection with the time at which it is forgotten
  };

  struct FirstStart {
    std::map<std::string, Deadline> began_at;  // by the name of the lock
    std::set<std::string> timed_out;           // the locks that have waited for kFirstStartTime
    std::set<std::string> held;                // the locks that have had a holder
  };

  void observe(const Configuration& configuration, Deadline now);
  void note_service(const codec::LockRequest& request, Deadline now);
  Status forget(const std::string& name, Deadline now);
  [[nodiscard]] Status check_new_name(const std::string& name) const;
  Status claim(const codec::LockRequest& request, Deadline now);
  static void note_run(Lock& lock, const codec::LockRequest& request);
  void release(const codec::LockRequest& request, Deadline now);
  Status switch_over(const codec::LockRequest& request, const Configuration& configuration, Deadline now);
  [[nodiscard]] bool has_launchers(const std::string& name) const;
  [[nodiscard]] bool is_in_use(const std::string& name) const;
  [[nodiscard]] std::string obstacle_of(const Lock& lock, const codec::LockRequest& claim) const;
  [[nodiscard]] codec::LockView view_of_lock(const std::string& name, const Lock& lock,
                                             const Configuration& configuration) const;
  [[nodiscard]] std::vector<const Waiter*> queue_of(const Lock& lock) const;
  [[nodiscard]] NodeId first_holder_for(const codec::LockRequest& claim) const;
  [[nodiscard]] bool awaits_first_holder(const Lock& lock, const codec::LockRequest& next,
                                         Deadline now) const;
  [[nodiscard]] bool awaits_restart(const Lock& lock, const codec::LockRequest& next,
                                    const Configuration& configuration, Deadline now) const;
  [[nodiscard]] bool is_gathering(Deadline now) const { return now < gathers_until_; }

  const Deadline elected_at_;
  const Deadline gathers_until_;
  const WeightOf weight_of_;
  std::map<std::string, Lock> locks_;
  ServiceMemory services_;
  bool has_inherited_ = false;
  std::set<NodeId> leaving_;
  std::optional<FirstStart> first_start_;  // unset in an established cluster
};

// True if `run` has begun after `other`, or tells how the same run has ended.
bool is_later_run(const codec::LastRun& run, const codec::LastRun& other);
// Returns what the configuration alone says about a lock.
codec::LockView view_of(const HeldLock& holder, const Configuration& configuration);

}  // namespace dqlite::raft
