// One connection's claim to a cluster-wide lock (raft/locks/README.md), for dqlite_lock() or for exclusive_mode.h. It serves one grant,
// which lock_renewer.h renews and the destructor releases.
//
// Safety depends only on `fence`, which each COMMIT of the connection carries. A forked child keeps that fence, and neither renews nor
// releases the lock. Called on the connection's thread, except where a method says otherwise.
#pragma once

#include <atomic>
#include <chrono>
#include <string>
#include <string_view>

#include "codec/base/clock.h"
#include "codec/base/fork.h"
#include "codec/cluster_lock.h"
#include "vfs/access/node_access.h"
#include "vfs/sqlite/lock_mark.h"

namespace dqlite::vfs {

// These two return the name of a lock in the cluster. Members of different versions must agree on them.
std::string lock_name_for_application(std::string_view name);
std::string lock_name_for_database(std::string_view database);

class LockClaim {
 public:
  // The leader takes the lock from a holder that has not renewed it for this long.
  static constexpr uint32_t kPeriodMs = 10'000;
  // The limit of one request. A request cannot be cancelled, so this is also the delay of an interrupt during an outage.
  static constexpr std::chrono::milliseconds kRequestTimeout{1000};

  struct Attempt {
    enum class Outcome : uint8_t {
      kGranted,        // and this machine shows all that was committed before the grant
      kHeldHere,       // by another connection on this machine
      kHeldElsewhere,  // on the machine `holder`
      kNoFreeName,
      kPending,  // nobody else holds the lock, but the grant has not arrived yet
      kOutage,
      kFailed,  // another attempt would fail too
    };

    Outcome outcome = Outcome::kGranted;
    Status cause{};        // for the last four outcomes
    std::string holder{};  // an address; empty for a node without a network

    [[nodiscard]] bool is_held() const {
      return outcome == Outcome::kHeldHere || outcome == Outcome::kHeldElsewhere;
    }
    [[nodiscard]] std::string holder_machine() const {
      return outcome == Outcome::kHeldHere ? "this machine" : holder;
    }
  };

  // `name` is the one in the cluster. `loss` tells the application that the lock is lost, and what to do.
  LockClaim(const DatabaseAccess& access, std::string name, std::string loss);
  ~LockClaim();
  LockClaim(const LockClaim&) = delete;
  LockClaim& operator=(const LockClaim&) = delete;

  // Asks for the lock once. The claim stays in the leader's queue for a second. Must not be called after kGranted.
  Attempt attempt();

  // --- after the grant ---
  [[nodiscard]] const std::string& name() const { return name_; }
  [[nodiscard]] const std::string& loss() const { return loss_; }
  [[nodiscard]] const codec::Fence& fence() const { return fence_; }
  // True if the lock is certainly lost, which is final.
  [[nodiscard]] bool is_lost() const { return is_lost_; }
  // True if the last renewal is so recent that the lock cannot have expired.
  [[nodiscard]] bool is_valid() const {
    return !is_inherited() && !is_lost_ && boot_time() < valid_until_.load();
  }
  // Asks the leader whether the lock is still held. After a success, `is_lost` has the answer.
  Status confirm();
  // Returns `refusal`, with the text of `loss` if this lock's fence has caused it.
  Status explain(const Status& refusal);

  // --- any thread may call these two ---
  Status renew();
  void release(std::chrono::milliseconds timeout) noexcept;

 private:
  [[nodiscard]] bool is_inherited() const { return generation_ != base::fork_generation; }
  Result<codec::LockAnswer> ask(NodeAccess& node, codec::LockRequest::Action action,
                                std::chrono::milliseconds timeout = kRequestTimeout) const;
  Status prepare();
  Attempt take_grant(const codec::Fence& granted, Deadline asked_at);

  const DatabaseAccess& access_;
  NodeAccess& own_node_;  // for other threads, because the connection may move to a successor
  const std::string database_;
  const std::string name_;
  const std::string loss_;
  const uint32_t generation_ = base::fork_generation;

  codec::Fence fence_;  // constant after the grant
  LockMark mark_;
  bool is_queued_ = false;  // true if the leader has answered the last attempt
  std::atomic<bool> is_lost_{false};
  std::atomic<Deadline> valid_until_{};  // by `boot_time`
};

}  // namespace dqlite::vfs
